import { X509Certificate } from 'node:crypto'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { getCACertificates } from 'node:tls'
import { MirrorError, tryOrUndefined } from '../errors.ts'
import { getErrnoCode } from '../files/storage-error.ts'

const PEM_CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g

/**
 * The CA certificates that are trusted by default, as PEM: those of Node.js, and the machine's as Go finds them (the
 * system store, `SSL_CERT_FILE`, `SSL_CERT_DIR`). The first call takes 0.1 s.
 */
export function listDefaultRootCas(): string[] {
  return [...new Set([...getCACertificates('default'), ...listSystemCas()])]
}

/** Go and OpenSSL accept a list in `SSL_CERT_DIR`. Node.js takes it for one directory, and prints an error. */
export function listSystemCas(): string[] {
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
 * The certificates in a file in PEM or DER format; at least one.
 * @throws MirrorError `CONFIGURATION`
 */
export async function readCaFile(file: string): Promise<X509Certificate[]> {
  const bytes = await readFile(file).catch((error: unknown) => {
    throw new MirrorError('CONFIGURATION', `cannot read the CA file ${file} (${getErrnoCode(error)})`, {}, error)
  })
  const certificates = parseCertificates(bytes)
  if (certificates.length > 0) return certificates
  throw new MirrorError('CONFIGURATION', `the CA file ${file} contains no certificate in PEM or DER format`, {})
}

/** All valid certificates in PEM format. Bytes may also be one certificate in DER format. */
export function parseCertificates(content: Buffer | string): X509Certificate[] {
  const encoded = content.toString().match(PEM_CERTIFICATE) ?? (typeof content === 'string' ? [] : [content])
  return encoded.flatMap((each) => tryOrUndefined(() => new X509Certificate(each)) ?? [])
}

/** The certificates in a PEM file. None if it cannot be read. */
export async function readCertificates(file: string): Promise<X509Certificate[]> {
  return parseCertificates(await readFile(file, 'utf8').catch(() => ''))
}
