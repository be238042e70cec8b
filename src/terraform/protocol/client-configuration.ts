import { domainToUnicode } from 'node:url'
import { displayHostname, type Hostname, splitHostnameAndPort } from './hostname.ts'

/** Both read the same language; the names of their files and a few options differ. */
export type TerraformOrTofu = 'terraform' | 'tofu'

/**
 * How a client reaches the mirror. `mirror` is the network mirror protocol. `host` uses `host` blocks, so that the
 * mirror stands in for the registries. `both` uses the first for providers and the second for everything else.
 */
export type ClientMirrorProtocol = 'mirror' | 'host' | 'both'

export interface ClientConfigurationOptions {
  readonly client: TerraformOrTofu
  readonly protocol: ClientMirrorProtocol
  /** Providers that the mirror does not serve come straight from their origins. */
  readonly direct: boolean
  /** The mirror's URL for clients, ending with `/`. It must be https, unless only `host` blocks are used. */
  readonly baseUrl: string
  /** Hosts that the mirror serves, as `parseHostname` returns them, and patterns such as `*.corp.example`. */
  readonly origins: readonly string[]
  /** The token for the mirror; see `isBearerToken`. */
  readonly token?: string | undefined
}

/** The environment variable with a client's token, for jobs and for our commands. */
export const TOKEN_ENV_VARIABLE = 'TERRAMIRROR_TOKEN'

/** Starts every token that `terramirror token` creates, so that secret scanners and the mirror recognize it. */
export const TOKEN_PREFIX = 'tmr_'

/** What people replace in a printed configuration. */
export const TOKEN_PLACEHOLDER = 'YOUR_TOKEN'
export const CA_PATH_PLACEHOLDER = '/path/to/ca-bundle.pem'

const BOTH_PROTOCOLS_NOTICE = [
  "# With both protocols, lock files get one platform only, and modules bypass the mirror under Terragrunt's provider cache.",
  '# "terramirror client-config --protocol host" avoids that, but unsigned providers then need signatures: addIfMissing at the mirror.',
]

/** True for the syntax of RFC 6750. Such a token needs no escaping in any configuration. */
export function isBearerToken(text: string): boolean {
  return /^[\w.~+/-]+=*$/.test(text)
}

/** A client's names and its default registry. */
export interface TerraformCliInfo {
  readonly name: string
  /** The program. */
  readonly command: string
  /** The registry of addresses without a host. */
  readonly registry: Hostname
}

export const TERRAFORM_CLIS: Readonly<Record<TerraformOrTofu, TerraformCliInfo>> = {
  terraform: {
    name: 'Terraform',
    command: 'terraform',
    registry: 'registry.terraform.io' as Hostname,
  },
  tofu: {
    name: 'OpenTofu',
    command: 'tofu',
    registry: 'registry.opentofu.org' as Hostname,
  },
}

/** Base URL of the network mirror protocol. Ends with a slash: without it clients drop the last directory. */
export function networkMirrorUrl(baseUrl: string): string {
  return `${baseUrl}providers/`
}

/** Users often mistake the network mirror URL for the mirror's base URL. `baseUrl` ends with `/`. */
export function isNetworkMirrorUrl(baseUrl: string): boolean {
  return /\/providers(?:-uncompressed)?\/$/.test(baseUrl)
}

/** A complete CLI configuration file, ending with a newline. The real clients accept every variant. */
export function formatClientConfiguration(options: ClientConfigurationOptions): string {
  const { baseUrl, token } = options
  const origins = groupOrigins(options.origins)
  const blocks = [
    ...(options.protocol === 'both' ? [BOTH_PROTOCOLS_NOTICE] : []),
    ...(options.protocol === 'host' ? [] : [formatProviderInstallation(options, origins)]),
    ...(token === undefined ? [] : [formatMirrorCredentials(new URL(baseUrl), token)]),
    ...(options.protocol === 'mirror' ? [] : formatHostBlocks(options, origins)),
  ]
  return blocks.map((lines) => `${lines.join('\n')}\n`).join('\n')
}

/** Lines for a CI job's POSIX shell that save a configuration beside the runner's own. The file outlives the shell. */
export function formatCliConfigShellSetup(configuration: string): string[] {
  return [
    // OpenTofu reads the tokens in its XDG directory only as long as ~/.terraform.d does not exist.
    `dir=\${XDG_CONFIG_HOME:+$XDG_CONFIG_HOME/opentofu}`,
    '[ -d "$dir" ] && [ ! -d ~/.terraform.d ] || dir=~/.terraform.d',
    `mkdir -p "$dir" && cat > "$dir/terramirror.tfrc" <<'END'`,
    ...configuration.trimEnd().split('\n'),
    'END',
  ]
}

/** Lines for a Linux shell that add a CA to those that clients trust. `SSL_CERT_FILE` would replace the user's own. */
export function formatTrustShellSetup(caFile: string): string[] {
  // Clients trust every file in the directory.
  return [
    `certs=$(mktemp -d) && cp ${caFile} "$certs"`,
    `export SSL_CERT_DIR="$certs:\${SSL_CERT_DIR:-/etc/ssl/certs}"`,
  ]
}

interface Origins {
  /** A network mirror can serve these. */
  readonly plain: readonly Hostname[]
  /** Clients cannot build the URL to request these from a network mirror. */
  readonly withPort: readonly Hostname[]
  /** `*.domain`, which no client accepts. */
  readonly patterns: readonly string[]
}

