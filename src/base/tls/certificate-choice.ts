import { X509Certificate } from 'node:crypto'
import { createSecureContext, type SecureContext } from 'node:tls'
import type { CertificateAuthority } from './certificate-authority.ts'
import { isNamePermittedByCa, isNonLoopbackIp, normalizeCertificateName } from './certificate-names.ts'
import { CERTIFICATE_RENEWAL_WINDOW_MS, type CertificateKeyPair } from './server-certificate.ts'

/** Java accepts a chain of ten certificates, and GnuTLS of sixteen. */
const MAX_EDITIONS_IN_CHAIN = 9

/** The names of one server certificate. */
export interface CertificateNameGroup {
  readonly names: readonly string[]
  /** Editions of the CA, as PEM. No handshake needs them, but `--ca-fingerprint` finds an earlier one only here. */
  readonly chain: string
  /** True if the newest edition permits these names, and an earlier one does not. */
  readonly needsNewestCa: boolean
}

/**
 * The names that each edition of the CA permits, oldest first and without duplicates. One certificate cannot serve all
 * clients, because a client rejects it if any name is outside the constraints of the edition that it trusts.
 */
export function groupNamesByCaCertificate(
  editions: readonly CertificateAuthority[],
  names: readonly string[],
): CertificateNameGroup[] {
  const groups: CertificateNameGroup[] = []
  for (const index of editions.keys()) {
    const later = editions.slice(index)
    const own = names.filter((name) => later.every(({ permitted }) => isNamePermittedByCa(name, permitted)))
    if (own.length <= (groups.at(-1)?.names.length ?? 0)) continue
    const sent = editions.length > 1 ? later.slice(0, MAX_EDITIONS_IN_CHAIN) : []
    const chain = sent.map(({ certificate }) => certificate).join('')
    groups.push({ names: own, chain, needsNewestCa: groups.length > 0 && later.length === 1 })
  }
  return groups
}

/** Warnings for the operator about clients that will not be able to connect. */
export function listCaExpiryAndIpWarnings(
  editions: readonly CertificateAuthority[],
  groups: readonly CertificateNameGroup[],
  now: Date,
): string[] {
  const warnings = editions
    .map(({ certificate }) => certificate.validToDate)
    .filter((end) => end > now && end.getTime() - now.getTime() < CERTIFICATE_RENEWAL_WINDOW_MS)
    .map(
      (end) =>
        `an earlier CA certificate expires on ${end.toISOString()}; give the current ca.pem to every client before then`,
    )
  const addresses = groups.map(({ names }) => names.filter(isNonLoopbackIp))
  const older = addresses.find((each) => each.length > 0) ?? []
  const newer = addresses.at(-1)?.filter((address) => !older.includes(address)) ?? []
  if (newer.length === 0) return warnings
  return [
    ...warnings,
    `clients that connect to ${newer.join(', ')} through NAT or a load balancer get the certificate for ${older.join(', ')}, because they send no name; give them a DNS name, or remove ${older.join(', ')} from the configuration`,
  ]
}

/** A server certificate with its chain, ready for handshakes. */
export class ServedCertificate {
  readonly options: { readonly cert: string; readonly key: string; readonly minVersion: 'TLSv1.2' }
  readonly names: readonly string[]
  #context: SecureContext | undefined

  constructor({ certificate, key }: CertificateKeyPair, chain: string, names: readonly string[]) {
    // A stored certificate has its earlier chain after it.
    this.options = { cert: `${new X509Certificate(certificate)}${chain}`, key, minVersion: 'TLSv1.2' }
    this.names = names
  }

  get context(): SecureContext {
    this.#context ??= createSecureContext(this.options)
    return this.#context
  }

  /** `name` is whatever a client has sent. */
  hasHost(name: string): boolean {
    const host = name.toLowerCase().replace(/\.$/, '')
    return this.names.includes(host) || this.names.includes(host.replace(/^[^.]+/, '*'))
  }
}

/**
 * For a client that sends no SNI name: the oldest certificate for the connection's local address. Behind NAT, that is
 * not the address that the client used, so the fallback is the oldest certificate with any external address.
 */
export function chooseCertificateByAddress(all: readonly ServedCertificate[], localAddress = ''): ServedCertificate {
  const [first] = all
  if (first === undefined) throw new Error('there is no certificate')
  if (all.length === 1) return first
  const address = normalizeCertificateName(localAddress.replace(/^::ffff:(?=\d+\.)/, ''))
  return (
    all.find(({ names }) => names.includes(address)) ?? all.find(({ names }) => names.some(isNonLoopbackIp)) ?? first
  )
}
