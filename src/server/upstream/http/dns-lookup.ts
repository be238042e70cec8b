import type { LookupAddress } from 'node:dns'
import { lookup } from 'node:dns/promises'
import type { LookupFunction } from 'node:net'

/** The longest time for which a failure is cached. */
const MAX_FAILURE_MS = 10_000

/** The addresses of a host. */
export type DnsLookup = (hostname: string) => Promise<LookupAddress[]>

/**
 * Lets concurrent callers share one lookup for each name. A lookup that gets no response occupies a thread for many
 * seconds, while other names wait for a free thread. So a failure is cached for as long as it took.
 */
export function deduplicateDnsLookups(find: DnsLookup, now: () => number = () => performance.now()): DnsLookup {
  const running = new Map<string, Promise<LookupAddress[]>>()
  return (hostname) => {
    const known = running.get(hostname)
    if (known !== undefined) return known
    const started = now()
    const forget = (): void => void running.delete(hostname)
    const addresses = find(hostname)
    running.set(hostname, addresses)
    addresses.then(forget, () => void setTimeout(forget, Math.min(now() - started, MAX_FAILURE_MS)).unref())
    return addresses
  }
}

const findAddresses = deduplicateDnsLookups((hostname) => lookup(hostname, { all: true }))

/** Finds the addresses of a host for a socket. All sockets of the process share their look-ups. */
export const sharedDnsLookup: LookupFunction = (hostname, { all }, callback) => {
  findAddresses(hostname).then(
    (addresses) => {
      if (all === true) callback(null, addresses)
      else callback(null, addresses[0]?.address ?? '', addresses[0]?.family)
    },
    (error: NodeJS.ErrnoException) => callback(error, ''),
  )
}
