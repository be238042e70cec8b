import { isJsonObject, type JsonObject } from '../base/json.ts'
import { redactSource } from '../base/redaction.ts'
import { splitHostnameAndPort } from '../terraform/protocol/hostname.ts'
import { matchConfiguredOrigin } from '../terraform/protocol/origin-key.ts'
import { type ProviderAddress, parseProviderAddressText } from '../terraform/protocol/provider-address.ts'
import type { DoctorAuthCheckInputs } from './access/auth-checks.ts'
import { probeMirrorAuthRequirement, runDoctorTokenProbe } from './access/token-probe.ts'
import { type DoctorSampleProviderPackage, sampleCachedPackagesForDoctor } from './cached-package.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding, type DoctorFindingFactory } from './finding.ts'
import { parseDoctorProbeErrorResponse, parseDoctorProbeResponseJson, runDoctorMirrorProbe } from './mirror-probe.ts'
import { type DoctorProbeCredentials, type DoctorProbeResponse, sendDoctorProbeRequest } from './probe-request.ts'

/** Where to request metadata, and with which credentials. Like clients, we request archives without credentials. */
interface ProbeOptions {
  readonly baseUrl: URL
  readonly login: DoctorProbeCredentials | undefined
  readonly signal: AbortSignal
}

/** Checks the metadata, an archive and service discovery as clients get them, possibly through a reverse proxy. */
export async function diagnoseResponsesAtBaseUrl(
  inputs: DoctorAuthCheckInputs,
  context: DoctorContext,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> {
  const report = createDoctorFindingFactory('base URL')
  const { clientUrl: baseUrl, given, routes } = inputs
  if (baseUrl === undefined) return [report.skipped(explainMissingUrl(context))]
  const { findings, isMirror } = await runDoctorMirrorProbe(baseUrl, 'base URL', context, signal)
  if (!isMirror) return findings
  const mode = (await probeMirrorAuthRequirement(baseUrl, signal)) ?? 'none'
  const token = given ?? routes.find(({ mirror, token }) => token && mirror.href === baseUrl.href)?.token
  const { login } =
    token && mode !== 'none' ? await runDoctorTokenProbe({ mirror: baseUrl, mode, token }, context, signal) : {}
  const needsToken = createDoctorFindingFactory('base URL: documents').skipped(
    'they require a valid token; pass --token-file FILE',
  )
  const seen = await Promise.all([
    mode === 'required' && !login ? needsToken : checkProviders({ baseUrl, login, signal }, context),
    checkDiscovery(baseUrl, context, signal),
  ])
  return [...findings, ...seen.flat()]
}

/** The base URL, or else the URL of the mirror that runs on this machine. */
export function findClientFacingUrl({ config, baseUrl, isRunning }: DoctorContext): URL | undefined {
  const { listen, transparent } = config
  // Clients of the real names do not use the main listener, and need not trust its CA.
  if (baseUrl !== undefined || transparent !== undefined) return baseUrl
  const isLocal = ['127.0.0.1', '::1', '0.0.0.0', '::', 'localhost'].includes(listen.host)
  if (!isRunning || listen.tls === 'off' || listen.port === 0 || !isLocal || 'certFile' in listen.tls) return undefined
  return new URL(`https://localhost:${listen.port}/`)
}

function explainMissingUrl({ config, isRunning }: DoctorContext): string {
  if (config.clientConfigDir !== undefined) return 'none is needed, because clients connect over loopback'
  const orStopped = isRunning ? '' : ', or the mirror is not running'
  return `the address for clients is not known${orStopped}; give --base-url, or set publicUrl`
}

async function checkProviders(probe: ProbeOptions, context: DoctorContext): Promise<readonly DoctorFinding[]> {
  const metadataReport = createDoctorFindingFactory('base URL: documents')
  const archiveReport = createDoctorFindingFactory('base URL: archives')
  const cached = await findVisiblePackage(probe, context)
  const isCached = hasPolicies(context) ? 'that this caller may see is cached' : 'is cached'
  const address = cached?.address ?? requestedProvider(context)
  if (address === undefined) {
    const { config, otherUser } = context
    if (otherUser !== undefined) return [metadataReport.inaccessible(config.dataDir, otherUser)]
    const text = `no provider ${isCached} yet, so no metadata was requested; name one: --provider HOST/NAMESPACE/TYPE`
    return [metadataReport.skipped(text), archiveReport.skipped(`no archive ${isCached} yet`)]
  }
  const directory = getProviderUrl(address, probe)
  const index = await fetchMetadata(new URL('index.json', directory), metadataReport, probe)
  if ('finding' in index) return [index.finding]
  const listed = isJsonObject(index.document.versions) ? Object.keys(index.document.versions) : []
  const version = cached?.version ?? listed.at(-1)
  if (version === undefined && hasPolicies(context)) return [metadataReport.skipped('this caller sees no version')]
  if (version === undefined)
    return [
      metadataReport.problem(
        `${directory.href}index.json lists no versions`,
        'A proxy between clients and the mirror modifies responses: turn that off.',
      ),
    ]
  const versionUrl = new URL(`${encodeURIComponent(version)}.json`, directory)
  const response = await fetchMetadata(versionUrl, metadataReport, probe)
  if ('finding' in response) return [response.finding]
  const links = findLinks(response.document)
  const absoluteLink = [...links.values()].find((link) => /^[a-z][a-z\d+.-]*:|^\//i.test(link))
  if (links.size === 0 || absoluteLink !== undefined) {
    const text =
      absoluteLink === undefined
        ? `${versionUrl.href} names no archive`
        : `${versionUrl.href} leads to ${absoluteLink.slice(0, 100)}, but the mirror writes relative links only`
    return [metadataReport.problem(text, 'Turn off the rewriting of bodies in the proxy.')]
  }
  const metadataOk = metadataReport.ok(
    `index.json and ${version}.json of ${address.namespace}/${address.type} arrive unchanged`,
  )
  const link = cached === undefined ? undefined : links.get(cached.platform)
  if (link === undefined) return [metadataOk, archiveReport.skipped(`no archive ${isCached} yet`)]
  return [metadataOk, await checkArchive(new URL(link, versionUrl), archiveReport, probe.signal)]
}

/** Skips packages of removed origins, and those that a policy hides: their absence says nothing about the proxy. */
async function findVisiblePackage(
  probe: ProbeOptions,
  context: DoctorContext,
): Promise<DoctorSampleProviderPackage | undefined> {
  const { dataDir, origins } = context.config
  for await (const cached of sampleCachedPackagesForDoctor(dataDir, context.log)) {
    if (matchConfiguredOrigin(Object.keys(origins), cached.address.hostname) === undefined) continue
    if (!hasPolicies(context)) return cached
    const url = new URL('index.json', getProviderUrl(cached.address, probe))
    const response = await sendDoctorProbeRequest(url, { login: probe.login }, probe.signal)
    const { versions } = parseDoctorProbeResponseJson(response) ?? {}
    const isHidden = isJsonObject(versions)
      ? !(cached.version in versions)
      : response.status === 404 && parseDoctorProbeErrorResponse(response).code !== undefined
    if (!isHidden) return cached
  }
  return undefined
}

function hasPolicies({ config }: DoctorContext): boolean {
  return config.policy !== undefined || Object.keys(config.policies).length > 0
}

function getProviderUrl({ hostname, namespace, type }: ProviderAddress, { baseUrl }: ProbeOptions): URL {
  return new URL(`providers/${hostname}/${namespace}/${type}/`, baseUrl)
}

function requestedProvider({ config, providers, isOffline }: DoctorContext): ProviderAddress | undefined {
  if (isOffline || config.mode === 'sealed') return undefined
  const [first] = providers.map((text) => parseProviderAddressText(text))
  return first !== undefined && splitHostnameAndPort(first.hostname).port === undefined ? first : undefined
}

function findLinks({ archives }: JsonObject): ReadonlyMap<string, string> {
  if (!isJsonObject(archives)) return new Map()
  const links = Object.entries(archives).map(
    ([platform, entry]) => [platform, isJsonObject(entry) ? entry.url : undefined] as const,
  )
  return new Map(links.flatMap(([platform, url]) => (url && typeof url === 'string' ? [[platform, url] as const] : [])))
}

type MetadataResult = { readonly document: JsonObject } | { readonly finding: DoctorFinding }

/** Clients accept only status 200 and the media type application/json. */
async function fetchMetadata(
  url: URL,
  report: DoctorFindingFactory,
  { login, signal }: ProbeOptions,
): Promise<MetadataResult> {
  const response = await sendDoctorProbeRequest(url, { login }, signal)
  const { status, headers } = response
  const moved = describeRedirect(url, response, report)
  if (moved !== undefined) return { finding: moved }
  if (status !== 200) {
    return {
      finding: report.problem(
        `${url.href} returned status ${status}: ${parseDoctorProbeErrorResponse(response).text}`,
        'See the logs of the mirror and the proxy.',
      ),
    }
  }
  const type = headers['content-type'] ?? 'missing'
  if (!/^application\/json *(;|$)/i.test(type)) {
    const text = `${url.href} has the media type ${type}; clients accept only application/json`
    return { finding: report.problem(text, 'Configure the proxy to forward Content-Type unchanged.') }
  }
  const encoding = headers['content-encoding'] ?? 'identity'
  if (encoding !== 'identity' && encoding !== 'gzip') {
    const text = `${url.href} is compressed as ${encoding}, which clients cannot read`
    return { finding: report.problem(text, 'Turn off this compression in the proxy.') }
  }
  const document = parseDoctorProbeResponseJson(response)
  if (document !== undefined) return { document }
  return {
    finding: report.problem(
      `${url.href} is not a JSON object`,
      'A proxy between clients and the mirror modifies responses: turn that off.',
    ),
  }
}

function describeRedirect(
  url: URL,
  { status, headers }: DoctorProbeResponse,
  report: DoctorFindingFactory,
): DoctorFinding | undefined {
  if (status < 300 || status >= 400) return undefined
  return report.problem(
    `${url.href} redirects to ${redactSource(headers.location ?? 'nowhere')}; the mirror never redirects`,
    'Remove the redirect from the proxy.',
  )
}

/** Whether the proxy leaves archives unchanged: length, ranges, no compression. */
async function checkArchive(url: URL, report: DoctorFindingFactory, signal: AbortSignal): Promise<DoctorFinding> {
  const remedy = 'Turn off compression and rewriting of archives (.zip) in the proxy.'
  const head = await sendDoctorProbeRequest(url, { method: 'HEAD' }, signal)
  const whole = await sendDoctorProbeRequest(url, { headersOnly: true }, signal)
  const moved = describeRedirect(url, whole, report)
  if (moved !== undefined) return moved
  if (whole.status !== 200)
    return report.problem(`${url.href} returned status ${whole.status}`, 'See the logs of the mirror and the proxy.')
  if (whole.headers['content-encoding'] !== undefined) {
    return report.problem(`archives are compressed a second time (${whole.headers['content-encoding']})`, remedy)
  }
  if (whole.headers['content-length'] === undefined) {
    return report.problem(
      'archives have no Content-Length, so an interrupted download looks complete to clients',
      'Turn off rewriting and chunking of archives in the proxy (in nginx: gzip and sub_filter).',
    )
  }
  if (head.status !== 200 || head.headers['content-length'] !== whole.headers['content-length']) {
    const text = `HEAD of an archive returned status ${head.status} and length ${head.headers['content-length'] ?? 'none'}, but GET returned ${whole.headers['content-length']}`
    return report.warning(text, 'Configure the proxy to forward HEAD to the mirror.')
  }
  const part = await sendDoctorProbeRequest(url, { headers: { range: 'bytes=0-3' }, headersOnly: true }, signal)
  if (part.status !== 206) {
    return report.warning(
      `a range request for an archive returned status ${part.status}: interrupted downloads start again from the beginning`,
      'Configure the proxy to forward the Range header to the mirror.',
    )
  }
  return report.ok('length, HEAD and ranges arrive unchanged, and nothing is compressed')
}

/** Service discovery is needed only for source addresses that begin with the mirror's own host. */
async function checkDiscovery(
  baseUrl: URL,
  { config }: DoctorContext,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> {
  const report = createDoctorFindingFactory('base URL: service discovery')
  const url = new URL('/.well-known/terraform.json', baseUrl)
  if (config.origins[config.defaultOrigin] === undefined) return [report.skipped('the default origin is not served')]
  const first = await sendDoctorProbeRequest(url, {}, signal)
  // Clients follow the redirect, and resolve service URLs against the final URL.
  const final = first.status >= 300 && first.status < 400 ? (URL.parse(first.headers.location ?? '', url) ?? url) : url
  const response = final === url ? first : await sendDoctorProbeRequest(final, {}, signal)
  const { status, headers } = response
  const services = status === 200 ? parseDoctorProbeResponseJson(response) : undefined
  const base = typeof services?.['providers.v1'] === 'string' ? new URL(services['providers.v1'], final) : undefined
  if (base?.href.startsWith(baseUrl.href) && /^application\/json/i.test(headers['content-type'] ?? '')) {
    return [report.ok(`source addresses that begin with ${url.host} lead to the mirror`)]
  }
  const found = base === undefined ? `returns ${status}` : `leads to ${base.href}`
  const ownUrl = new URL('.well-known/terraform.json', baseUrl)
  const fix =
    ownUrl.href === url.href
      ? 'Check that this URL reaches the mirror, and restart the mirror if its default origin has changed'
      : `Configure the proxy to redirect it to ${ownUrl.href}`
  return [
    report.warning(
      `${url.href} ${found}: source addresses that begin with ${url.host} do not lead to the mirror`,
      `${fix}, unless no configuration uses such addresses.`,
    ),
  ]
}
