import type { X509Certificate } from 'node:crypto'
import type { CaNameConstraints } from './certificate-names.ts'

/** Object identifiers of extensions (RFC 5280, 4.2.1). */
export const NAME_CONSTRAINTS_OID = '2.5.29.30'
const SUBJECT_ALTERNATIVE_NAME_OID = '2.5.29.17'

/**
 * Reads the certificate extensions that node:crypto does not expose. This runs at every start, so it avoids the library
 * that issues certificates, which takes four times as long to load.
 */

/**
 * The names that a CA may sign for, or undefined if it is unconstrained.
 * @throws Error of the ASN.1 library
 */
export async function readCaNameConstraints(certificate: X509Certificate): Promise<CaNameConstraints | undefined> {
  const { AsnConvert, asn1X509 } = await loadAsn1Library()
  const extension = await findExtension(certificate, NAME_CONSTRAINTS_OID)
  if (extension === undefined) return undefined
  const { permittedSubtrees = [] } = AsnConvert.parse(extension, asn1X509.NameConstraints)
  const bases = [...permittedSubtrees].map(({ base }) => base)
  return {
    domains: bases.flatMap(({ dNSName }) => dNSName ?? []),
    networks: bases.flatMap(({ iPAddress }) => iPAddress ?? []),
  }
}

/**
 * The DNS names and IP addresses of a certificate, as written in it.
 * @throws Error of the ASN.1 library
 */
export async function readSubjectAltNames(certificate: X509Certificate): Promise<string[]> {
  const { AsnConvert, asn1X509 } = await loadAsn1Library()
  const extension = await findExtension(certificate, SUBJECT_ALTERNATIVE_NAME_OID)
  if (extension === undefined) return []
  const names = AsnConvert.parse(extension, asn1X509.SubjectAlternativeName)
  return [...names].flatMap(({ dNSName, iPAddress }) => dNSName ?? iPAddress ?? [])
}

async function findExtension(certificate: X509Certificate, id: string) {
  const { AsnConvert, asn1X509 } = await loadAsn1Library()
  const { extensions = [] } = AsnConvert.parse(certificate.raw, asn1X509.Certificate).tbsCertificate
  return [...extensions].find(({ extnID }) => extnID === id)?.extnValue.buffer
}

export async function loadAsn1Library() {
  const { AsnConvert } = await import('@peculiar/asn1-schema')
  return { AsnConvert, asn1X509: await import('@peculiar/asn1-x509') }
}
