import type { X509Certificate } from 'node:crypto'
import type { TLSSocket } from 'node:tls'
import { MirrorError } from '../base/errors.ts'
import { parseCertificates, readCaFile } from '../base/net/ca-certificates.ts'
import { createEnvProxyHttpAgent } from '../base/net/http-transport.ts'
import { readSmallBody, sendClientRequest } from './http-request.ts'

const FETCH_LIMIT_MS = 15_000

/** How the user names the private CA of a mirror. */
export interface MirrorCaCliOptions {
  readonly caFile?: string | undefined
  /** SHA-256 of the CA certificate in hexadecimal, with or without colons. */
  readonly caFingerprint?: string | undefined
}

/**
 * The CA certificates that the user named, as PEM. Undefined if the user named none.
 * @throws MirrorError `CONFIGURATION`; `UPSTREAM_UNREACHABLE` for a fingerprint
 */
export async function loadUserSpecifiedCa(
  mirror: URL,
  { caFile, caFingerprint }: MirrorCaCliOptions,
  decode: (bytes: Buffer) => string,
): Promise<string[] | undefined> {
  if (mirror.protocol === 'http:') return undefined
  if (caFile === undefined && caFingerprint === undefined) return undefined
  const expected = caFingerprint === undefined ? undefined : parseFingerprint(caFingerprint)
  const offered = caFile === undefined ? await fetchCertificates(mirror) : await readCaFile(caFile, decode)
  const trusted = offered.filter(
    (each) => expected === undefined || each.fingerprint256.replaceAll(':', '') === expected,
  )
  if (trusted.length > 0) return trusted.map(String)
  const message = `${caFile ?? mirror.host} has no certificate with the given fingerprint; ask the mirror's operator for the current one`
  throw new MirrorError('CONFIGURATION', message, {})
}

/** Also takes the whole line that `openssl x509 -fingerprint -sha256` prints. */
function parseFingerprint(text: string): string {
  const digits = text.replace(/^\s*sha-?256(?: fingerprint)?[:=]/i, '').replaceAll(/[:\s]/g, '')
  if (/^[\da-f]{64}$/i.test(digits)) return digits.toUpperCase()
  const message = 'expected a SHA-256 fingerprint, as "openssl x509 -in ca.pem -noout -fingerprint -sha256" prints it'
  throw new MirrorError('CONFIGURATION', `--ca-fingerprint: ${message}`, {})
}

/** The chain that the server presents, and its `/ca.pem`. Nothing is verified yet, so no token is sent. */
async function fetchCertificates(mirror: URL): Promise<X509Certificate[]> {
  const agent = createEnvProxyHttpAgent(mirror, { rejectUnauthorized: false })
  try {
    const response = await sendClientRequest(new URL('ca.pem', mirror), agent, {
      signal: AbortSignal.timeout(FETCH_LIMIT_MS),
    })
    const chain: X509Certificate[] = []
    let next = (response.socket as TLSSocket).getPeerX509Certificate()
    for (; next !== undefined; next = next.issuerCertificate) chain.push(next)
    return [...chain, ...parseCertificates(await readSmallBody(response, mirror))]
  } finally {
    agent.destroy()
  }
}
