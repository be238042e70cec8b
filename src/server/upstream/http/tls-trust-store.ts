import { constants } from 'node:crypto'
import { createSecureContext, type SecureContext } from 'node:tls'
import { dropExpiredCas, listDefaultRootCas } from '../../../base/net/ca-certificates.ts'
import { type HostPort, parseHostPort } from '../../../base/net/host-port.ts'

/** Which certificates are trusted for which host. */
export interface TlsTrustStore {
  find(authority: HostPort): SecureContext
}

/**
 * Adds CAs (PEM) to the public roots: `ca` for every host, and each `ca` in `hosts` for its `host[:port]`. As in Go,
 * every certificate is a trust anchor, even an intermediate or a server's own. `allowLegacyTls` accepts servers without
 * RFC 5746.
 */
export function createTlsTrustStore(
  ca: readonly string[],
  hosts: ReadonlyMap<string, { readonly ca?: string }>,
  allowLegacyTls = false,
): TlsTrustStore {
  const own = new Map<HostPort, readonly string[]>()
  for (const [host, options] of hosts) {
    if (options.ca !== undefined) own.set(parseHostPort(host), [...ca, options.ca])
  }
  return { find: (authority) => findRoots(own.get(authority) ?? ca, allowLegacyTls) }
}

/**
 * Contexts by their PEM texts. Reading all roots takes tens of milliseconds, and clients can invent any number of hosts
 * that match a pattern of origins.
 */
const contexts = new Map<string, SecureContext>()

function findRoots(ca: readonly string[], allowLegacyTls: boolean): SecureContext {
  const defaults = listDefaultRootCas()
  // The list gets shorter if a certificate expires while the mirror runs.
  const key = [allowLegacyTls, defaults.length, ...ca].join('\n')
  const secureOptions = allowLegacyTls ? constants.SSL_OP_LEGACY_SERVER_CONNECT | constants.SSL_OP_NO_RENEGOTIATION : 0
  // `ca` replaces the public roots unless it includes them.
  const roots =
    contexts.get(key) ??
    createSecureContext({ ca: [...defaults, ...ca.map(dropExpiredCas)], allowPartialTrustChain: true, secureOptions })
  contexts.set(key, roots)
  return roots
}
