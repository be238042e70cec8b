import { readFile } from 'node:fs/promises'
import { isIPv6 } from 'node:net'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { getErrorMessage, tryOrUndefined } from '../base/errors.ts'
import { getErrnoCode } from '../base/files/storage-error.ts'
import { type JsonObject, parseJsonObject } from '../base/json.ts'
import { parseCertificates } from '../base/net/ca-certificates.ts'
import { getUnbracketedHostname } from '../base/net/host-port.ts'
import { isLoopbackUrl } from '../base/net/loopback.ts'
import { redactSource } from '../base/redaction.ts'
import { readCertificates } from '../base/tls/certificate-files.ts'
import { findMirrorCaFile } from '../config/ca-files.ts'
import type { Config } from '../config/schema.ts'
import { stripUrlCredentials, toBasicAuthHeader } from './access/url-credentials.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding, type DoctorFindingFactory } from './finding.ts'
import { diagnoseCertificateChain } from './go-certificate.ts'
import { readGoRootCertificates } from './go-roots.ts'
import { createDoctorProbeCredentials, type DoctorProbeResponse, sendDoctorProbeRequest } from './probe-request.ts'

export interface DoctorMirrorProbeResult {
  readonly findings: readonly DoctorFinding[]
  /** A Terramirror responds there, so further checks can use it. */
  readonly isMirror: boolean
}

/** Checks that a mirror responds at a base URL, and that clients on this machine would trust its certificate. */
export async function runDoctorMirrorProbe(
  url: URL,
  name: string,
  context: DoctorContext,
  signal: AbortSignal,
): Promise<DoctorMirrorProbeResult> {
  const report = createDoctorFindingFactory(name)
  const baseUrl = stripUrlCredentials(url)
  const sidecarRemedy = findSidecarRemedy(baseUrl, context.config)
  if (baseUrl.protocol === 'http:') {
    const text = `${baseUrl.href} is plain http, which clients reject for a network mirror`
    const remedy = sidecarRemedy ?? 'Use the https address of the TLS proxy, or set listen.tls to auto.'
    return { findings: [report.problem(text, remedy)], isMirror: false }
  }
  let response: DoctorProbeResponse
  try {
    response = await requestHealth(url, context, signal)
  } catch (error) {
    const { text, remedy } = describeConnectionFailure(error, baseUrl, context.config)
    return { findings: [report.problem(text, sidecarRemedy ?? remedy)], isMirror: false }
  }
  const trust = await checkTrust(baseUrl, response, context, createDoctorFindingFactory(`${name}: certificate`))
  const fault = describeResponse(response, baseUrl, report)
  if (fault !== undefined && !(await isBehindGateway(response, baseUrl, signal)))
    return { findings: [...trust, fault], isMirror: false }
  return { findings: [...trust, report.ok(`the mirror responds at ${baseUrl.href}`)], isMirror: true }
}

/** Undefined unless this is a sidecar's own URL. A sidecar can neither turn on TLS nor listen on another address. */
function findSidecarRemedy(url: URL, { clientConfigDir, listen }: Config): string | undefined {
  if (clientConfigDir === undefined || !isLoopbackUrl(url) || Number(url.port) !== listen.port) return undefined
  return `Clients of this sidecar need no URL: they use the files in ${clientConfigDir}. Run doctor without --base-url.`
}

/** The mirror responds without credentials, but a reverse proxy may require the credentials in the URL. */
async function requestHealth(url: URL, context: DoctorContext, signal: AbortSignal): Promise<DoctorProbeResponse> {
  const health = new URL('healthz', stripUrlCredentials(url))
  const response = await sendDoctorProbeRequest(health, {}, signal)
  if (response.status === 200 || url.username + url.password === '') return response
  return sendDoctorProbeRequest(
    health,
    { login: await createDoctorProbeCredentials(toBasicAuthHeader(url), context) },
    signal,
  ).catch(() => response)
}

/**
 * A gateway may return 404 for `/healthz`, and forward only the paths that clients use. The error response at one of
 * those paths then identifies the mirror.
 */
async function isBehindGateway(health: DoctorProbeResponse, baseUrl: URL, signal: AbortSignal): Promise<boolean> {
  if (health.status !== 404 || parseDoctorProbeErrorResponse(health).code !== undefined) return false
  const response = await sendDoctorProbeRequest(new URL('providers/', baseUrl), {}, signal).catch(() => undefined)
  return (
    response !== undefined &&
    ['ROUTE_NOT_FOUND', 'CREDENTIALS_MISSING'].includes(parseDoctorProbeErrorResponse(response).code ?? '')
  )
}

function describeConnectionFailure(
  error: unknown,
  { href, hostname, port }: URL,
  { listen }: Config,
): { text: string; remedy: string } {
  const code = getErrnoCode(error) ?? getErrorMessage(error)
  if (code === 'EPROTO' || /wrong version number|packet length/.test(String(error))) {
    return {
      text: `${href} speaks plain http, and clients need https`,
      remedy: 'Set listen.tls to auto, or point clients to the address of the TLS proxy.',
    }
  }
  if (code === 'ENOTFOUND' || code === 'EAI_AGAIN') {
    return {
      text: `the name ${hostname} cannot be resolved (${code})`,
      remedy: 'Add it to the DNS server that clients use, or correct publicUrl or --base-url.',
    }
  }
  if (code === 'ECONNREFUSED') {
    return {
      text: `nothing listens at ${hostname} port ${port || 443}`,
      remedy: getRefusalRemedy(listen.host, hasTriedOnlyIpv6(error)),
    }
  }
  return {
    text: `${href} does not respond: ${code}`,
    remedy: 'If there is a firewall or load balancer in between, see its log.',
  }
}

