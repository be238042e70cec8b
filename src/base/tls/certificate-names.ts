import { isIP } from 'node:net'
import ipaddr from 'ipaddr.js'

/** Where the names of the automatic certificate come from. */
export interface CertificateNameSources {
  /** The address or name that the server listens on. A wildcard address is ignored. */
  readonly listenHost: string
  readonly publicUrl?: string
  /** More DNS names, `*.domain` and IP addresses. */
  readonly names: readonly string[]
}

/** What a certificate authority may sign for (RFC 5280, 4.2.1.10). */
export interface CaNameConstraints {
  /** Each permits itself and everything below it. */
  readonly domains: readonly string[]
  /** CIDR. */
  readonly networks: readonly string[]
}

const LOOPBACK_NAMES = ['localhost', '127.0.0.1', '::1']

/** The names that the certificate must have: the loopback names and all configured ones. */
export function listRequiredCertificateNames({
  listenHost,
  publicUrl,
  names,
}: CertificateNameSources): readonly string[] {
  const publicHost = publicUrl === undefined ? undefined : URL.parse(publicUrl)?.hostname
  const given = [listenHost, publicHost, ...names].filter((name) => name !== undefined && !isWildcardBindAddress(name))
  return [...new Set([...LOOPBACK_NAMES, ...given].map((name) => normalizeCertificateName(name ?? '')))]
}

/** The machine's name as a certificate may carry it; undefined if it is no DNS name. */
export function parseHostnameForCertificate(text: string): string | undefined {
  const name = text.toLowerCase()
  const labels = name.split('.')
  const isValid = labels.every((label) => /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/.test(label))
  // A last label of digits makes it an IP address to some clients.
  return isValid && name.length <= 253 && !/^\d+$/.test(labels.at(-1) ?? '') ? name : undefined
}

/** The subtrees that permit these names and the `inherited` ones, and as little else as the format allows. */
export function buildCaNameConstraints(names: readonly string[], inherited?: CaNameConstraints): CaNameConstraints {
  const added = inherited === undefined ? names : names.filter((name) => !isNamePermittedByCa(name, inherited))
  const domains = added.filter((name) => isIP(name) === 0).map((name) => name.replace(/^\*\./, ''))
  const networks = added.filter((name) => isIP(name) !== 0).map((name) => `${name}/${isIP(name) === 4 ? 32 : 128}`)
  return {
    domains: [...new Set([...(inherited?.domains ?? []), ...domains])],
    networks: [...(inherited?.networks ?? []), ...networks],
  }
}

/** A CA without name constraints may sign for every name. */
export function isNamePermittedByCa(name: string, permitted: CaNameConstraints | undefined): boolean {
  if (permitted === undefined) return true
  if (isIP(name) === 0) return permitted.domains.some((domain) => name === domain || name.endsWith(`.${domain}`))
  const address = ipaddr.parse(name)
  return permitted.networks.some((network) => {
    const [base, bits] = ipaddr.parseCIDR(network)
    return base.kind() === address.kind() && address.match(base, bits)
  })
}

/** Names become lowercase. IP addresses get the form of RFC 5952, without a zone. */
export function normalizeCertificateName(text: string): string {
  const bare = text.replace(/^\[(.*)\]$/, '$1').replace(/%.*$/, '')
  return isIP(bare) === 0 ? bare.toLowerCase().replace(/\.$/, '') : ipaddr.parse(bare).toString()
}

/** True for an IP address that other machines can use. */
export function isNonLoopbackIp(name: string): boolean {
  return isIP(name) !== 0 && !LOOPBACK_NAMES.includes(name)
}

/** True for an address that means all addresses of a machine, such as `0.0.0.0`. */
export function isWildcardBindAddress(name: string): boolean {
  const canonical = normalizeCertificateName(name)
  return canonical === '' || canonical === '0.0.0.0' || canonical === '::'
}
