import type { X509Certificate } from 'node:crypto'
import { isIP } from 'node:net'
import { tryOrUndefined } from '../base/errors.ts'
import { DAY_MS } from '../base/time-units.ts'
import { readCaNameConstraints, readSubjectAltNames } from '../base/tls/certificate-extensions.ts'
import { isNamePermittedByCa, normalizeCertificateName } from '../base/tls/certificate-names.ts'
import type { DoctorFinding, DoctorFindingFactory } from './finding.ts'

const SERVER_AUTH = '1.3.6.1.5.5.7.3.1'
const ANY_USAGE = '2.5.29.37.0'
const WEAK_HASH = /sha1|md5/i
const EXPIRY_WARNING_MS = 14 * DAY_MS
/** Go rejects shorter keys since version 1.24. Most other programs require 2048 bits. */
const MIN_RSA_BITS = 1024
const RECOMMENDED_RSA_BITS = 2048
const MAX_RSA_BITS = 8192

export interface CertificateChainRequirements {
  /** Names and addresses that clients use. */
  readonly names: readonly string[]
  /** The CAs that clients trust. */
  readonly roots: readonly X509Certificate[]
  readonly now: Date
  /** How to add a name to the certificate. */
  readonly nameRemedy: string
  /** How to make clients trust the issuer. */
  readonly trustRemedy: string
  /** What to do about a certificate that is not valid now, if the operator does not issue it. */
  readonly timeRemedy?: string
}

/**
 * Reports why Terraform and OpenTofu would reject a server's chain, given leaf first. They apply Go's rules: no common
 * names, no incomplete chains, no SHA-1. Empty if they would accept the chain.
 */
export async function diagnoseCertificateChain(
  chain: readonly X509Certificate[],
  requirements: CertificateChainRequirements,
  report: DoctorFindingFactory,
): Promise<DoctorFinding[]> {
  const [leaf] = chain
  if (leaf === undefined)
    return [report.problem('there is no certificate', 'Use a file with a certificate chain in PEM format.')]
  const { path, end } = findPath(leaf, chain, requirements.roots)
  return [
    ...(await checkNames(leaf, requirements, report)),
    ...checkKeyUsage(leaf, report),
    ...path.flatMap((certificate) => checkStrength(certificate, requirements.roots, report)),
    ...path.flatMap((certificate) => diagnoseCertificateValidity(certificate, requirements, report)),
    ...(await checkNameConstraints(leaf, path.slice(1), report)),
    ...checkTrustAnchor(end, requirements, report),
  ]
}

async function checkNames(
  leaf: X509Certificate,
  { names, nameRemedy }: CertificateChainRequirements,
  report: DoctorFindingFactory,
) {
  const own = await readSubjectAltNames(leaf)
  if (own.length === 0) {
    const common = /^CN=(.*)$/m.exec(leaf.subject)?.[1] ?? ''
    const text = `the certificate has no subject alternative names; Go does not look at its common name (${common})`
    return [report.problem(text, 'Reissue it with the names as subjectAltName.')]
  }
  const missing = names.filter((name) => !own.some((pattern) => covers(pattern, name)))
  if (missing.length === 0) return []
  return [report.problem(`the certificate is for ${own.join(', ')}, and clients use ${missing.join(', ')}`, nameRemedy)]
}

/** Matches like Go. A wildcard must be the whole first label, and matches one label. IP addresses match exactly. */
function covers(pattern: string, name: string): boolean {
  const [own, requested] = [normalizeCertificateName(pattern), normalizeCertificateName(name)]
  if (own === requested) return true
  if (!own.startsWith('*.') || isIP(requested) !== 0) return false
  const dot = requested.indexOf('.')
  return dot > 0 && requested.slice(dot) === own.slice(1)
}

function checkKeyUsage(leaf: X509Certificate, report: DoctorFindingFactory): DoctorFinding[] {
  const usages: readonly string[] | undefined = leaf.keyUsage
  if (usages === undefined || usages.length === 0 || usages.includes(SERVER_AUTH) || usages.includes(ANY_USAGE))
    return []
  const text = `the certificate may not be used for servers (extended key usage ${usages.join(', ')})`
  return [report.problem(text, 'Reissue it with the extended key usage serverAuth.')]
}

function checkStrength(
  certificate: X509Certificate,
  roots: readonly X509Certificate[],
  report: DoctorFindingFactory,
): DoctorFinding[] {
  const name = describeCertificate(certificate)
  const findings: DoctorFinding[] = []
  // Clients do not verify the signature of a trusted root.
  const isRoot = roots.some(({ raw }) => raw.equals(certificate.raw)) || certificate.checkIssued(certificate)
  const algorithm = certificate.signatureAlgorithm ?? ''
  if (!isRoot && WEAK_HASH.test(algorithm)) {
    findings.push(report.problem(`${name} is signed with ${algorithm}, which Go rejects`, 'Reissue it with SHA-256.'))
  }
  const { asymmetricKeyType, asymmetricKeyDetails } = certificate.publicKey
  const bits = asymmetricKeyType === 'rsa' ? asymmetricKeyDetails?.modulusLength : undefined
  if (bits === undefined) return findings
  const remedy = 'Generate a new key: RSA of 2048 bits, or ECDSA P-256.'
  if (bits < MIN_RSA_BITS || bits > MAX_RSA_BITS) {
    findings.push(report.problem(`the RSA key of ${name} has ${bits} bits, which Go rejects`, remedy))
  } else if (bits < RECOMMENDED_RSA_BITS) {
    findings.push(report.warning(`the RSA key of ${name} has only ${bits} bits`, remedy))
  }
  return findings
}

