import { type KeyObject, randomBytes } from 'node:crypto'
import { DAY_MS } from '../time-units.ts'

/** ECDSA with P-256: every TLS client of the last decade accepts it, and a key takes a millisecond. */
const KEY_ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }

/** Loads @peculiar/x509, which issues certificates. That takes 0.1 s, so it happens only on demand. */
export async function loadX509Library() {
  // Before x509, whose container throws without it.
  await import('reflect-metadata')
  const x509 = await import('@peculiar/x509')
  x509.cryptoProvider.set(crypto)
  return x509
}

/** A new key pair whose private part can be exported. */
export function generateEcdsaKeyPair() {
  return crypto.subtle.generateKey(KEY_ALGORITHM, true, ['sign', 'verify'])
}

/** The private key in the form in which the library signs with it. */
export function importEcdsaSigningKey(key: KeyObject) {
  return crypto.subtle.importKey('pkcs8', key.export({ type: 'pkcs8', format: 'der' }), KEY_ALGORITHM, true, ['sign'])
}

/** PKCS #8 as PEM. */
export async function tlsPrivateKeyToPem(key: CryptoKey): Promise<string> {
  const { PemConverter } = await loadX509Library()
  return `${PemConverter.encode(await crypto.subtle.exportKey('pkcs8', key), 'PRIVATE KEY')}\n`
}

/** Serial number and validity of a new certificate. It is valid from yesterday on, for clients whose clock is slow. */
export function createCertificateSerialAndValidity(now: Date, notAfter: Date) {
  const serial = randomBytes(16)
  // Makes it a positive integer of full length in DER.
  serial[0] = ((serial[0] ?? 0) & 0x3f) | 0x40
  return {
    serialNumber: serial.toString('hex'),
    notBefore: new Date(now.getTime() - DAY_MS),
    notAfter,
    signingAlgorithm: KEY_ALGORITHM,
  }
}
