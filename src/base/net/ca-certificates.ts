import { X509Certificate } from 'node:crypto'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { MirrorError, tryOrUndefined } from '../errors.ts'
import { getErrnoCode } from '../files/storage-error.ts'

const PEM_CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g

/** When each certificate of the machine expires, in milliseconds since 1970. */
let defaultCas: ReadonlyMap<string, number> | undefined
/** The same for CA files. Each git fetch needs them, and parsing a complete bundle takes 50 ms. */
const configuredExpiries = new Map<string, number>()

/**
 * The CA certificates that are trusted by default, as PEM: those of Node.js, and the machine's as Go finds them (the
 * system store, `SSL_CERT_FILE`, `SSL_CERT_DIR`). The first call takes 0.1 s.
 *
 * Expired ones are left out, because OpenSSL would prefer them to a renewed certificate that a server sends.
 */
export function listDefaultRootCas(): string[] {
  defaultCas ??= readDefaultCas()
  const now = Date.now()
  return [...defaultCas].filter(([, expiresAt]) => now <= expiresAt).map(([pem]) => pem)
}

/** Loading it makes Node.js parse its root certificates, which a command without TLS connections can skip. */
function loadTls(): typeof import('node:tls') {
  return process.getBuiltinModule('node:tls')
}

/** Parsing is slow, so this skips the roots of Node.js. The system has most of them too, with other line breaks. */
function readDefaultCas(): Map<string, number> {
  const { getCACertificates } = loadTls()
  const unwrap = (pem: string): string => pem.replaceAll('\n', '')
  const bundled = new Set(getCACertificates('bundled').map(unwrap))
  const unique = new Map([...getCACertificates('default'), ...listSystemCas()].map((pem) => [unwrap(pem), pem]))
  const readExpiry = (pem: string): number => new X509Certificate(pem).validToDate.getTime()
  return new Map([...unique].map(([text, pem]) => [pem, bundled.has(text) ? Infinity : readExpiry(pem)]))
}

/** Leaves expired certificates out of a CA file too. If it has no others, they stay, so that errors name the expiry. */
export function dropExpiredCas(pem: string): string {
  const rest = pem.replaceAll(PEM_CERTIFICATE, (each) => (findExpiry(each) < Date.now() ? '' : each))
  return rest.includes('CERTIFICATE-----') ? rest : pem
}

/** Infinite for text that is not a certificate. */
function findExpiry(pem: string): number {
  const expiresAt = configuredExpiries.get(pem) ?? parseCertificates(pem)[0]?.validToDate.getTime() ?? Infinity
  configuredExpiries.set(pem, expiresAt)
  return expiresAt
}

function hasExpired({ validToDate }: X509Certificate): boolean {
  return validToDate.getTime() < Date.now()
}

/** Go and OpenSSL accept a list in `SSL_CERT_DIR`. Node.js takes it for one directory, and prints an error. */
export function listSystemCas(): string[] {
  const { getCACertificates } = loadTls()
  const list = process.env.SSL_CERT_DIR
  if (process.platform !== 'linux' || !list?.includes(':')) return getCACertificates('system')
  const read = (file: string) => tryOrUndefined(() => parseCertificates(readFileSync(file, 'utf8')).map(String)) ?? []
  const directories = list.split(':').filter((each) => existsSync(each))
  // The last directory is usually the system's, which Node.js reads faster.
  process.env.SSL_CERT_DIR = directories.pop() ?? ''
  const system = getCACertificates('system')
  process.env.SSL_CERT_DIR = list
  const files = directories.flatMap(
    (each) => tryOrUndefined(() => readdirSync(each))?.map((name) => join(each, name)) ?? [],
  )
  return [...system, ...files.flatMap(read)]
}

/**
 * The certificates in a file in PEM or DER format; at least one. Expired ones are treated as in `dropExpiredCas`.
 * The caller supplies `decode`, because the GitHub action loads this file without any library.
 * @throws MirrorError `CONFIGURATION`
 */
export async function readCaFile(file: string, decode: (bytes: Buffer) => string): Promise<X509Certificate[]> {
  const bytes = await readFile(file).catch((error: unknown) => {
    throw new MirrorError('CONFIGURATION', `cannot read the CA file ${file} (${getErrnoCode(error)})`, {}, error)
  })
  const text = decode(bytes)
  const certificates = parseCertificates(text.includes('-----BEGIN') ? text : bytes)
  const current = certificates.filter((each) => !hasExpired(each))
  if (certificates.length > 0) return current.length > 0 ? current : certificates
  throw new MirrorError('CONFIGURATION', `the CA file ${file} contains no certificate in PEM or DER format`, {})
}

/** All valid certificates in PEM format. Bytes may also be one certificate in DER format. */
export function parseCertificates(content: Buffer | string): X509Certificate[] {
  const encoded = content.toString().match(PEM_CERTIFICATE) ?? (typeof content === 'string' ? [] : [content])
  return encoded.flatMap((each) => tryOrUndefined(() => new X509Certificate(each)) ?? [])
}
