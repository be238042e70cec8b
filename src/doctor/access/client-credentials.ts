import { hash } from 'node:crypto'
import { domainToASCII } from 'node:url'
import { decodeTfTokenVariableName } from '../../client/registry-tokens.ts'
import { matchConfiguredOrigin } from '../../terraform/protocol/origin-key.ts'
import type { LoadedCliConfigFile } from '../cli-config-file.ts'
import { createDoctorFindingFactory, type DoctorFinding } from '../finding.ts'
import type { DoctorClientToken } from './client-token.ts'
import { readTokenFromMirrorBaseUrl, stripUrlCredentials } from './url-credentials.ts'

const report = createDoctorFindingFactory('client file')

/** A `network_mirror`, or a service of a `host` block, that points a client at a mirror. */
export interface CliConfigMirrorRoute {
  /** The base URL, without credentials. */
  readonly mirror: URL
  /** `FILE:LINE`. */
  readonly location: string
  /** The host whose credentials clients send on this route. */
  readonly label: string
  readonly token: DoctorClientToken | undefined
}

/** The routes of a configuration, each with the token that clients send. */
export function findMirrorRoutesInCliConfig(file: LoadedCliConfigFile): CliConfigMirrorRoute[] {
  const { settings, formatLocation } = file
  const stored = findStoredTokens(file)
  const route = (text: string, line: number, origin?: string): CliConfigMirrorRoute[] => {
    const [, base = ''] =
      /^(https?:.*\/)(?:providers(?:-uncompressed)?|v1\/(?:providers|modules)\/[^/]+)\/$/.exec(text) ?? []
    const url = URL.parse(base)
    if (url === null) return []
    const label = origin ?? url.host
    const inUrl = readTokenFromMirrorBaseUrl(url, formatLocation(line))
    const named = stored.find(({ host }) => host === label)
    const header = named && { ...named, isUnderOrigin: origin !== undefined }
    // Clients prefer stored credentials to a password in the URL, and the mirror prefers the path to both.
    const token = inUrl?.isInPath ? inUrl : (header ?? inUrl)
    return [{ mirror: stripUrlCredentials(url), location: formatLocation(line), label, token }]
  }
  const networkMirrors = settings.installations[0]?.methods.filter(({ kind }) => kind === 'network_mirror') ?? []
  return [
    ...networkMirrors.flatMap(({ location: url }) => route(url.text, url.line)),
    ...settings.hosts.flatMap(({ label, line, services }) =>
      [...services.values()].flatMap(({ text }) => route(text, line, normalize(label))),
    ),
  ]
}

/** Reports credentials that are not sent to the mirror, and mirror tokens that are sent to another host. */
export function diagnoseCliConfigCredentials(file: LoadedCliConfigFile): DoctorFinding[] {
  const { origins, auth } = file.context.config
  const routes = findMirrorRoutesInCliConfig(file)
  const digests = Object.values(auth?.tokens ?? {}).map(({ sha256 }) => sha256)
  const isMirrorToken = (value: string) =>
    value.startsWith('tmr_') ||
    digests.includes(hash('sha256', value)) ||
    routes.some(({ token }) => auth !== undefined && token?.value === value && !token.isUnderOrigin)
  const stored = findStoredTokens(file)
  return stored.flatMap(({ host, value, source }) => {
    if (routes.some(({ label, mirror }) => label === host || mirror.host === host)) return []
    const withPort = routes.find(({ mirror }) => mirror.hostname === host)?.mirror
    if (withPort !== undefined) {
      // Terragrunt's provider cache needs this label in addition.
      if (stored.some((each) => each.host === withPort.host)) return []
      const text = `${source}: the credentials of ${host} are not sent to ${withPort.host}: the label lacks the port`
      return [report.warning(text, `Write credentials "${withPort.host}".`)]
    }
    if (matchConfiguredOrigin(Object.keys(origins), host) === undefined || !isMirrorToken(value)) return []
    const text = `${source}: a token of the mirror is sent to ${host}, because no host block routes that name to the mirror`
    const remedy = 'Revoke the token. To get both blocks, run: terramirror client-config --token --protocol host.'
    return [report.problem(text, remedy)]
  })
}

/** `TF_TOKEN_…` variables and `credentials` blocks, in the order in which clients prefer them. */
function findStoredTokens({
  settings,
  formatLocation,
  context,
}: LoadedCliConfigFile): (DoctorClientToken & { readonly host: string })[] {
  const variables = Object.entries(context.env).flatMap(([source, value]) => {
    const name = decodeTfTokenVariableName(source)
    return name && value ? [{ host: normalize(name), value, source }] : []
  })
  const blocks = settings.credentials.flatMap(({ label, token, line }) =>
    token ? [{ host: normalize(label), value: token, source: formatLocation(line) }] : [],
  )
  return [...variables, ...blocks]
}

function normalize(label: string): string {
  return label.replace(/^[^:]+/, (name) => domainToASCII(name)).replace(/:443$/, '')
}
