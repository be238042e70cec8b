import { type BasicAuthLogin, findUrlLogin } from '../../../../base/net/basic-auth.ts'
import type { GitModuleSource } from '../../../../terraform/protocol/module-source.ts'

/** The Git LFS server of a repository. */
export interface LfsEndpoint {
  /** The URL of its batch API, without a login. */
  readonly url: URL
  /** From the module's location or from `.lfsconfig`. It takes precedence over the host's configured login. */
  readonly login: BasicAuthLogin | undefined
}

const SCP_LIKE = /^(?:[^@/:]+@)?([^@/:]+):(?!\/\/)\/?(.*)$/

/**
 * Finds the server as Git LFS does, but uses https where that would ask an ssh server. `configured` is the URL in
 * `.lfsconfig`. The location's login stays with the location's host. Undefined if `configured` is no URL.
 */
export function findLfsEndpoint(source: GitModuleSource, configured: string | undefined): LfsEndpoint | undefined {
  const server = configured === undefined ? toDefaultServer(source.url) : parseConfiguredServer(configured)
  if (server === undefined) return undefined
  const site = server.protocol === 'ssh:' ? `https://${server.hostname}` : `${server.protocol}//${server.host}`
  const url = new URL(`${site}${server.pathname.replace(/\/$/, '')}/objects/batch`)
  const inherited = url.origin === source.url.origin ? source.login : undefined
  return { url, login: findUrlLogin(server) ?? inherited }
}

function toDefaultServer(repository: URL): URL {
  const url = new URL(repository)
  url.pathname = `${url.pathname.replace(/\/$/, '').replace(/\.git$/, '')}.git/info/lfs`
  return url
}

function parseConfiguredServer(text: string): URL | undefined {
  const url = URL.parse(text.replace(SCP_LIKE, 'ssh://$1/$2'))
  if (url?.protocol === 'https:' || url?.protocol === 'http:') return url
  if (url?.protocol !== 'ssh:' || !URL.canParse(`https://${url.hostname}`)) return undefined
  // An ssh URL usually names a repository, and not its server.
  return url.pathname.endsWith('/info/lfs') ? url : toDefaultServer(url)
}
