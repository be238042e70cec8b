import { X509Certificate } from 'node:crypto'
import { join } from 'node:path'
import { shellQuote } from '../../base/runtime/shell-quote.ts'
import { isWildcardBindAddress } from '../../base/tls/certificate-names.ts'
import type { Config } from '../../config/schema.ts'
import {
  CLI_CONFIG_REMOVAL,
  formatCliConfigShellSetup,
  formatClientConfiguration,
  networkMirrorUrl,
  TOKEN_ENV_VARIABLE,
  TOKEN_PLACEHOLDER,
} from '../../terraform/protocol/client-configuration.ts'
import { ADMIN_TOKEN_FILE } from './admin-token.ts'

/** What the notice needs to know about the server. */
export interface StartNoticeServerInfo {
  /** Ends with `/`. */
  readonly url: string
  readonly caBundleFile: string | undefined
  readonly caFile: string | undefined
  /** The mirror's own CA, if it has one. */
  readonly caPem?: string | undefined
  /** URL of the admin API; undefined if it is off. */
  readonly adminUrl: string | undefined
}

/**
 * The text that `serve` prints at startup, with a client configuration to paste into a local shell. `file` is the
 * configuration file that was read.
 */
export function formatStartNotice(config: Config, server: StartNoticeServerInfo, file?: string): string {
  const origins = Object.keys(config.origins)
  const hasInHouse = Object.values(config.origins).some(({ filesystem }) => filesystem !== undefined)
  const sealed = ` (sealed: only what is cached${hasInHouse ? ' or in-house' : ''})`
  const lines = [
    `Terramirror serves ${origins.join(', ')}${config.mode === 'sealed' ? sealed : ''}`,
    `at ${networkMirrorUrl(server.url)}`,
    file === undefined ? 'No config.yaml or config.yml was found.' : `Configuration: ${file}`,
    '',
    ...authLines(config),
    ...transparentLines(config),
  ]
  if (config.clientConfigDir !== undefined) {
    lines.push(`The CLI and git configuration for clients is in ${config.clientConfigDir}.`)
    lines.push('Use those files instead of the URL above: clients reject a network mirror over plain http.')
    return [...lines, ...operatorLines(config, server), ''].join('\n')
  }
  // Its clients need no configuration, and the usual one would name the wrong CA.
  if (config.transparent !== undefined) return [...lines, ...operatorLines(config, server), ''].join('\n')
  if (config.listen.tls === 'off' && config.publicUrl === undefined) {
    lines.push(
      'TLS is off: put a reverse proxy that terminates TLS in front of this port, and set publicUrl to its address.',
      'Terraform and OpenTofu reject a network mirror over plain http.',
      ...operatorLines(config, server),
      '',
    )
    return lines.join('\n')
  }
  const token = config.auth?.anonymous === 'refuse' ? TOKEN_PLACEHOLDER : undefined
  lines.push(
    `To start with providers, ${token ? `replace ${token} and ` : ''}paste this into a shell (tofu works the same way).`,
    'If you already have a provider_installation block or set TF_CLI_CONFIG_FILE, edit that block or file instead.',
    '',
    ...formatCliConfigShellSetup(
      formatClientConfiguration({
        client: 'terraform',
        door: 'mirror',
        direct: false,
        baseUrl: server.url,
        origins,
        token,
      }),
    ),
  )
  if (server.caBundleFile !== undefined) lines.push(`export SSL_CERT_FILE=${shellQuote(server.caBundleFile)}`)
  lines.push('terraform init', '', 'The file applies to all your projects until you remove it:', CLI_CONFIG_REMOVAL)
  lines.push('', ...execLines(config, server), '')
  if (isWildcardBindAddress(config.listen.host) && config.publicUrl === undefined) {
    lines.push(
      'Other machines cannot use the name localhost: set publicUrl, so that the setup page and the certificate contain the right name.',
    )
  }
  lines.push(`The setup page explains installation, other machines and CI: ${server.url}`, ...trustLines(server))
  lines.push(...operatorLines(config, server), '')
  return lines.join('\n')
}

function execLines({ auth }: Config, { url, caFile }: StartNoticeServerInfo): string[] {
  const mirror = `${shellQuote(url)}${caFile === undefined ? '' : ` --ca-file ${shellQuote(caFile)}`}`
  const token = auth?.anonymous === 'refuse' ? `${TOKEN_ENV_VARIABLE}=${TOKEN_PLACEHOLDER} ` : ''
  return [
    'For modules, lock files for several platforms, Terragrunt or a faster init, use the terramirror command instead:',
    '',
    ...(auth?.login === undefined
      ? [`${token}terramirror exec --mirror ${mirror} -- terraform init`]
      : [`terramirror login ${mirror}`, 'terramirror exec -- terraform init']),
    '',
    'Or use the host blocks on the setup page, which need no extra software.',
  ]
}

function trustLines({ caFile, caPem }: StartNoticeServerInfo): string[] {
  if (caPem === undefined) return []
  return [
    `Other machines must trust the CA in ${caFile}. Give your users its SHA-256 fingerprint:`,
    new X509Certificate(caPem).fingerprint256,
  ]
}

function authLines({ auth }: Config): string[] {
  if (auth === undefined) return []
  const others = auth.anonymous === 'refuse' ? 'are denied' : `get the policy ${auth.anonymous}`
  return [`Authentication is on: clients without a token ${others}. "terramirror token NAME" creates one.`, '']
}

function transparentLines({ transparent, dataDir }: Config): string[] {
  if (transparent === undefined) return []
  const { host, port, tls } = transparent.listen
  const trust = tls === 'auto' ? [`Their clients must trust ${join(dataDir, 'transparent', 'trust', 'ca.pem')}.`] : []
  return [`These names are served on ${host} port ${port}: ${transparent.hosts.join(', ')}`, ...trust, '']
}

function operatorLines({ admin, stateDir }: Config, { adminUrl }: StartNoticeServerInfo): string[] {
  if (admin === 'off' || adminUrl === undefined) return []
  const consoleLines = adminUrl.startsWith('unix:') ? [] : [`The console accepts the same token: ${adminUrl}console/`]
  const token = admin.token === undefined ? `in ${join(stateDir, ADMIN_TOKEN_FILE)}` : 'the configured one'
  return [`The admin API for operators is at ${adminUrl}; its token is ${token}.`, ...consoleLines]
}
