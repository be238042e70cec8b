import { createPrivateKey, X509Certificate } from 'node:crypto'
import { isIP } from 'node:net'
import type { Extension } from '@peculiar/x509'
import { DAY_MS } from '../time-units.ts'
import type { CertificateAuthority } from './certificate-authority.ts'
import { loadAsn1Library, readSubjectAltNames } from './certificate-extensions.ts'
import { normalizeCertificateName } from './certificate-names.ts'
import {
  createCertificateSerialAndValidity,
  generateEcdsaKeyPair,
  importEcdsaSigningKey,
  loadX509Library,
  tlsPrivateKeyToPem,
} from './x509-library.ts'

/** The longest lifetime that browsers accept. */
const LIFETIME_MS = 397 * DAY_MS
/** A certificate is replaced when less than this is left. */
export const CERTIFICATE_RENEWAL_WINDOW_MS = 30 * DAY_MS

/** A certificate and its key, both PEM. */
export interface CertificateKeyPair {
  readonly certificate: string
  readonly key: string
}

/**
 * Issues a server certificate for DNS names, `*.domain` and IP addresses. It expires no later than its CA. With
 * `includesCaSerial`, it also has the serial number of the CA certificate. OpenSSL otherwise tries only the first
 * trusted certificate with that subject and key, which may be an earlier edition.
 */
export async function issueServerCertificate(
  ca: CertificateAuthority,
  names: readonly string[],
  now: Date,
  { includesCaSerial = false } = {},
): Promise<CertificateKeyPair> {
  const library = await loadX509Library()
  const keys = await generateEcdsaKeyPair()
  const signingKey = await importEcdsaSigningKey(ca.signingKey)
  const issuer = new library.X509Certificate(ca.certificate.raw)
  const end = Math.min(now.getTime() + LIFETIME_MS, issuer.notAfter.getTime())
  const keyIdentifier = await library.AuthorityKeyIdentifierExtension.create(issuer, false)
  const certificate = await library.X509CertificateGenerator.create({
    ...createCertificateSerialAndValidity(now, new Date(end)),
    // Not a host name: clients only look at the alternative names.
    subject: 'CN=Terramirror server',
    issuer: issuer.subject,
    publicKey: keys.publicKey,
    signingKey,
    extensions: [
      new library.BasicConstraintsExtension(false, undefined, true),
      new library.KeyUsagesExtension(library.KeyUsageFlags.digitalSignature, true),
      new library.ExtendedKeyUsageExtension([library.ExtendedKeyUsage.serverAuth]),
      new library.SubjectAlternativeNameExtension(
        names.map((value) => ({ type: isIP(value) === 0 ? ('dns' as const) : ('ip' as const), value })),
      ),
      includesCaSerial ? await identifyEdition(keyIdentifier, ca) : keyIdentifier,
      await library.SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  })
  return { certificate: `${certificate.toString('pem')}\n`, key: await tlsPrivateKeyToPem(keys.privateKey) }
}

async function identifyEdition({ type, value }: Extension, { certificate }: CertificateAuthority): Promise<Extension> {
  const { AsnConvert, asn1X509 } = await loadAsn1Library()
  const { issuer, serialNumber } = AsnConvert.parse(certificate.raw, asn1X509.Certificate).tbsCertificate
  const identifier = AsnConvert.parse(value, asn1X509.AuthorityKeyIdentifier)
  identifier.authorityCertIssuer = [new asn1X509.GeneralName({ directoryName: issuer })]
  identifier.authorityCertSerialNumber = serialNumber
  return new (await loadX509Library()).Extension(type, false, AsnConvert.serialize(identifier))
}

/** A self-signed certificate for one IP address. It is not a CA, so trusting it trusts only that server. */
export async function createSelfSignedCertificate(address: string, now: Date): Promise<CertificateKeyPair> {
  const library = await loadX509Library()
  const keys = await generateEcdsaKeyPair()
  const certificate = await library.X509CertificateGenerator.createSelfSigned({
    ...createCertificateSerialAndValidity(now, new Date(now.getTime() + LIFETIME_MS)),
    name: 'CN=Terramirror exec',
    keys,
    extensions: [
      new library.BasicConstraintsExtension(false, undefined, true),
      new library.SubjectAlternativeNameExtension([{ type: 'ip', value: address }]),
    ],
  })
  return { certificate: `${certificate.toString('pem')}\n`, key: await tlsPrivateKeyToPem(keys.privateKey) }
}

export interface CertificateRequirements {
  readonly ca: CertificateAuthority
  readonly names: readonly string[]
  readonly now: Date
}

/** Why a new server certificate is needed, for the log; undefined if the present one stays in use. */
export async function findCertificateRenewalReason(
  existing: Record<keyof CertificateKeyPair, string | undefined>,
  required: CertificateRequirements,
): Promise<string | undefined> {
  if (existing.certificate === undefined || existing.key === undefined) return 'there is none'
  try {
    return await findUnmetRequirement(new X509Certificate(existing.certificate), existing.key, required)
  } catch {
    return 'the old one cannot be read'
  }
}

async function findUnmetRequirement(
  certificate: X509Certificate,
  key: string,
  { ca, names, now }: CertificateRequirements,
): Promise<string | undefined> {
  const { certificate: issuer } = ca
  if (!certificate.checkPrivateKey(createPrivateKey(key))) return 'its key does not belong to it'
  if (!certificate.checkIssued(issuer) || !certificate.verify(issuer.publicKey)) return 'the CA is new'
  if (Date.parse(certificate.validFrom) > now.getTime()) return 'the old one is not valid yet'
  if (Date.parse(certificate.validTo) - now.getTime() < CERTIFICATE_RENEWAL_WINDOW_MS)
    return 'the old one is about to expire'
  const existing = (await readSubjectAltNames(certificate)).map(normalizeCertificateName).sort()
  if (existing.join() !== [...names].sort().join()) return 'the names have changed'
  return undefined
}
