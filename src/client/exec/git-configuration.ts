import { execFileSync } from 'node:child_process'
import { shellQuote } from '../../base/runtime/shell-quote.ts'
import type { CallerAccessProfile } from '../../terraform/protocol/client-profile.ts'
import { listGitUrlPrefixes } from '../../terraform/protocol/git-rules.ts'

/** Git sends the secret in a header, because other users can read its URL in the process arguments. */
export const GIT_FORWARDER_SECRET_HEADER = 'terramirror-forwarder'

/** URLs that begin with `prefix` may be served below `target`. */
export interface GitRewriteRoute {
  readonly prefix: string
  readonly target: string
  /** Set if the prefix covers this whole host. */
  readonly wholeHost?: string | undefined
}

export interface GitForwardingSettings {
  readonly url: string
  readonly secret: string
  readonly routes: readonly GitRewriteRoute[]
}

/** Git's effective configuration. Section and variable names are in lower case. */
export type GitConfigEntries = readonly (readonly [key: string, value: string])[]

/** The routes to the forwarder at `url`, longest prefix first. */
export function listGitRewriteRoutes({ git }: CallerAccessProfile, url: string, isBuiltIn: boolean): GitRewriteRoute[] {
  const routes = listGitUrlPrefixes(git).flatMap(({ prefix, host, path }) => {
    const starts = (git[host]?.include ?? []).map((pattern) => encodeURI(pattern.replace(/\*.*/, '')))
    const suffixes = [...starts, ...starts.map((start) => start.toLowerCase())].flatMap((start) => {
      if (start.length > path.length) return start.startsWith(path) ? [start.slice(path.length)] : []
      // The built-in mirror covers whole public hosts by default, and people reach private repositories over ssh.
      return path.startsWith(start) && !isBuiltIn ? [''] : []
    })
    if (prefix.startsWith('https:')) suffixes.push('')
    return [...new Set(suffixes)].map((suffix) => ({
      prefix: prefix + suffix,
      target: `${url}git/${host}/${path}${suffix}`,
      wholeHost: suffix === '' ? host : undefined,
    }))
  })
  return routes.sort((a, b) => b.prefix.length - a.prefix.length)
}

