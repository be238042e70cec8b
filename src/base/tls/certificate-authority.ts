import { createPrivateKey, KeyObject, X509Certificate } from 'node:crypto'
import type * as x509 from '@peculiar/x509'
import { DAY_MS } from '../time-units.ts'
import { loadAsn1Library, NAME_CONSTRAINTS_OID, readCaNameConstraints } from './certificate-extensions.ts'
import { buildCaNameConstraints, type CaNameConstraints } from './certificate-names.ts'
import {
  createCertificateSerialAndValidity,
  generateEcdsaKeyPair,
  importEcdsaSigningKey,
  loadX509Library,
  tlsPrivateKeyToPem,
} from './x509-library.ts'

const SUBJECT_PREFIX = 'CN=Terramirror private CA'

const LIFETIME_MS = 3650 * DAY_MS

/** A private certificate authority, ready to sign. */
export interface CertificateAuthority {
  readonly certificate: X509Certificate
  readonly signingKey: KeyObject
  /** Undefined if the CA may sign for every name. */
  readonly permitted: CaNameConstraints | undefined
}

/**
 * Creates a ten-year CA that can sign only for the given names. Its name constraints (RFC 5280, 4.2.1.10) are critical,
 * so clients trust it for no other server, even if the key is stolen.
 * With `previous`, it reissues that CA with the same subject and key, and adds the names to its existing ones.
 * `keyPem` is the key followed by the certificate. They share one file, so that they can only change together.
 */
export async function createCertificateAuthority(
  names: readonly string[],
  now: Date,
  previous?: CertificateAuthority,
): Promise<{ authority: CertificateAuthority; keyPem: string }> {
  const { BasicConstraintsExtension, KeyUsageFlags, KeyUsagesExtension, ...library } = await loadX509Library()
  const earlier = previous && new library.X509Certificate(previous.certificate.raw)
  const keys =
    previous === undefined || earlier === undefined
      ? await generateEcdsaKeyPair()
      : { privateKey: await importEcdsaSigningKey(previous.signingKey), publicKey: await earlier.publicKey.export() }
  const permitted = buildCaNameConstraints(names, previous?.permitted)
  const parameters = createCertificateSerialAndValidity(now, new Date(now.getTime() + LIFETIME_MS))
  const certificate = await library.X509CertificateGenerator.createSelfSigned({
    ...parameters,
    // Each CA has a unique name, so that clients that trust both the old and the new CA can distinguish them.
    name: earlier?.subjectName ?? `${SUBJECT_PREFIX} ${parameters.serialNumber.slice(-8)}`,
    keys,
    extensions: [
      new BasicConstraintsExtension(true, 0, true),
      new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
      earlier?.getExtension(library.SubjectKeyIdentifierExtension) ??
        (await library.SubjectKeyIdentifierExtension.create(keys.publicKey)),
      await createNameConstraints(permitted),
    ],
  })
  const authority = {
    certificate: new X509Certificate(certificate.toString('pem')),
    signingKey: KeyObject.from(keys.privateKey),
    permitted,
  }
  return { authority, keyPem: `${await tlsPrivateKeyToPem(keys.privateKey)}${authority.certificate}` }
}

/**
 * Parses a CA's key and certificate, both PEM.
 * @throws Error if either is invalid, or if they do not match
 */
export async function parseCertificateAuthority(keyPem: string, pem: string): Promise<CertificateAuthority> {
  const signingKey = createPrivateKey(keyPem)
  const certificate = new X509Certificate(pem)
  if (!certificate.checkPrivateKey(signingKey)) throw new Error('the key does not belong to the certificate')
  return { certificate, signingKey, permitted: await readCaNameConstraints(certificate) }
}

async function createNameConstraints({ domains, networks }: CaNameConstraints): Promise<x509.Extension> {
  const { Extension } = await loadX509Library()
  const { AsnConvert, asn1X509 } = await loadAsn1Library()
  const { GeneralName, GeneralSubtree, GeneralSubtrees, NameConstraints } = asn1X509
  const bases = [
    ...domains.map((dNSName) => new GeneralName({ dNSName })),
    // With a mask, the library encodes address and mask, which is the format of constraints.
    ...networks.map((iPAddress) => new GeneralName({ iPAddress })),
  ]
  const toSubtrees = (names: typeof bases) => new GeneralSubtrees(names.map((base) => new GeneralSubtree({ base })))
  const constraints = new NameConstraints({ permittedSubtrees: toSubtrees(bases) })
  // A type of name that has no permitted subtree is unconstrained.
  if (networks.length === 0)
    constraints.excludedSubtrees = toSubtrees(['0.0.0.0/0', '::/0'].map((iPAddress) => new GeneralName({ iPAddress })))
  return new Extension(NAME_CONSTRAINTS_OID, true, AsnConvert.serialize(constraints))
}

/** True for the private CA of any mirror. Only the name is compared, so this is no reason to trust it. */
export function isMirrorCa({ subject }: X509Certificate): boolean {
  return subject.startsWith(SUBJECT_PREFIX)
}
