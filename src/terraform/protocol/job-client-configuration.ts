import {
  CA_PLACEHOLDER,
  type Client,
  type ClientConfigurationOptions,
  formatClientConfiguration,
  TOKEN_VARIABLE,
} from './client-configuration.ts'
import { expandOnlyToken, listGitExports, TOKEN_MARK } from './git-client-configuration.ts'
import type { GitHosts } from './git-rules.ts'
import { GITHUB_SECRET, type JobSystem, POD_SECRET, SECRET_HINTS } from './job-system.ts'

/** How a job authenticates: with a static token from its secrets, or with a JWT that its system issues. */
export type JobCredentials = { readonly kind: 'token' } | { readonly kind: 'jwt'; readonly audience: string }

export interface JobOptions extends Omit<ClientConfigurationOptions, 'token'> {
  readonly system: JobSystem
  readonly credentials: JobCredentials | undefined
  /** The hosts that git also fetches through the mirror. */
  readonly gitHosts: GitHosts
  /** The mirror has a private certificate authority. */
  readonly hasPrivateCa: boolean
}

const TOOLS: Readonly<Record<Client, { readonly action: string; readonly image: string }>> = {
  terraform: { action: 'hashicorp/setup-terraform@v3', image: 'hashicorp/terraform:1.11' },
  // Since 1.10, OpenTofu supports its images only as a source to copy the program from.
  tofu: { action: 'opentofu/setup-opentofu@v1', image: 'YOUR_IMAGE_WITH_TOFU' },
}
const JWT_DIRECTORY = '/var/run/secrets/terramirror'

/** A job that runs `init` through the mirror. It contains no secret: the job gets its token at run time. */
export function formatJobConfiguration(options: JobOptions): string {
  const { system, credentials } = options
  const hint = credentials?.kind === 'token' ? [SECRET_HINTS[system]] : []
  const format = { github: formatGitHubJob, gitlab: formatGitLabJob, pod: formatPod }[system]
  return `${[...hint, ...format(options)].join('\n')}\n`
}

/**
 * Identities with the issuer and audience of the login are for people, so they are returned only if there are no
 * others.
 */
export function listJobIdentities<Identity extends Readonly<Record<'name' | 'issuer' | 'audience', string>>>(auth: {
  readonly identities: readonly Identity[]
  readonly login?: { readonly identity: string } | undefined
}): readonly Identity[] {
  const login = auth.identities.find(({ name }) => name === auth.login?.identity)
  const others = auth.identities.filter(
    ({ issuer, audience }) => issuer !== login?.issuer || audience !== login.audience,
  )
  return others.length > 0 ? others : auth.identities
}

/** The audience that all identities share; `baseUrl` if there are none, and undefined if they differ. */
export function findAudience(
  identities: readonly { readonly audience: string }[],
  baseUrl: string,
): string | undefined {
  const [first = baseUrl, ...others] = new Set(identities.map(({ audience }) => audience))
  return others.length === 0 ? first : undefined
}

function formatGitHubJob(options: JobOptions): string[] {
  const { client, credentials } = options
  const script = [
    ...(credentials?.kind === 'jwt' ? requestGitHubJwt(credentials.audience) : []),
    // Self-hosted runners empty this directory after each job, but not /tmp.
    ...formatScript(options, 'mktemp -d "$RUNNER_TEMP/XXXXXX"'),
  ]
  return [
    'jobs:',
    '  init:',
    '    runs-on: ubuntu-latest',
    ...(credentials?.kind === 'jwt' ? ['    permissions: { contents: read, id-token: write }'] : []),
    '    steps:',
    '      - uses: actions/checkout@v4',
    `      - uses: ${TOOLS[client].action}`,
    `      - name: ${client} init`,
    // GitHub sets pipefail only for an explicit shell.
    '        shell: bash',
    ...(credentials?.kind === 'token' ? ['        env:', `          ${TOKEN_VARIABLE}: ${GITHUB_SECRET}`] : []),
    '        run: |',
    ...indent(script, 10),
  ]
}

function requestGitHubJwt(audience: string): string[] {
  return [
    `${TOKEN_VARIABLE}=$(curl -fsS --retry 3 -H "Authorization: Bearer $ACTIONS_ID_TOKEN_REQUEST_TOKEN" \\`,
    `  "$ACTIONS_ID_TOKEN_REQUEST_URL&audience=${encodeURIComponent(audience)}" | jq -er .value)`,
    `echo "::add-mask::$${TOKEN_VARIABLE}"`,
  ]
}

function formatGitLabJob(options: JobOptions): string[] {
  const { client, credentials } = options
  return [
    'init:',
    `  image: { name: "${TOOLS[client].image}", entrypoint: [""] }`,
    ...(credentials?.kind === 'jwt'
      ? ['  id_tokens:', `    ${TOKEN_VARIABLE}: { aud: ${JSON.stringify(credentials.audience)} }`]
      : []),
    '  script:',
    '    - |',
    ...indent(formatScript(options), 6),
  ]
}

function formatPod(options: JobOptions): string[] {
  const { client, credentials } = options
  const readJwt = credentials?.kind === 'jwt' ? [`${TOKEN_VARIABLE}=$(cat ${JWT_DIRECTORY}/token)`] : []
  return [
    '# Part of the spec of a pod. Mount your .tf files at /workspace.',
    'containers:',
    `  - name: ${client}`,
    `    image: ${TOOLS[client].image}`,
    '    workingDir: /workspace',
    '    command: [sh, -ec]',
    '    args:',
    '      - |',
    ...indent([...readJwt, ...formatScript(options)], 8),
    ...(credentials?.kind === 'token' ? ['    env:', `      - ${POD_SECRET}`] : []),
    ...(credentials?.kind === 'jwt' ? mountJwt(credentials.audience) : []),
  ]
}

function mountJwt(audience: string): string[] {
  return [
    '    volumeMounts:',
    `      - { name: terramirror, mountPath: ${JWT_DIRECTORY}, readOnly: true }`,
    'volumes:',
    '  - name: terramirror',
    '    projected:',
    '      sources:',
    `        - serviceAccountToken: { path: token, audience: ${JSON.stringify(audience)} }`,
  ]
}

/** The file has a private directory outside of the checkout, so that the token gets into no artifact or cache. */
function formatScript(options: JobOptions, makeDirectory = 'mktemp -d'): string[] {
  const { client, credentials, gitHosts: hosts, hasPrivateCa } = options
  const token = credentials && TOKEN_MARK
  const git = Object.keys(hosts).length === 0 ? [] : listGitExports({ ...options, hosts, token })
  return [
    ...(credentials?.kind === 'token' ? [`: "\${${TOKEN_VARIABLE}:?is not among the secrets of this job}"`] : []),
    `TF_CLI_CONFIG_FILE="$(${makeDirectory})/terramirror.tfrc"`,
    'cat > "$TF_CLI_CONFIG_FILE" <<END',
    ...expandOnlyToken(formatClientConfiguration({ ...options, token }).trimEnd()).split('\n'),
    'END',
    'export TF_CLI_CONFIG_FILE',
    ...(hasPrivateCa ? [`export SSL_CERT_FILE=${CA_PLACEHOLDER}`] : []),
    ...git,
    `${client} init`,
  ]
}

function indent(lines: readonly string[], width: number): string[] {
  return lines.map((line) => line && ' '.repeat(width) + line)
}
