import { splitModuleSource } from './module-source-parts.ts'
import { gitSshPathPrefixToHttps, type RepositoryAddress, tryParseRepositoryAddress } from './repository-address.ts'

/** With this request header, the mirror checks a repository's refs at the origin even if it has just done so. */
export const REVALIDATE_GIT_REFS_HEADER = 'terramirror-revalidate'

/** Terragrunt keeps a source below two hashes, wherever its cache is. */
const HASH = '?'.repeat(27)
/** The bare repositories of Terragrunt's content store. The directories above it are often symbolic links. */
export const TERRAGRUNT_STORE_GLOB = `store/git/${'?'.repeat(16)}/`
/** The temporary bare repositories of that store. */
export const TERRAGRUNT_CLONE_GLOB = 'terragrunt-cas-*'
/** The one among them that Terragrunt clones or fetches into if a fetch into the store fails. */
export const TERRAGRUNT_FALLBACK_GLOB = 'terragrunt-cas-fallback-*'
/** Where clients and Terragrunt put modules, as patterns for git's `includeIf`. */
export const MODULE_INSTALL_DIRECTORY_GLOBS = [
  '.terraform/',
  '.terraform?*/modules/',
  '.terragrunt-cache/',
  '.terragrunt-stack/',
  `${HASH}/${HASH}/`,
  'getter*/temp/',
  'terragrunt-cas-fetch-*/',
  TERRAGRUNT_STORE_GLOB,
  TERRAGRUNT_CLONE_GLOB,
]
/** The work trees of modules in those directories. Deeper repositories belong to hooks and provisioners. */
export const INSTALLED_MODULE_CHECKOUT_GLOBS = [
  '.terraform*/**/modules/*',
  '.terraform*/**/init-from-module/*',
  '.terragrunt-stack/*',
  '.terragrunt-stack/*/*',
  `${HASH}/${HASH}`,
  'getter*/temp',
  'terragrunt-cas-fetch-*',
]

/**
 * At these hosts, `OWNER/*` covers everything of that owner. Elsewhere, a job may fetch subgroups with its own rule.
 * `includeIf.hasconfig` could tell them apart, but makes git fail if any other conditional file names a remote.
 */
const HOSTS_WITHOUT_SUBGROUPS = ['github.com', 'bitbucket.org']

/** An alternative URL prefix of a git host. It stands for `path` below `https://HOST/`. */
export interface GitUrlAlias {
  readonly prefix: string
  readonly path?: string | undefined
}

/** The settings of a git host that decide which URLs lead to it. `{}` gives the usual ones. */
export interface GitHostUrlMatchSettings {
  readonly include?: readonly string[]
  readonly url?: string
  readonly aliases?: readonly GitUrlAlias[]
}

/** The git hosts that a mirror serves, by `host[:port]`: the section `git` of its configuration. */
export type MirroredGitHosts = Readonly<Record<string, GitHostUrlMatchSettings>>

/** A setting of git, as for `git -c KEY=VALUE`. A key may occur several times. */
export type GitConfigEntry = readonly [key: string, value: string]

/**
 * The settings that make git fetch from the mirror at `baseUrl`, which ends with a slash. `insteadOf` would also
 * redirect pushes, so a `pushInsteadOf` maps each prefix to itself.
 */
export function listInsteadOfRules(baseUrl: string, hosts: MirroredGitHosts): GitConfigEntry[] {
  const rules = listGitUrlPrefixes(hosts)
  return [
    ...rules.map(({ prefix, host, path }): GitConfigEntry => [`url.${baseUrl}git/${host}/${path}.insteadOf`, prefix]),
    ...rules.map(({ prefix }): GitConfigEntry => [`url.${prefix}.pushInsteadOf`, prefix]),
  ]
}

/**
 * Repeats the fetch rules of `listInsteadOfRules` for each owner that `include` covers whole. The longest prefix wins
 * in git, so a job's rule that adds a token for its organization would override the host's rule.
 */
