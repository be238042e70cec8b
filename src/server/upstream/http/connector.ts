import { isIP, type LookupFunction } from 'node:net'
import { checkServerIdentity, type SecureContext } from 'node:tls'
import { buildConnector } from 'undici'
import { LONG_ADDRESS_ATTEMPT_MS, wasAddressAbandoned } from '../../../base/net/address-attempts.ts'
import { findBlockedAddressError } from './address-guard.ts'
import { sharedDnsLookup } from './dns-lookup.ts'

export interface SsrfSafeConnectorOptions {
  /** The server's name or IP address (IPv6 without brackets), which its certificate must cover. */
  readonly hostname: string
  readonly timeoutMs: number
  readonly allowPrivateAddresses: boolean
  /** Trusted roots; undefined for Node's own. */
  readonly secureContext: SecureContext | undefined
  /** Connect here instead of querying DNS. Any IP address is permitted; a name may resolve to private addresses. */
  readonly address: { readonly host: string; readonly port: number } | undefined
}

// Node's default of 250 ms gives up the first address of a distant host while it is still responding.
const addressAttemptMs = 500

/**
 * Creates the connector of one server. Every address is checked before a socket opens, whether it comes from the URL or
 * from DNS. The time limit covers DNS, connect and TLS handshake. Fails with `AddressRefused` or with Node's own error.
 *
 * undici calls the connector only for new sockets, so a pool has one policy for its whole life.
 */
export function createSsrfSafeConnector(options: SsrfSafeConnectorOptions): buildConnector.connector {
  const { address, hostname } = options
  const allowPrivate = options.allowPrivateAddresses || address !== undefined
  const connect = createConnector({
    timeout: options.timeoutMs,
    lookup: createGuardedLookup(allowPrivate),
    ...(options.secureContext && { secureContext: options.secureContext }),
    ...(address && { checkServerIdentity: (_name, certificate) => checkServerIdentity(hostname, certificate) }),
  })
  if (address !== undefined) {
    return (target, callback) => connect({ ...target, hostname: address.host, port: String(address.port) }, callback)
  }
  return (target, callback) => {
    const blocked = isIP(hostname) === 0 ? undefined : findBlockedAddressError(hostname, hostname, allowPrivate)
    if (blocked !== undefined) return callback(blocked, null)
    // Returning the socket lets undici cancel the attempt.
    return connect(target, callback)
  }
}

/** undici's connector for HTTP/1.1, with a second round for a distant host. `timeout` applies to each round. */
export function createConnector(options: buildConnector.BuildOptions): buildConnector.connector {
  const build = (autoSelectFamilyAttemptTimeout: number) =>
    buildConnector({ ...options, allowH2: false, autoSelectFamily: true, autoSelectFamilyAttemptTimeout })
  const firstRound = build(addressAttemptMs)
  const secondRound = build(LONG_ADDRESS_ATTEMPT_MS)
  return (target, callback) =>
    firstRound(target, (...result) => {
      const [error] = result
      if (wasAddressAbandoned(error?.cause)) secondRound(target, callback)
      else callback(...result)
    })
}

function createGuardedLookup(allowPrivate: boolean): LookupFunction {
  return (hostname, lookupOptions, callback) => {
    sharedDnsLookup(hostname, { ...lookupOptions, all: true }, (error, addresses) => {
      if (error !== null || typeof addresses === 'string') return callback(error, '')
      for (const { address } of addresses) {
        const blocked = findBlockedAddressError(hostname, address, allowPrivate)
        if (blocked !== undefined) return callback(blocked, '')
      }
      if (lookupOptions.all === true) return callback(null, addresses)
      return callback(null, addresses[0]?.address ?? '', addresses[0]?.family)
    })
  }
}