function groupOrigins(origins: readonly string[]): Origins {
  const hosts = origins.filter((origin) => !origin.startsWith('*.')) as Hostname[]
  return {
    plain: hosts.filter((host) => splitHostnameAndPort(host).port === undefined),
    withPort: hosts.filter((host) => splitHostnameAndPort(host).port !== undefined),
    patterns: origins.filter((origin) => origin.startsWith('*.')),
  }
}

function formatProviderInstallation(options: ClientConfigurationOptions, origins: Origins): string[] {
  const { client, protocol, direct, baseUrl } = options
  const { plain, withPort, patterns } = origins
  // With a host block, "direct" requests go to the mirror. Without one, they go to the origin.
  const bypassesNetworkMirror = withPort.length > 0 && (direct || protocol === 'both')
  const lines = ['provider_installation {', '  network_mirror {', `    url = ${quote(networkMirrorUrl(baseUrl))}`]
  if (bypassesNetworkMirror) lines.push(`    exclude = ${formatList(withPort)}`)
  if (client === 'tofu' && plain.includes(TERRAFORM_CLIS.tofu.registry)) {
    lines.push(
      `    # With OpenTofu 1.12 or later, the lock file gets the hashes of all platforms for ${TERRAFORM_CLIS.tofu.registry}.`,
      '    trust_all_hashes = true',
    )
  }
  lines.push('  }')
  if (direct) lines.push(...formatDirect(plain, patterns))
  else if (bypassesNetworkMirror) {
    lines.push('  # The host blocks below send these requests to the mirror too.')
    lines.push('  direct {', `    include = ${formatList(withPort)}`, '  }')
  } else {
    // If a file has no direct block, Terragrunt's provider cache adds one, and installs what a policy hides.
    lines.push('  direct { exclude = ["*/*/*"] }')
  }
  lines.push('}')
  return [...(withPort.length > 0 ? explainPorts(withPort, protocol) : []), ...lines]
}

/** Without `exclude`, clients query the origin of every provider, also of one that the mirror has cached. */
function formatDirect(plain: readonly Hostname[], patterns: readonly string[]): string[] {
  const lines = patterns.map(
    (pattern) =>
      `    # The mirror serves ${displayPattern(pattern)} too. Wildcard hosts are not supported here, so exclude each matching host that you use.`,
  )
  // An empty list means the same as no list.
  const exclude = plain.length === 0 ? [] : [`    exclude = ${formatList(plain)}`]
  return ['  direct {', ...lines, ...exclude, '  }']
}

function explainPorts(withPort: readonly Hostname[], protocol: ClientMirrorProtocol): string[] {
  const hosts = withPort.map(displayHostname).join(', ')
  return [
    `# ${hosts}: a host with a port cannot be served by a network mirror${protocol === 'both' ? '.' : '; it needs a host block.'}`,
  ]
}

function formatHostBlocks({ client, baseUrl, token }: ClientConfigurationOptions, origins: Origins): string[][] {
  const { command } = TERRAFORM_CLIS[client]
  const { plain, withPort, patterns } = origins
  const comments = [
    '# Host blocks are undocumented in Terraform and OpenTofu, but have worked unchanged since 2017.',
    '# Each block replaces service discovery for its host, so it lists both services. It also affects',
    `# "${command} providers lock" and "${command} providers mirror".`,
    '# Modules of these registries come from the mirror, as archives that the client checks.',
    ...patterns.map(
      (pattern) =>
        `# The mirror serves ${displayPattern(pattern)} too. Wildcard hosts are not supported here, so add a block for each matching host that you use.`,
    ),
  ]
  const blocks = [...plain, ...withPort].map((host) => [
    `host ${quote(displayHostname(host))} {`,
    '  services = {',
    `    "providers.v1" = ${quote(`${baseUrl}v1/providers/${host}/`)}`,
    `    "modules.v1"   = ${quote(`${baseUrl}v1/modules/${host}/`)}`,
    '  }',
    '}',
    ...(token === undefined
      ? []
      : [
          `# Keep this with the host block above. Without that block, the token is sent to ${displayHostname(host)}.`,
          ...formatCredentials(displayHostname(host), token),
        ]),
  ])
  return [comments, ...blocks]
}

function formatMirrorCredentials({ hostname, port }: URL, token: string): string[] {
  const name = domainToUnicode(hostname)
  if (port === '') return formatCredentials(name, token)
  return [
    ...formatCredentials(`${name}:${port}`, token),
    "# Terragrunt's provider cache looks for the token under the name without the port.",
    ...formatCredentials(name, token),
  ]
}

function formatCredentials(label: string, token: string): string[] {
  return [`credentials ${quote(label)} {`, `  token = ${quote(token)}`, '}']
}

/** Clients reject punycode in a configuration. */
function formatList(hosts: readonly Hostname[]): string {
  return `[${hosts.map((host) => quote(`${displayHostname(host)}/*/*`)).join(', ')}]`
}

function displayPattern(pattern: string): string {
  return `*.${displayHostname(pattern.slice(2) as Hostname)}`
}

/** Neither URLs nor hosts contain quotes, backslashes or line breaks once they are parsed. */
function quote(text: string): string {
  return `"${text}"`
}
