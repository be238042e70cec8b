import { lookup } from 'node:dns/promises'
import { networkInterfaces } from 'node:os'
import { awaitUnlessAborted } from '../base/concurrency/await-unless-aborted.ts'
import { readCertificates } from '../base/tls/certificate-files.ts'
import { isWildcardBindAddress } from '../base/tls/certificate-names.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'
import { diagnoseCertificateValidity } from './go-certificate.ts'
import { diagnosePortAvailable } from './public-listener.ts'

const CHECK = 'real names'

/** Checks that each of `transparent.hosts` resolves to the mirror on this machine. It connects to none of them. */
export async function diagnoseTransparentHosts(context: DoctorContext, signal: AbortSignal): Promise<DoctorFinding[]> {
  const report = createDoctorFindingFactory(CHECK)
  const { config, isRunning, otherUser, isOffline } = context
  if (config.transparent === undefined) return []
  const { hosts, listen } = config.transparent
  const isStopped = !isRunning && otherUser === undefined
  const port = isStopped ? [await diagnosePortAvailable({ check: CHECK, key: 'transparent.listen', ...listen })] : []
  if (isOffline) return [...port, report.skipped('the names are not resolved (--offline)')]
  const resolve = (name: string): Promise<string[]> =>
    awaitUnlessAborted(lookup(name, { all: true }), signal).then(
      (found) => found.map(({ address }) => address),
      () => [],
    )
  const own = isWildcardBindAddress(listen.host) ? listOwnAddresses(listen.host) : await resolve(listen.host)
  const remedy =
    'Point it at the mirror in hostAliases, /etc/hosts or DNS, for IPv4 and IPv6. Ignore this if it leads there through a load balancer, or only on the runners.'
  const check = async (host: string): Promise<DoctorFinding> => {
    const addresses = await resolve(host)
    const others = addresses.filter((address) => !own.includes(address))
    if (addresses.length === 0) return report.warning(`${host} does not resolve on this machine`, remedy)
    if (others.length === 0) return report.ok(`${host} resolves to this mirror`)
    return report.warning(`${host} resolves to ${others.join(', ')}, where this mirror does not listen`, remedy)
  }
  return [...port, ...(await Promise.all(hosts.map(check)))]
}

/** Checks the dates in the operator's certificate file. It only warns, because scripts rely on doctor's exit code. */
export async function diagnoseTransparentCertificate({ config, now }: DoctorContext): Promise<DoctorFinding[]> {
  const tls = config.transparent?.listen.tls
  if (typeof tls !== 'object') return []
  const report = createDoctorFindingFactory(CHECK)
  const chain = await readCertificates(tls.certFile)
  const findings = chain.flatMap((certificate) => diagnoseCertificateValidity(certificate, { now: now() }, report))
  return findings.map((finding) => ({ ...finding, verdict: 'warning', text: `${tls.certFile}: ${finding.text}` }))
}

/** The addresses that `0.0.0.0` or `::` stands for. */
function listOwnAddresses(wildcard: string): string[] {
  return Object.values(networkInterfaces())
    .flatMap((addresses = []) => addresses)
    .flatMap(({ address, family }) => (family === 'IPv4' || wildcard.includes(':') ? address : []))
}
