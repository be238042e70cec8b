import { execFileSync } from 'node:child_process'
import { basename } from 'node:path'
import type { ClientProfile } from '../../terraform/protocol/client-profile.ts'
import { listGitPrefixes, MODULE_DIRECTORIES } from '../../terraform/protocol/git-rules.ts'

/** Git shows its URL in the arguments of a process, where other users can read it. So git sends the secret in a header. */
export const SECRET_HEADER = 'terramirror-forwarder'

/** URLs that begin with `prefix` may be served below `target`. */
export interface GitRoute {
  readonly prefix: string
  readonly target: string
  /** Set if the prefix covers this whole host. */
  readonly wholeHost?: string | undefined
}

/** What it takes to send git through a forwarder. */
export interface GitSettings {
  readonly url: string
  readonly secret: string
  readonly routes: readonly GitRoute[]
}

/** Git's effective configuration. Section and variable names are in lower case. */
export type GitConfiguration = readonly (readonly [key: string, value: string])[]

/** The routes to the forwarder at `url`, longest prefix first. */
export function listGitRoutes({ git }: ClientProfile, url: string, isBuiltIn: boolean): GitRoute[] {
  const routes = listGitPrefixes(git).flatMap(({ prefix, host, path }) => {
    const starts = (git[host]?.include ?? []).map((pattern) => encodeURI(pattern.replace(/\*.*/, '')))
    const endings = [...starts, ...starts.map((start) => start.toLowerCase())].flatMap((start) => {
      if (start.length > path.length) return start.startsWith(path) ? [start.slice(path.length)] : []
      // The built-in mirror takes whole public hosts without being asked, and ssh is how people reach private repositories.
      return path.startsWith(start) && !isBuiltIn ? [''] : []
    })
    if (prefix.startsWith('https:')) endings.push('')
    return [...new Set(endings)].map((ending) => ({
      prefix: prefix + ending,
      target: `${url}git/${host}/${path}${ending}`,
      wholeHost: ending === '' ? host : undefined,
    }))
  })
  return routes.sort((a, b) => b.prefix.length - a.prefix.length)
}

/** What git prints; empty if it fails or is not installed. */
export function queryGit(args: readonly string[], env: NodeJS.ProcessEnv): string {
  try {
    return execFileSync('git', args, { env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'], timeout: 30_000 })
  } catch {
    return ''
  }
}

/** Parses the output of `git config --list --null`. */
export function parseGitConfiguration(text: string): GitConfiguration {
  return text.split('\0').map((entry) => {
    const [key = '', ...value] = entry.split('\n')
    return [key, value.join('\n')]
  })
}

export function allowsHttp(user: GitConfiguration, { GIT_ALLOW_PROTOCOL: allowed }: NodeJS.ProcessEnv): boolean {
  if (allowed !== undefined) return allowed.split(':').includes('http')
  const values = new Map(user)
  return (values.get('protocol.http.allow') ?? values.get('protocol.allow') ?? 'always') === 'always'
}

/** Git applies no rules to a redirect, so the URL must already have the credentials that the user's rules add. */
export function formatRedirect(url: string): string {
  const rewritten = queryGit(['ls-remote', '--get-url', '--', url], { ...process.env, GIT_DIR: '/dev/null' }).trimEnd()
  return (rewritten.startsWith('https://') && URL.parse(rewritten)?.href) || url
}

/**
 * The routes to use for URLs that are not known in advance. If the mirror does not serve such a URL, the forwarder redirects
 * git to the host, where the user's rules and `http.URL.*` settings no longer apply. So a host that has those is left out.
 */
export function listSafeRoutes({ routes }: GitSettings, user: GitConfiguration): GitRoute[] {
  const settings = user.filter(([key]) => /^(?:url|http)\./.test(key)).map((entry) => entry.join(' '))
  return routes.filter(({ wholeHost }) => !wholeHost || !settings.some((text) => text.includes(wholeHost)))
}

/** A configuration file that makes git fetch by these routes. It is for `includeGitConfiguration` with the same `env`. */
export function formatGitConfiguration(
  routes: readonly GitRoute[],
  { url, secret }: GitSettings,
  { user, env }: { user: GitConfiguration; env: NodeJS.ProcessEnv },
): string {
  const filters = new Map(user.filter(([key, value]) => /^filter\.lfs\.(?:process|smudge)$/.test(key) && value !== ''))
  return [
    ...routes.map(({ prefix, target }) => `[url ${quote(target)}]\n\tinsteadOf = ${quote(prefix)}`),
    // The forwarder redirects a push to the host, but cannot lead it back to ssh.
    ...routes
      .filter(({ prefix }) => !prefix.startsWith('https:'))
      .map(({ prefix }) => `[url ${quote(prefix)}]\n\tpushInsteadOf = ${quote(prefix)}`),
    `[http ${quote(url)}]\n\tproxy = ${quote(findProxy(user, env))}\n\textraHeader = "${SECRET_HEADER}: ${secret}"`,
    // The mirror has no LFS objects. Without this file, Git LFS finds the host and the user's credentials as usual.
    ...[...filters].map(([key, command]) => {
      const unrouted = `export GIT_CONFIG_COUNT=${countSettings(env)}; ${command}`
      return `[filter "lfs"]\n\t${key.slice('filter.lfs.'.length)} = ${quote(unrouted)}`
    }),
    '',
  ].join('\n')
}

/** Git chooses its proxy by the first URL, which is http. After a redirect to the host, it needs the one for https. Empty for none. */
export function findProxy(user: GitConfiguration, env: NodeJS.ProcessEnv): string {
  return new Map(user).get('http.proxy') ?? (env.HTTPS_PROXY || env.https_proxy || env.ALL_PROXY || env.all_proxy || '')
}

/** A configuration file that includes `file` only where clients and Terragrunt put modules. */
export function formatModuleConditions(file: string, { TF_DATA_DIR: data }: NodeJS.ProcessEnv): string {
  return [...MODULE_DIRECTORIES, ...(data ? [`${basename(data)}/modules`] : [])]
    .map((directory) => `[includeIf ${quote(`gitdir:**/${directory}/`)}]\n\tpath = ${quote(file)}\n`)
    .join('')
}

/** The variables that make git read `file` after the user's own settings in `env`. */
export function includeGitConfiguration(
  file: string,
  env: NodeJS.ProcessEnv,
  { hasProxy = true } = {},
): NodeJS.ProcessEnv {
  const count = countSettings(env)
  // Unlike Terraform, git sends loopback requests to a proxy. It reads no_proxy before NO_PROXY.
  const name = env.no_proxy === undefined && env.NO_PROXY !== undefined ? 'NO_PROXY' : 'no_proxy'
  return {
    [`GIT_CONFIG_KEY_${count}`]: 'include.path',
    [`GIT_CONFIG_VALUE_${count}`]: file,
    GIT_CONFIG_COUNT: String(count + 1),
    ...(hasProxy && { [name]: env[name] === '*' ? '*' : [env[name], '127.0.0.1'].filter(Boolean).join(',') }),
  }
}

export function countSettings(env: NodeJS.ProcessEnv): number {
  return Number.parseInt(env.GIT_CONFIG_COUNT ?? '', 10) || 0
}

function quote(text: string): string {
  return `"${text.replaceAll(/["\\]/g, '\\$&').replaceAll('\n', '\\n')}"`
}