export function listOwnerRules(baseUrl: string, hosts: MirroredGitHosts): GitConfigEntry[] {
  const rules = listGitUrlPrefixes(hosts)
  return rules.flatMap(({ prefix, host, path }) => {
    const start = gitSshPathPrefixToHttps(host, path)
    const longer = rules.filter((rule) => rule.prefix.length > prefix.length)
    return (hosts[host]?.include ?? [])
      .map((pattern) => (HOSTS_WITHOUT_SUBGROUPS.includes(host) ? pattern.replace(/\/\*$/, '/**') : pattern))
      .filter((pattern) => /^[^*]+\/\*\*$/.test(pattern))
      .map((pattern) => encodeURI(pattern.slice(0, -2)).replaceAll('%25', '%'))
      .flatMap((owner) => (owner.startsWith(start) ? owner.slice(start.length) : []))
      .filter((rest) => !longer.some((rule) => (prefix + rest).startsWith(rule.prefix)))
      .map((rest): GitConfigEntry => [`url.${baseUrl}git/${host}/${path}${rest}.insteadOf`, prefix + rest])
  })
}

/**
 * The repository that git requests from the mirror for a module source. As in git, the longest prefix wins. Undefined
 * if no rule matches, in which case git bypasses the mirror.
 */
export function findMirroredRepository(hosts: MirroredGitHosts, source: string): RepositoryAddress | undefined {
  const url = splitModuleSource(source).location
  const matching = listGitUrlPrefixes(hosts).filter(({ prefix }) => url.startsWith(prefix))
  const [rule] = matching.sort((a, b) => b.prefix.length - a.prefix.length)
  return rule && tryParseRepositoryAddress(rule.host, rule.path + url.slice(rule.prefix.length).replace(/\/$/, ''))
}

/** One rule for each prefix. If hosts differ only in their ports, the first gets their shared ssh prefixes. */
export function listGitUrlPrefixes(hosts: MirroredGitHosts): { prefix: string; host: string; path: string }[] {
  const entries = Object.entries(hosts)
  const rules = [
    ...entries.flatMap(([host, settings]) => configuredAliases(settings).map((alias) => ({ host, ...alias }))),
    ...entries.flatMap(([host, { include = [] }]) =>
      defaultAliases(host, include).map((alias) => ({ host, ...alias })),
    ),
  ]
  return rules
    .filter(({ prefix }, index) => rules.findIndex((rule) => rule.prefix === prefix) === index)
    .map(({ path = '', ...rule }) => ({ ...rule, path }))
}

function configuredAliases({ url, aliases = [] }: GitHostUrlMatchSettings): GitUrlAlias[] {
  return [...aliases, ...(url === undefined ? [] : [{ prefix: url }])].flatMap(withSshUrl)
}

/** The standard clone URLs of a host, derived from its name and its repository patterns. */
function defaultAliases(host: string, include: readonly string[]): GitUrlAlias[] {
  const name = host.replace(/:\d+$/, '')
  const owners = include.flatMap((pattern) => /^([\w.-]+)\//.exec(pattern)?.[1] ?? [])
  const [, organization] = /^(.+)\.visualstudio\.com$/.exec(host) ?? []
  const aliases: GitUrlAlias[] = [{ prefix: `https://${host}/` }]
  if (host === 'dev.azure.com') {
    aliases.push(...owners.map((owner) => ({ prefix: `https://${owner}@${host}/` })))
    aliases.push({ prefix: 'git@ssh.dev.azure.com:v3/', path: 'v3/' })
  } else if (organization !== undefined) {
    const path = `v3/${organization}/`
    aliases.push(...[organization, 'git'].map((user) => ({ prefix: `${user}@vs-ssh.visualstudio.com:${path}`, path })))
  } else {
    aliases.push({ prefix: `git@${name}:` })
    // Bitbucket Data Center.
    if (owners.includes('scm')) aliases.push({ prefix: `ssh://git@${name}:7999/`, path: 'scm/' })
  }
  return aliases.flatMap(withSshUrl)
}

/** Terraform turns `user@host:path` into an ssh URL before it runs git. Submodules keep the short form. */
function withSshUrl(alias: GitUrlAlias): GitUrlAlias[] {
  const [, login, path] = /^([^/@]+@[^/:]+):\/?(.*)$/.exec(alias.prefix) ?? []
  return login === undefined ? [alias] : [{ ...alias, prefix: `ssh://${login}/${path}` }, alias]
}
