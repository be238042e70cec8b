import { parseHostPort } from '../../../base/net/host-port.ts'
import { createProxySelector } from '../../../base/net/proxy.ts'
import { createSsrfSafeDialer } from '../git/dial.ts'
import { GitFetcher, type GitFetcherOptions } from '../git/git-fetcher.ts'
import type { OriginClientOptions } from '../http/origin-client.ts'
import { createOutboundUrlGuard } from '../http/outbound-url-guard.ts'
import { createTlsTrustStore } from '../http/tls-trust-store.ts'

export type OriginGitFetcherOptions = Pick<
  GitFetcherOptions,
  'workspaces' | 'limits' | 'allowFile' | 'onLoginRejected' | 'openClient'
>

/** The fetcher for the repositories that an origin points to. It follows the rules of the origin's other requests. */
export function createOriginGitFetcher(client: OriginClientOptions, git: OriginGitFetcherOptions): GitFetcher {
  const { hostname, token, address, allowedHosts, ca, userAgent, idleTimeoutMs, retries, observer, log } = client
  const current = token && {
    get token() {
      return token()
    },
  }
  const { hosts, withheld } = client
  const entry = hosts.get(hostname)
  const own = withheld?.hosts.has(parseHostPort(hostname)) ? { ...entry, ...current } : (entry ?? current)
  return new GitFetcher({
    ...git,
    withheld,
    credentials: own === undefined ? hosts : new Map([...hosts, [hostname, own]]),
    assertUrlAllowed: createOutboundUrlGuard({
      ...client,
      allowHttp: false,
      hasAddress: address !== undefined,
      allowedHosts,
    }),
    dial: createSsrfSafeDialer({
      ...client,
      address,
      proxies: createProxySelector(client.proxy),
      roots: createTlsTrustStore(ca, hosts, client.allowLegacyTls),
    }),
    ca,
    userAgent,
    idleTimeoutMs,
    retries,
    observer,
    log,
  })
}
