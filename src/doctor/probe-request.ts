import { X509Certificate } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import type { DetailedPeerCertificate, TLSSocket } from 'node:tls'
import { urlToHttpOptions } from 'node:url'
import {
  createEnvProxyHttpAgent,
  getProxyEnvForUrl,
  readResponseBody,
  sendHttpRequest,
} from '../base/net/http-transport.ts'
import { readCertificates } from '../base/tls/certificate-files.ts'
import { findMirrorCaFile } from '../config/ca-files.ts'
import { DIAGNOSTIC_REQUEST_HEADER } from '../terraform/protocol/diagnostic-request.ts'
import type { DoctorContext } from './doctor-context.ts'
import { readGoRootCertificates } from './go-roots.ts'

const MAX_BYTES = 8_000_000
/** A client waits ten seconds for metadata. */
const TIMEOUT_MS = 10_000
/** Leaves time for a direct connection. */
const PROXY_TIMEOUT_MS = 3_000

/** Credentials, which are sent only over TLS to a server that one of the roots has signed. */
export interface DoctorProbeCredentials {
  readonly authorization: string
  /** In PEM. */
  readonly roots: string[]
}

/** Differences from a client's usual request. */
export interface DoctorProbeRequestOptions {
  readonly method?: 'GET' | 'HEAD'
  readonly headers?: Readonly<Record<string, string>>
  /** Closes the connection after the headers. */
  readonly headersOnly?: true
  readonly login?: DoctorProbeCredentials | undefined
}

/** A response as a client gets it. */
export interface DoctorProbeResponse {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  /** Not decoded. */
  readonly body: Buffer
  /** The server's certificates, leaf first. Empty over plain HTTP. */
  readonly chain: readonly X509Certificate[]
}

/**
 * Sends a request as Terraform does: gzip, no cookies, no redirects. Without `login`, any certificate is accepted, and
 * the caller must check it.
 */
export async function sendDoctorProbeRequest(
  url: URL,
  options: DoctorProbeRequestOptions,
  signal: AbortSignal,
): Promise<DoctorProbeResponse> {
  const { method = 'GET', headersOnly } = options
  const isSecure = url.protocol === 'https:'
  const login = isSecure ? options.login : undefined
  const headers = {
    'user-agent': 'Terraform/1.11.4',
    'accept-encoding': 'gzip',
    [DIAGNOSTIC_REQUEST_HEADER]: '1',
    ...options.headers,
    ...(login && { authorization: login.authorization }),
  }
  const request = { method, headers, signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]) }
  const tls = { ca: login?.roots, allowPartialTrustChain: true, rejectUnauthorized: login !== undefined }
  const sendThroughProxy = async () =>
    isSecure && getProxyEnvForUrl(url)
      ? await sendHttpRequest(url, {
          ...request,
          agent: createEnvProxyHttpAgent(url, { ...tls, keepAlive: false }),
          connectMs: PROXY_TIMEOUT_MS,
        })
      : undefined
  // On the mirror's machine, the proxy is meant for origins, and may not lead back to the mirror.
  const response =
    (await sendThroughProxy().catch(() => undefined)) ??
    (await sendHttpRequest({ ...urlToHttpOptions(url), ...tls }, request))
  const chain = isSecure ? readChain(response.socket as TLSSocket) : []
  const body = headersOnly ? Buffer.alloc(0) : await readResponseBody(response, MAX_BYTES)
  response.destroy()
  return { status: response.statusCode ?? 0, headers: response.headers, body, chain }
}

function readChain(socket: TLSSocket): X509Certificate[] {
  const chain: X509Certificate[] = []
  let current: DetailedPeerCertificate | undefined = socket.getPeerCertificate(true)
  while (current?.raw !== undefined && chain.length < 10) {
    const certificate = new X509Certificate(current.raw)
    if (chain.some(({ fingerprint256 }) => fingerprint256 === certificate.fingerprint256)) break
    chain.push(certificate)
    current = current.issuerCertificate
  }
  return chain
}

/** Credentials for a server that clients on this machine trust, or whose certificate is from the mirror's own CA. */
export async function createDoctorProbeCredentials(
  authorization: string,
  { config, env }: DoctorContext,
): Promise<DoctorProbeCredentials> {
  const { certificates } = await readGoRootCertificates(env)
  const own = await readCertificates(await findMirrorCaFile(config))
  return { authorization, roots: [...certificates, ...own].map(String) }
}
