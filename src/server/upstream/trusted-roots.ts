import { constants } from 'node:crypto'
import { createSecureContext, type SecureContext } from 'node:tls'
import { type Authority, parseAuthority } from '../../base/net/authority.ts'
import { listPublicRoots } from '../../base/net/ca-certificates.ts'

/** Which certificates are trusted for which host. */
export interface TrustedRoots {
  find(authority: Authority): SecureContext
}

/**
 * Adds CAs (PEM) to the public roots: `ca` for every host, and each `ca` in `hosts` for its `host[:port]`. As in Go,
 * every certificate is a trust anchor, even an intermediate or a server's own. `allowLegacyTls` accepts servers without
 * RFC 5746.
 */
export function createTrustedRoots(
  ca: readonly string[],
  hosts: ReadonlyMap<string, { readonly ca?: string }>,
  allowLegacyTls = false,
): TrustedRoots {
  const own = new Map<Authority, readonly string[]>()
  for (const [host, options] of hosts) {
    if (options.ca !== undefined) own.set(parseAuthority(host), [...ca, options.ca])
  }
  return { find: (authority) => findRoots(own.get(authority) ?? ca, allowLegacyTls) }
}

/**
 * Contexts by their PEM texts. Reading all roots takes tens of milliseconds, and clients can invent any number of hosts
 * that match a pattern of origins.
 */
const contexts = new Map<string, SecureContext>()

function findRoots(ca: readonly string[], allowLegacyTls: boolean): SecureContext {
  const key = [allowLegacyTls, ...ca].join('\n')
  const secureOptions = allowLegacyTls ? constants.SSL_OP_LEGACY_SERVER_CONNECT | constants.SSL_OP_NO_RENEGOTIATION : 0
  // `ca` replaces the public roots unless it includes them.
  const roots =
    contexts.get(key) ??
    createSecureContext({ ca: [...listPublicRoots(), ...ca], allowPartialTrustChain: true, secureOptions })
  contexts.set(key, roots)
  return roots
}
