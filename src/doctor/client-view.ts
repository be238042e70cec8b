import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { attempt, messageOf } from '../base/errors.ts'
import { errnoOf } from '../base/files/storage-error.ts'
import { type JsonObject, parseJsonObject } from '../base/json.ts'
import { bareHostname } from '../base/net/authority.ts'
import { parseCertificates } from '../base/net/ca-certificates.ts'
import { trustDirectoryOf } from '../base/tls/tls-identity.ts'
import { basicAuthorization, withoutCredentials } from './access/url-credentials.ts'
import type { CheckContext } from './check-context.ts'
import { type Finding, type FindingsAbout, findingsAbout } from './finding.ts'
import { judgeChain } from './go-certificate.ts'
import { readGoRoots } from './go-roots.ts'
import { createLogin, type MirrorResponse, requestMirror } from './mirror-request.ts'

export interface View {
  readonly findings: readonly Finding[]
  /** A Terramirror responds there, so further checks can use it. */
  readonly isMirror: boolean
}

/** Checks that a mirror responds at a base URL, and that clients on this machine would trust its certificate. */
export async function viewMirror(url: URL, name: string, context: CheckContext, signal: AbortSignal): Promise<View> {
  const report = findingsAbout(name)
  const baseUrl = withoutCredentials(url)
  if (baseUrl.protocol === 'http:') {
    const text = `${baseUrl.href} is plain http, which clients reject for a network mirror`
    return {
      findings: [report.problem(text, 'Use the https address of the TLS proxy, or set listen.tls to auto.')],
      isMirror: false,
    }
  }
  let response: MirrorResponse
  try {
    response = await requestHealth(url, context, signal)
  } catch (error) {
    return { findings: [describeConnectionFailure(error, baseUrl, report)], isMirror: false }
  }
  const trust = await checkTrust(baseUrl, response, context, findingsAbout(`${name}: certificate`))
  const fault = describeResponse(response, baseUrl, report)
  if (fault !== undefined && !(await isBehindGateway(response, baseUrl, signal)))
    return { findings: [...trust, fault], isMirror: false }
  return { findings: [...trust, report.ok(`the mirror responds at ${baseUrl.href}`)], isMirror: true }
}

/** The mirror responds without credentials, but a reverse proxy may require the credentials in the URL. */
async function requestHealth(url: URL, context: CheckContext, signal: AbortSignal): Promise<MirrorResponse> {
  const health = new URL('healthz', withoutCredentials(url))
  const response = await requestMirror(health, {}, signal)
  if (response.status === 200 || url.username + url.password === '') return response
  return requestMirror(health, { login: await createLogin(basicAuthorization(url), context) }, signal).catch(
    () => response,
  )
}

/**
 * A gateway may return 404 for `/healthz`, and forward only the paths that clients use. The error response at one of
 * those paths then identifies the mirror.
 */
async function isBehindGateway(health: MirrorResponse, baseUrl: URL, signal: AbortSignal): Promise<boolean> {
  if (health.status !== 404 || errorOf(health).code !== undefined) return false
  const response = await requestMirror(new URL('providers/', baseUrl), {}, signal).catch(() => undefined)
  return response !== undefined && ['ROUTE_NOT_FOUND', 'CREDENTIALS_MISSING'].includes(errorOf(response).code ?? '')
}

function describeConnectionFailure(error: unknown, { href, hostname, port }: URL, report: FindingsAbout): Finding {
  const code = errnoOf(error) ?? messageOf(error)
  if (code === 'EPROTO' || /wrong version number|packet length/.test(String(error))) {
    return report.problem(
      `${href} speaks plain http, and clients need https`,
      'Set listen.tls to auto, or point clients to the address of the TLS proxy.',
    )
  }
  if (code === 'ENOTFOUND' || code === 'EAI_AGAIN') {
    return report.problem(
      `the name ${hostname} cannot be resolved (${code})`,
      'Add it to the DNS server that clients use, or correct publicUrl or --base-url.',
    )
  }
  if (code === 'ECONNREFUSED') {
    return report.problem(
      `nothing listens at ${hostname} port ${port || 443}`,
      'Start the mirror or its proxy. For clients on other machines, set listen.host to 0.0.0.0.',
    )
  }
  return report.problem(
    `${href} does not respond: ${code}`,
    'If there is a firewall or load balancer in between, see its log.',
  )
}

