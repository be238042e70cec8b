import { createProxySelector } from '../../../base/net/proxy.ts'
import { createDial } from '../git/dial.ts'
import type { GitCredentials } from '../git/git-credentials.ts'
import { GitRepositories, type GitRepositoriesOptions } from '../git/git-repositories.ts'
import type { OriginClientOptions } from '../origin-client.ts'
import { createTrustedRoots } from '../trusted-roots.ts'
import { createUrlRules } from '../url-rules.ts'

export type OriginRepositoriesOptions = Pick<GitRepositoriesOptions, 'workspaces' | 'limits' | 'allowFile'> & {
  readonly credentials: ReadonlyMap<string, GitCredentials>
}

/** The fetcher for the repositories that an origin points to. It follows the rules of the origin's other requests. */
export function createOriginRepositories(client: OriginClientOptions, git: OriginRepositoriesOptions): GitRepositories {
  const { hostname, token, address, allowedHosts, ca, userAgent, idleTimeoutMs, retries, observer, log } = client
  const current = token && {
    get token() {
      return token()
    },
  }
  const own = git.credentials.get(hostname) ?? current
  return new GitRepositories({
    ...git,
    credentials: own === undefined ? git.credentials : new Map([...git.credentials, [hostname, own]]),
    assertUrlAllowed: createUrlRules({ ...client, allowHttp: false, hasAddress: address !== undefined, allowedHosts }),
    dial: createDial({
      ...client,
      address,
      proxies: createProxySelector(client.proxy),
      roots: createTrustedRoots(ca, client.hosts, client.allowLegacyTls),
    }),
    ca,
    userAgent,
    idleTimeoutMs,
    retries,
    observer,
    log,
  })
}
