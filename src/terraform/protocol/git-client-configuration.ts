import {
  CI_POD_TOKEN_ENV_YAML,
  CI_SYSTEMS,
  CI_TOKEN_STORAGE_HINTS,
  GITHUB_TOKEN_SECRET_REFERENCE,
} from './ci-system.ts'
import { CA_PATH_PLACEHOLDER, type TerraformOrTofu, TOKEN_ENV_VARIABLE } from './client-configuration.ts'
import { type GitConfigEntry, listInsteadOfRules, type MirroredGitHosts } from './git-rules.ts'

/** Where the configuration of git is written. */
export const GIT_SETUP_SNIPPET_FORMATS = ['gitconfig', ...CI_SYSTEMS] as const
export type GitSetupSnippetFormat = (typeof GIT_SETUP_SNIPPET_FORMATS)[number]

export interface GitClientConfigOptions {
  readonly target: GitSetupSnippetFormat
  readonly client: TerraformOrTofu
  /** Where clients reach the mirror; ends with `/`. */
  readonly baseUrl: string
  readonly hosts: MirroredGitHosts
  /** The mirror has a private CA, which git must be configured to trust. */
  readonly hasPrivateCa: boolean
  /** The token for the mirror. Only a `.gitconfig` contains it; jobs refer to their secret. */
  readonly token?: string | undefined
}

type GitSettings = Omit<GitClientConfigOptions, 'target' | 'client'>

/** Marks the place of the token while the text around it is escaped. No URL or host contains it. */
export const TOKEN_SUBSTITUTION_MARKER = '\0'

/**
 * The part of a `.gitconfig` or CI job that makes git fetch from the mirror. In a job, it takes effect only after the
 * checkout, because the mirror may not serve the job's own repository.
 */
export function formatGitClientConfiguration({ target, client, ...options }: GitClientConfigOptions): string {
  if (target === 'gitconfig') return formatGitFile(listSettings(options))
  const format = { github: formatGitHubStep, gitlab: formatGitLabScript, pod: formatPodVariables }[target]
  return `${[...(options.token ? [CI_TOKEN_STORAGE_HINTS[target]] : []), ...format(options, client)].join('\n')}\n`
}

/** The configuration as `export` commands of a shell. With a token, they read it from its variable. */
export function formatGitShellExports(options: GitSettings): string[] {
  return listVariables(options, TOKEN_SUBSTITUTION_MARKER).map(
    ([name, value]) => `export ${name}="${shellEscapeExceptToken(value)}"`,
  )
}

/** For a here-document, or between double quotes. A URL may contain `$(…)`. */
export function shellEscapeExceptToken(text: string): string {
  return text.replaceAll(/[$`\\]/g, '\\$&').replaceAll(TOKEN_SUBSTITUTION_MARKER, () => `$${TOKEN_ENV_VARIABLE}`)
}

function formatGitHubStep(options: GitSettings, client: TerraformOrTofu): string[] {
  return [
    '# Keep these variables on the step. On the job, they would also redirect actions/checkout.',
    `- run: ${client} init`,
    '  env:',
    ...listVariables(options, GITHUB_TOKEN_SECRET_REFERENCE).map(([name, value]) => `    ${name}: "${value}"`),
  ]
}

function formatGitLabScript(options: GitSettings): string[] {
  return [
    "# Keep these settings in a script. As variables, they would also redirect the runner's checkout.",
    'before_script:',
    '  - |',
    ...formatGitShellExports(options).map((line) => `    ${line}`),
  ]
}

function formatPodVariables(options: GitSettings): string[] {
  return [
    'env:',
    ...(options.token ? [`  - ${CI_POD_TOKEN_ENV_YAML}`] : []),
    ...listVariables(options, `$(${TOKEN_ENV_VARIABLE})`).map(
      ([name, value]) => `  - { name: ${name}, value: "${value}" }`,
    ),
  ]
}

/** Each key must have a subsection. Nothing is escaped. */
export function formatGitFile(settings: readonly GitConfigEntry[]): string {
  const sections = new Map<string, string>()
  for (const [key, value] of settings) {
    const [, section, url, name] = /^(\w+)\.(.*)\.(\w+)$/.exec(key) ?? []
    const heading = `[${section} "${url}"]\n`
    sections.set(heading, `${sections.get(heading) ?? heading}\t${name} = ${value}\n`)
  }
  return [...sections.values()].join('')
}

/** `secret` is how a value refers to the token. */
function listVariables(options: GitSettings, secret: string): [string, string][] {
  const settings = listSettings({ ...options, token: options.token && secret })
  const pairs = settings.flatMap(([key, value], index): [string, string][] => [
    [`GIT_CONFIG_KEY_${index}`, key],
    [`GIT_CONFIG_VALUE_${index}`, value],
  ])
  return [['GIT_CONFIG_COUNT', String(settings.length)], ...pairs]
}

function listSettings({ baseUrl, hosts, hasPrivateCa, token }: GitSettings): GitConfigEntry[] {
  const settings = listInsteadOfRules(baseUrl, hosts)
  if (hasPrivateCa) settings.push([`http.${baseUrl}.sslCAInfo`, CA_PATH_PLACEHOLDER])
  // A header keeps the token out of URLs, and git sends it without waiting for a 401.
  if (token !== undefined) settings.push([`http.${baseUrl}.extraHeader`, `Authorization: Bearer ${token}`])
  return settings
}
