import {
  CI_POD_TOKEN_ENV_YAML,
  CI_TOKEN_STORAGE_HINTS,
  type CiSystem,
  GITHUB_TOKEN_SECRET_REFERENCE,
} from './ci-system.ts'
import {
  CA_PATH_PLACEHOLDER,
  type ClientConfigurationOptions,
  formatClientConfiguration,
  formatTrustShellSetup,
  type TerraformOrTofu,
  TOKEN_ENV_VARIABLE,
} from './client-configuration.ts'
import { formatGitShellExports, shellEscapeExceptToken, TOKEN_SUBSTITUTION_MARKER } from './git-client-configuration.ts'
import type { MirroredGitHosts } from './git-rules.ts'

/** How a job authenticates: with a static token from its secrets, or with a JWT that its system issues. */
export type CiJobAuthMethod = { readonly kind: 'token' } | { readonly kind: 'jwt'; readonly audience: string }

export interface CiJobYamlOptions extends Omit<ClientConfigurationOptions, 'token'> {
  readonly system: CiSystem
  readonly credentials: CiJobAuthMethod | undefined
  /** The hosts that git also fetches through the mirror. */
  readonly gitHosts: MirroredGitHosts
  /** The mirror has a private certificate authority. */
  readonly hasPrivateCa: boolean
}

const TOOLS: Readonly<Record<TerraformOrTofu, { readonly action: string; readonly image: string }>> = {
  terraform: { action: 'hashicorp/setup-terraform@v3', image: 'hashicorp/terraform:1.11' },
  // Since 1.10, OpenTofu supports its images only as a source to copy the program from.
  tofu: { action: 'opentofu/setup-opentofu@v1', image: 'YOUR_IMAGE_WITH_TOFU' },
}
const JWT_DIRECTORY = '/var/run/secrets/terramirror'

/** A job that runs `init` through the mirror. It contains no secret: the job gets its token at run time. */
export function formatCiJobYaml(options: CiJobYamlOptions): string {
  const { system, credentials } = options
  const hint = credentials?.kind === 'token' ? [CI_TOKEN_STORAGE_HINTS[system]] : []
  const format = { github: formatGitHubJob, gitlab: formatGitLabJob, pod: formatPod }[system]
  return `${[...hint, ...format(options)].join('\n')}\n`
}

/**
 * Identities with the issuer and audience of the login are for people, so they are returned only if there are no
 * others.
 */
export function listConfiguredCiIdentities<
  Identity extends Readonly<Record<'name' | 'issuer' | 'audience', string>>,
>(auth: {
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
export function findCommonAudience(
  identities: readonly { readonly audience: string }[],
  baseUrl: string,
): string | undefined {
  const [first = baseUrl, ...others] = new Set(identities.map(({ audience }) => audience))
  return others.length === 0 ? first : undefined
}

function formatGitHubJob(options: CiJobYamlOptions): string[] {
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
    ...(credentials?.kind === 'token'
      ? ['        env:', `          ${TOKEN_ENV_VARIABLE}: ${GITHUB_TOKEN_SECRET_REFERENCE}`]
      : []),
    '        run: |',
    ...indent(script, 10),
  ]
}

function requestGitHubJwt(audience: string): string[] {
  return [
    `${TOKEN_ENV_VARIABLE}=$(curl -fsS --retry 3 -H "Authorization: Bearer $ACTIONS_ID_TOKEN_REQUEST_TOKEN" \\`,
    `  "$ACTIONS_ID_TOKEN_REQUEST_URL&audience=${encodeURIComponent(audience)}" | jq -er .value)`,
    `echo "::add-mask::$${TOKEN_ENV_VARIABLE}"`,
  ]
}

function formatGitLabJob(options: CiJobYamlOptions): string[] {
  const { client, credentials } = options
  return [
    'init:',
    `  image: { name: "${TOOLS[client].image}", entrypoint: [""] }`,
    ...(credentials?.kind === 'jwt'
      ? ['  id_tokens:', `    ${TOKEN_ENV_VARIABLE}: { aud: ${JSON.stringify(credentials.audience)} }`]
      : []),
    '  script:',
    '    - |',
    ...indent(formatScript(options), 6),
  ]
}

function formatPod(options: CiJobYamlOptions): string[] {
  const { client, credentials } = options
  const readJwt = credentials?.kind === 'jwt' ? [`${TOKEN_ENV_VARIABLE}=$(cat ${JWT_DIRECTORY}/token)`] : []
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
    ...(credentials?.kind === 'token' ? ['    env:', `      - ${CI_POD_TOKEN_ENV_YAML}`] : []),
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

/**
 * The file has a private directory outside of the checkout, so that the token gets into no artifact or cache. In
 * `~/.terraform.d`, jobs that share a machine would send each other's tokens.
 */
function formatScript(options: CiJobYamlOptions, makeDirectory = 'mktemp -d'): string[] {
  const { client, credentials, gitHosts: hosts, hasPrivateCa } = options
  const token = credentials && TOKEN_SUBSTITUTION_MARKER
  const git = Object.keys(hosts).length === 0 ? [] : formatGitShellExports({ ...options, hosts, token })
  return [
    ...(credentials?.kind === 'token' ? [`: "\${${TOKEN_ENV_VARIABLE}:?is not among the secrets of this job}"`] : []),
    ...(hasPrivateCa ? formatTrustShellSetup(CA_PATH_PLACEHOLDER) : []),
    '# For a runner without a CLI configuration of its own. Pass tokens for other hosts as TF_TOKEN_* variables.',
    `TF_CLI_CONFIG_FILE="$(${makeDirectory})/terramirror.tfrc"`,
    'cat > "$TF_CLI_CONFIG_FILE" <<END',
    ...shellEscapeExceptToken(formatClientConfiguration({ ...options, token }).trimEnd()).split('\n'),
    'END',
    'export TF_CLI_CONFIG_FILE',
    ...git,
    `${client} init`,
  ]
}

function indent(lines: readonly string[], width: number): string[] {
  return lines.map((line) => line && ' '.repeat(width) + line)
}