/** Reports a certificate that is not valid now, or expires soon. */
export function diagnoseCertificateValidity(
  certificate: X509Certificate,
  { now, timeRemedy }: Pick<CertificateChainRequirements, 'now' | 'timeRemedy'>,
  report: DoctorFindingFactory,
): DoctorFinding[] {
  const { validFromDate: from, validToDate: to } = certificate
  const name = describeCertificate(certificate)
  if (from > now) {
    const text = `${name} is not valid before ${from.toISOString()}, and the clock here says ${now.toISOString()}`
    return [
      report.problem(
        text,
        timeRemedy ?? 'Check the clock of this machine. If it is right, wait, or reissue the certificate.',
      ),
    ]
  }
  if (to < now) {
    return [
      report.problem(
        `${name} expired on ${to.toISOString()}`,
        timeRemedy ?? 'Renew it; the mirror reads the files again without a restart.',
      ),
    ]
  }
  if (to.getTime() - now.getTime() > EXPIRY_WARNING_MS) return []
  const days = Math.floor((to.getTime() - now.getTime()) / DAY_MS)
  return [report.warning(`${name} expires in ${days} days, on ${to.toISOString()}`, 'Renew it before then.')]
}

/** Go checks every name in the certificate against each CA's constraints, not only the name in use. */
async function checkNameConstraints(
  leaf: X509Certificate,
  issuers: readonly X509Certificate[],
  report: DoctorFindingFactory,
) {
  const findings: DoctorFinding[] = []
  const names = await readSubjectAltNames(leaf)
  for (const issuer of issuers) {
    const permitted = await readCaNameConstraints(issuer)
    const notPermitted = names.filter((name) => !isNamePermittedByCa(normalizeCertificateName(name), permitted))
    if (notPermitted.length === 0) continue
    const text = `${describeCertificate(issuer)} is not allowed to sign for ${notPermitted.join(', ')} (its name constraints), so Go rejects the whole certificate`
    const remedy =
      'If these names were added to a mirror with its own CA, trust its new ca.pem. Otherwise, reissue the certificate without them, or from another CA.'
    findings.push(report.problem(text, remedy))
  }
  return findings
}

/** How a path ends: at something trusted, at a root that is not, or at an issuer that is missing. */
type PathEnd = { readonly kind: 'trusted' } | { readonly kind: 'untrusted' | 'open'; readonly last: X509Certificate }

function findPath(leaf: X509Certificate, chain: readonly X509Certificate[], roots: readonly X509Certificate[]) {
  const path: X509Certificate[] = []
  // Ends, because no certificate of the chain is taken twice.
  for (let at = leaf; ; ) {
    path.push(at)
    if (roots.some(({ raw }) => raw.equals(at.raw))) return { path, end: { kind: 'trusted' } as PathEnd }
    const root = roots.find((each) => hasIssued(each, at))
    if (root !== undefined) return { path: [...path, root], end: { kind: 'trusted' } as PathEnd }
    if (hasIssued(at, at)) return { path, end: { kind: 'untrusted', last: at } as PathEnd }
    const issuer = chain.find((each) => !path.includes(each) && hasIssued(each, at))
    if (issuer === undefined) return { path, end: { kind: 'open', last: at } as PathEnd }
    at = issuer
  }
}

function checkTrustAnchor(
  end: PathEnd,
  { trustRemedy }: CertificateChainRequirements,
  report: DoctorFindingFactory,
): DoctorFinding[] {
  if (end.kind === 'trusted') return []
  const issuer = oneLine(end.last.issuer)
  if (end.kind === 'untrusted') {
    return [report.warning(`the CA ${issuer} is not trusted on this machine`, trustRemedy)]
  }
  const text = `the chain is not complete: ${issuer}, which issued ${describeCertificate(end.last)}, is neither in it nor trusted on this machine`
  const remedy = `If that is a root CA, clients need it. ${trustRemedy} If it is an intermediate CA, append its certificate to the server's file, because Go does not fetch it.`
  return [report.problem(text, remedy)]
}

function hasIssued(issuer: X509Certificate, certificate: X509Certificate): boolean {
  return tryOrUndefined(() => certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey)) ?? false
}

function describeCertificate({ subject, subjectAltName }: X509Certificate): string {
  return `the certificate "${oneLine(subject ?? '') || subjectAltName}"`
}

function oneLine(name: string): string {
  return name.replaceAll('\n', ', ')
}