/** If a name has several addresses, Node.js reports an error for each. */
function hasTriedOnlyIpv6(error: unknown): boolean {
  const attempts: { address?: string }[] = error instanceof AggregateError ? error.errors : [error]
  return attempts.every(({ address = '' }) => isIPv6(address))
}

function getRefusalRemedy(listenHost: string, isOnlyIpv6: boolean): string {
  const start = 'Start the mirror or its proxy.'
  if (listenHost === '::') return start
  if (isOnlyIpv6) {
    const setting = listenHost === '0.0.0.0' ? 'listen.dualStack to true' : 'listen.host to "::"'
    return `${start} That host has only IPv6: for the mirror to accept it, set ${setting}.`
  }
  return listenHost === '0.0.0.0' ? start : `${start} For clients on other machines, set listen.host to 0.0.0.0.`
}

async function checkTrust(
  baseUrl: URL,
  { chain }: DoctorProbeResponse,
  context: DoctorContext,
  report: DoctorFindingFactory,
): Promise<readonly DoctorFinding[]> {
  const { config, env, now } = context
  const { certificates, problem } = await readGoRootCertificates(env)
  const caCertificates = parseCertificates(await readMirrorCa(baseUrl, context))
  // Ignore our CA if the certificate belongs to another mirror.
  const own = caCertificates.filter((each) => chain.some((shown) => shown.checkIssued(each)))
  const name = getUnbracketedHostname(baseUrl)
  const file = await findMirrorCaFile(config)
  const hasIssuer = (await readCertificates(file)).some((each) => own.some(({ raw }) => raw.equals(each.raw)))
  const ca = hasIssuer ? file : 'its CA'
  const trustRemedy = `Trust ${ca} on each client's machine; see "Trust the certificate" in docs/client-configuration.md.`
  const requirements = {
    names: [name],
    roots: certificates,
    now: now(),
    trustRemedy,
    nameRemedy: `Set publicUrl or listen.tls: { auto: true, names: [${name}] }; with your own certificate, reissue it with this name.`,
  }
  const findings = await diagnoseCertificateChain([...chain, ...own], requirements, report)
  if (problem !== undefined) findings.push(report.problem(problem, 'Set the variable to a PEM file, or unset it.'))
  return findings.length > 0 ? findings : [report.ok('clients on this machine accept it')]
}

/** The mirror's CA in PEM, from its file. If this user cannot read that file, fetches the CA from the mirror. */
async function readMirrorCa(baseUrl: URL, { config, otherUser }: DoctorContext): Promise<string> {
  const request = () => sendDoctorProbeRequest(new URL('ca.pem', baseUrl), {}, AbortSignal.timeout(3_000))
  const response = otherUser === undefined ? undefined : await request().catch(() => undefined)
  if (response !== undefined) return decode(response)
  return readFile(join(config.stateDir, 'tls', 'ca.pem'), 'utf8').catch(() => '')
}

function describeResponse(
  response: DoctorProbeResponse,
  { href, pathname }: URL,
  report: DoctorFindingFactory,
): DoctorFinding | undefined {
  const { status, headers } = response
  if (isMirrorHealthzResponse(response)) return undefined
  if (status >= 300 && status < 400) {
    return report.problem(
      `${href} redirects to ${redactSource(headers.location ?? 'nowhere')}`,
      'Point clients directly to that address, or remove the redirect from the proxy.',
    )
  }
  if (headers['x-request-id'] !== undefined && parseDoctorProbeErrorResponse(response).code === 'ROUTE_NOT_FOUND') {
    return report.problem(
      `the mirror receives ${pathname} as part of each path, and returns 404`,
      `Configure the proxy to remove ${pathname} before it forwards a request.`,
    )
  }
  if (parseDoctorProbeErrorResponse(response).code === 'UNAUTHORIZED') {
    return report.problem(
      `${href} is the mirror's admin port`,
      'Use its port for clients (listen.port, 8443 by default).',
    )
  }
  if (status === 401 || status === 403) {
    return report.problem(
      `${href} returns ${status}: a proxy in front of the mirror requires credentials or denies access`,
      'See docs/client-configuration.md about credentials: clients request archives without a token.',
    )
  }
  const kind = headers['content-type'] ?? 'no media type'
  return report.problem(
    `${href}healthz returned status ${status} (${kind}), which did not come from this mirror`,
    'Check the base URL and its path, and that the proxy forwards to the mirror.',
  )
}

/** Whether this is what a mirror returns at `/healthz`. */
export function isMirrorHealthzResponse(response: DoctorProbeResponse): boolean {
  return response.status === 200 && parseDoctorProbeResponseJson(response)?.status === 'ok'
}

/** Undoes gzip, as clients do. */
function decode({ headers, body }: DoctorProbeResponse): string {
  return tryOrUndefined(() => (headers['content-encoding'] === 'gzip' ? gunzipSync(body) : body).toString()) ?? ''
}

/** Undefined if the body is not a JSON object. */
export function parseDoctorProbeResponseJson(response: DoctorProbeResponse): JsonObject | undefined {
  return parseJsonObject(decode(response))
}

/** `code` is set only if the error response comes from the mirror. */
export function parseDoctorProbeErrorResponse(response: DoctorProbeResponse): {
  code: string | undefined
  text: string
} {
  const { code, error } = parseDoctorProbeResponseJson(response) ?? {}
  return {
    code: typeof code === 'string' && /^[A-Z_]+$/.test(code) ? code : undefined,
    text: typeof error === 'string' ? error.slice(0, 300) : (response.headers['content-type'] ?? 'no body'),
  }
}
