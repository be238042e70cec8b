import type { IncomingHttpHeaders } from 'node:http'
import { BlockList, isIP } from 'node:net'
import { LRUCache } from 'lru-cache'
import { maxEntries } from '../../../base/max-entries.ts'
import { isLoopback } from '../../../base/net/loopback.ts'

/** More hops than any real chain has. */
const MAX_HOPS = 20

/** Finds the address of a client behind the proxies that the operator trusts. */
export class TrustedProxies {
  /** Undefined if there are none. A look-up in a `BlockList` takes microseconds, so results are cached. */
  readonly #trusted: LRUCache<string, boolean> | undefined

  /** `networks` are addresses, with or without a prefix length. */
  constructor(networks: readonly string[]) {
    if (networks.length === 0) return
    const list = new BlockList()
    for (const network of networks) {
      const [address = '', bits] = network.split('/')
      if (bits === undefined) list.addAddress(address, getIpFamily(address))
      else list.addSubnet(address, Number(bits), getIpFamily(address))
    }
    this.#trusted = new LRUCache({
      ...maxEntries(4_096),
      memoMethod: (address) => list.check(address, getIpFamily(address)),
    })
  }

  /** Whether the operator trusts the peer of a connection. */
  has(peer: string | undefined): boolean {
    return peer !== undefined && this.#trusted?.memo(unmapIpv4(peer)) === true
  }

  /**
   * The rightmost address that is not a trusted proxy. The client could have forged everything to its left. The result
   * is always an IP address, unless `peer` is undefined.
   */
  getClientAddress(peer: string | undefined, headers: IncomingHttpHeaders): string | undefined {
    if (peer === undefined) return undefined
    let client = unmapIpv4(peer)
    if (!this.#trusted?.memo(client)) return client
    for (const hop of readHops(headers).slice(-MAX_HOPS).reverse()) {
      if (isIP(hop) === 0) break
      client = hop
      if (!this.#trusted.memo(hop)) break
    }
    return client
  }
}

/** A listener on `::` sees the IPv4 client 192.0.2.1 as `::ffff:192.0.2.1`. */
export function unmapIpv4(peer: string): string {
  return peer.startsWith('::ffff:') ? peer.slice('::ffff:'.length) : peer
}

/** Whether a proxy reports that its client requested `url`'s host. The port may be missing, as in nginx's `$host`. */
export function matchesForwardedHost(url: URL, headers: IncomingHttpHeaders): boolean {
  const host = getForwardedHost(headers)
  return host === url.hostname || host === `${url.hostname}:${url.port || (url.protocol === 'http:' ? 80 : 443)}`
}

/** The host that the client requested, as reported by the first proxy, in lowercase. */
export function getForwardedHost({ 'x-forwarded-host': list, forwarded }: IncomingHttpHeaders): string | undefined {
  const first = list?.toString().split(',', 1)[0] ?? (forwarded && /(?:^|;)\s*host="?([^";,]*)/i.exec(forwarded)?.[1])
  return first?.trim().toLowerCase() || undefined
}

/** Whether any proxy, trusted or not, reports a client or another proxy that is not on this machine. */
export function isForwardedFromAnotherMachine(headers: IncomingHttpHeaders): boolean {
  const hops = [...readHops(headers), headers['x-real-ip']?.toString() ?? '']
  return hops.some((hop) => hop !== '' && !isLoopback(unmapIpv4(hop)))
}

/** `X-Forwarded-For` takes precedence, because most proxies write it but pass on a client's `Forwarded` unchanged. */
function readHops({ 'x-forwarded-for': list, forwarded }: IncomingHttpHeaders): string[] {
  const hops =
    list?.toString().split(',') ??
    forwarded?.split(',').map((element) => /(?:^|;)\s*for="?([^";]*)/i.exec(element)?.[1] ?? '')
  return (hops ?? []).map((hop) => hop.trim().replace(/^\[(.*)\](?::\d+)?$|^([\d.]+):\d+$/, '$1$2'))
}

function getIpFamily(address: string): 'ipv4' | 'ipv6' {
  return address.includes(':') ? 'ipv6' : 'ipv4'
}