async function checkTrust(
  baseUrl: URL,
  { chain }: MirrorResponse,
  context: CheckContext,
  report: FindingsAbout,
): Promise<readonly Finding[]> {
  const { config, env, now } = context
  const { certificates, problem } = await readGoRoots(env)
  const caCertificates = parseCertificates(await readMirrorCa(baseUrl, context))
  // Ignore our CA if the certificate belongs to another mirror.
  const own = caCertificates.filter((each) => chain.some((shown) => shown.checkIssued(each)))
  const name = bareHostname(baseUrl)
  const bundle = join(trustDirectoryOf(config), 'ca-bundle.pem')
  const setting =
    own.length > 0 && existsSync(bundle)
      ? `export SSL_CERT_FILE=${bundle}`
      : 'set SSL_CERT_FILE to a file that contains it and the public roots'
  const trustRemedy = `Configure clients to trust it (see docs/client-configuration.md). For this shell: ${setting}.`
  const requirements = {
    names: [name],
    roots: certificates,
    now: now(),
    trustRemedy,
    nameRemedy: `Set publicUrl or listen.tls: { auto: true, names: [${name}] }; with your own certificate, reissue it with this name.`,
  }
  const findings = await judgeChain([...chain, ...own], requirements, report)
  if (problem !== undefined) findings.push(report.problem(problem, 'Set the variable to a PEM file, or unset it.'))
  return findings.length > 0 ? findings : [report.ok('clients on this machine accept it')]
}

/** The mirror's CA in PEM, from its file. If this user cannot read that file, fetches the CA from the mirror. */
async function readMirrorCa(baseUrl: URL, { config, otherUser }: CheckContext): Promise<string> {
  const request = () => requestMirror(new URL('ca.pem', baseUrl), {}, AbortSignal.timeout(3_000))
  const response = otherUser === undefined ? undefined : await request().catch(() => undefined)
  if (response !== undefined) return decode(response)
  return readFile(join(config.stateDir, 'tls', 'ca.pem'), 'utf8').catch(() => '')
}

function describeResponse(
  response: MirrorResponse,
  { href, pathname }: URL,
  report: FindingsAbout,
): Finding | undefined {
  const { status, headers } = response
  if (isHealthy(response)) return undefined
  if (status >= 300 && status < 400) {
    return report.problem(
      `${href} redirects to ${redactLocation(headers.location)}`,
      'Point clients directly to that address, or remove the redirect from the proxy.',
    )
  }
  if (headers['x-request-id'] !== undefined && errorOf(response).code === 'ROUTE_NOT_FOUND') {
    return report.problem(
      `the mirror receives ${pathname} as part of each path, and returns 404`,
      `Configure the proxy to remove ${pathname} before it forwards a request.`,
    )
  }
  if (errorOf(response).code === 'UNAUTHORIZED') {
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
export function isHealthy(response: MirrorResponse): boolean {
  return response.status === 200 && jsonOf(response)?.status === 'ok'
}

/** Undoes gzip, as clients do. */
function decode({ headers, body }: MirrorResponse): string {
  return attempt(() => (headers['content-encoding'] === 'gzip' ? gunzipSync(body) : body).toString()) ?? ''
}

/** Undefined if the body is not a JSON object. */
export function jsonOf(response: MirrorResponse): JsonObject | undefined {
  return parseJsonObject(decode(response))
}

/** `code` is set only if the error response comes from the mirror. */
export function errorOf(response: MirrorResponse): { code: string | undefined; text: string } {
  const { code, error } = jsonOf(response) ?? {}
  return {
    code: typeof code === 'string' && /^[A-Z_]+$/.test(code) ? code : undefined,
    text: typeof error === 'string' ? error.slice(0, 300) : (response.headers['content-type'] ?? 'no body'),
  }
}

function redactLocation(location: string | undefined): string {
  return (location ?? 'nowhere').replace(/[?#].*$/s, '').replace(/\/\/[^/@]*@/, '//')
}