/** What git prints; empty if it fails or is not installed. */
export function readGitOutput(args: readonly string[], env: NodeJS.ProcessEnv): string {
  try {
    return execFileSync('git', args, { env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'], timeout: 30_000 })
  } catch {
    return ''
  }
}

/** Parses the output of `git config --list --null`. */
export function parseGitConfigList(text: string): GitConfigEntries {
  return text.split('\0').map((entry) => {
    const [key = '', ...value] = entry.split('\n')
    return [key, value.join('\n')]
  })
}

export function isGitProtocolAllowed(
  name: 'http' | 'ssh',
  user: GitConfigEntries,
  { GIT_ALLOW_PROTOCOL: allowed }: NodeJS.ProcessEnv,
): boolean {
  if (allowed !== undefined) return allowed.split(':').includes(name)
  const values = new Map(user)
  return (values.get(`protocol.${name}.allow`) ?? values.get('protocol.allow') ?? 'always') === 'always'
}

/**
 * The routes for URLs that are not known in advance. If the mirror does not serve such a URL, the forwarder redirects
 * git to the host, where the user's rules and `http.URL.*` settings no longer apply. So hosts with such settings are
 * omitted.
 */
export function listCatchAllGitRewriteRoutes(
  { routes }: GitForwardingSettings,
  user: GitConfigEntries,
): GitRewriteRoute[] {
  const settings = user.filter(([key]) => /^(?:url|http)\./.test(key)).map((entry) => entry.join(' '))
  return routes.filter(({ wholeHost }) => !wholeHost || !settings.some((text) => text.includes(wholeHost)))
}

/** A configuration file that makes git fetch by these routes. Pass the same `env` to `buildGitConfigIncludeEnv`. */
export function formatForwardingGitConfig(
  routes: readonly GitRewriteRoute[],
  { url, secret }: GitForwardingSettings,
  { user, env }: { user: GitConfigEntries; env: NodeJS.ProcessEnv },
): string {
  const filters = new Map(user.filter(([key, value]) => /^filter\.lfs\.(?:process|smudge)$/.test(key) && value !== ''))
  // Git chooses its proxy by the first URL, which is http. After a redirect to the host, it needs the one for https.
  const proxy =
    new Map(user).get('http.proxy') ?? (env.HTTPS_PROXY || env.https_proxy || env.ALL_PROXY || env.all_proxy || '')
  return [
    ...routes.map(({ prefix, target }) => formatGitSetting(`url.${target}.insteadOf`, prefix)),
    // The forwarder redirects a push to the host, but cannot lead it back to ssh.
    ...routes
      .filter(({ prefix }) => !prefix.startsWith('https:'))
      .map(({ prefix }) => formatGitSetting(`url.${prefix}.pushInsteadOf`, prefix)),
    formatGitSetting(`http.${url}.proxy`, proxy),
    formatGitSetting(`http.${url}.extraHeader`, `${GIT_FORWARDER_SECRET_HEADER}: ${secret}`),
    // The mirror has no LFS objects. Without this file, Git LFS finds the host and the user's credentials as usual.
    ...[...filters].map(([key, command]) =>
      formatGitSetting(key, `export GIT_CONFIG_COUNT=${countSettings(env)}; ${command}`),
    ),
  ].join('')
}

/** The lines of a configuration file for `SECTION.NAME` or `SECTION.SUBSECTION.NAME`. */
export function formatGitSetting(key: string, value: string): string {
  const [, section, subsection, name] = /^(\w+)\.(?:(.*)\.)?(.+)/s.exec(key) ?? []
  return `[${section}${subsection === undefined ? '' : ` ${quote(subsection)}`}]\n\t${name} = ${quote(value)}\n`
}

/** The variables that make git read `file` after the user's settings in `env`. `keys` may use `includeIf`. */
export function buildGitConfigIncludeEnv(
  file: string,
  env: NodeJS.ProcessEnv,
  keys: readonly string[] = ['include.path'],
): NodeJS.ProcessEnv {
  const count = countSettings(env)
  const variables = keys.flatMap((key, index) => [
    [`GIT_CONFIG_KEY_${count + index}`, key],
    [`GIT_CONFIG_VALUE_${count + index}`, file],
  ])
  // Unlike Terraform, git sends loopback requests to a proxy. It reads no_proxy before NO_PROXY.
  const name = env.no_proxy === undefined && env.NO_PROXY !== undefined ? 'NO_PROXY' : 'no_proxy'
  return {
    ...Object.fromEntries(variables),
    GIT_CONFIG_COUNT: String(count + keys.length),
    [name]: env[name] === '*' ? '*' : [env[name], '127.0.0.1'].filter(Boolean).join(','),
  }
}

/** The `GIT_CONFIG_PARAMETERS` that `git -c` would pass on for these `KEY=VALUE` entries. */
export function appendGitConfigParameters(entries: readonly string[], env: NodeJS.ProcessEnv): string {
  return [env.GIT_CONFIG_PARAMETERS ?? '', ...entries.map(shellQuote)].join(' ').trimStart()
}

/** `env` in which `GIT_CONFIG_PARAMETERS` no longer includes `file`. */
export function withoutGitConfigInclude(file: string, env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const parameters = env.GIT_CONFIG_PARAMETERS?.replaceAll(shellQuote(file).slice(1), "/dev/null'")
  return parameters === undefined ? env : { ...env, GIT_CONFIG_PARAMETERS: parameters }
}

function countSettings(env: NodeJS.ProcessEnv): number {
  return Number.parseInt(env.GIT_CONFIG_COUNT ?? '', 10) || 0
}

function quote(text: string): string {
  return `"${text.replaceAll(/["\\]/g, '\\$&').replaceAll('\n', '\\n')}"`
}
