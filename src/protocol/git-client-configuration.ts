import { CA_PLACEHOLDER, TOKEN_VARIABLE } from './client-configuration.ts'
import { GITHUB_SECRET, JOB_SYSTEMS, POD_SECRET, SECRET_HINTS } from './job-system.ts'

/** Where the configuration of git is written. */
export const GIT_TARGETS = ['gitconfig', ...JOB_SYSTEMS] as const
export type GitTarget = (typeof GIT_TARGETS)[number]

/** What the configuration depends on. */
export interface GitClientOptions {
  readonly target: GitTarget
  /** Where clients reach the mirror; ends with `/`. */
  readonly baseUrl: string
  /** The git hosts that the mirror serves, as `host[:port]`. */
  readonly hosts: readonly string[]
  /** The mirror has a private certificate authority, of which git must be told. */
  readonly hasOwnAuthority: boolean
  /** The token for the mirror. Only a `.gitconfig` contains it; jobs refer to their secret. */
  readonly token?: string | undefined
}

type GitSettings = Omit<GitClientOptions, 'target'>

/** How the value of a variable refers to the secret with the token. */
const SECRET_REFERENCES = { github: GITHUB_SECRET, gitlab: `$${TOKEN_VARIABLE}`, pod: `$(${TOKEN_VARIABLE})` }

/**
 * The lines that make git fetch from the mirror instead of its hosts: a part of a `.gitconfig`, or environment variables for CI.
 * `insteadOf` would redirect pushes too, so a `pushInsteadOf` maps each prefix to itself.
 */
export function formatGitClientConfiguration({ target, ...options }: GitClientOptions): string {
  if (target === 'gitconfig') return formatFile(options)
  const token = options.token && SECRET_REFERENCES[target]
  const variables = listGitVariables({ ...options, token }).map(([name, value]) =>
    target === 'pod' ? `  - { name: ${name}, value: "${value}" }` : `  ${name}: "${value}"`,
  )
  const lines = [
    ...(token ? [SECRET_HINTS[target]] : []),
    target === 'gitlab' ? 'variables:' : 'env:',
    ...(token && target === 'pod' ? [`  - ${POD_SECRET}`] : []),
    ...variables,
  ]
  return `${lines.join('\n')}\n`
}

function formatFile(options: GitSettings): string {
  const { baseUrl, hosts } = options
  const sections = hosts.map((host) => {
    const lines = replacedPrefixes(host).map((prefix) => `\tinsteadOf = ${prefix}\n`)
    return `[url "${repositoryBase(baseUrl, host)}"]\n${lines.join('')}`
  })
  const pushes = hosts.flatMap(replacedPrefixes).map((prefix) => `[url "${prefix}"]\n\tpushInsteadOf = ${prefix}\n`)
  const http = listHttpSettings(options).map(([key, value]) => `\t${key} = ${value}\n`)
  return [...sections, ...pushes, ...(http.length === 0 ? [] : [`[http "${baseUrl}"]\n`, ...http])].join('')
}

/** The configuration as names and values of environment variables. */
export function listGitVariables(options: GitSettings): [string, string][] {
  const { baseUrl, hosts } = options
  const settings = hosts.flatMap((host) =>
    replacedPrefixes(host).map((prefix): [string, string] => [
      `url.${repositoryBase(baseUrl, host)}.insteadOf`,
      prefix,
    ]),
  )
  for (const prefix of hosts.flatMap(replacedPrefixes)) settings.push([`url.${prefix}.pushInsteadOf`, prefix])
  for (const [key, value] of listHttpSettings(options)) settings.push([`http.${baseUrl}.${key}`, value])
  const pairs = settings.flatMap(([key, value], index): [string, string][] => [
    [`GIT_CONFIG_KEY_${index}`, key],
    [`GIT_CONFIG_VALUE_${index}`, value],
  ])
  return [['GIT_CONFIG_COUNT', String(settings.length)], ...pairs]
}

function listHttpSettings({ hasOwnAuthority, token }: GitSettings): [string, string][] {
  const settings: [string, string][] = hasOwnAuthority ? [['sslCAInfo', CA_PLACEHOLDER]] : []
  // A header keeps the token out of URLs, and git sends it without waiting for a 401.
  if (token !== undefined) settings.push(['extraHeader', `Authorization: Bearer ${token}`])
  return settings
}

function repositoryBase(baseUrl: string, host: string): string {
  return `${baseUrl}git/${host}/`
}

/** How module sources name the repositories of a host. */
function replacedPrefixes(host: string): string[] {
  const name = host.replace(/:\d+$/, '')
  return [`https://${host}/`, `ssh://git@${name}/`, `git@${name}:`]
}
