import type { X509Certificate } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { getErrorMessage, isMirrorError } from '../base/errors.ts'
import { fallbackIfFileMissing } from '../base/files/storage-error.ts'
import { parseCertificates } from '../base/net/ca-certificates.ts'
import type { CertificateAuthority } from '../base/tls/certificate-authority.ts'
import { readCaNameConstraints } from '../base/tls/certificate-extensions.ts'
import { readCertificates, readTlsFiles, type TlsFiles } from '../base/tls/certificate-files.ts'
import {
  isNamePermittedByCa,
  listRequiredCertificateNames,
  normalizeCertificateName,
} from '../base/tls/certificate-names.ts'
import { getTrustDirectory } from '../base/tls/server-certificate-source.ts'
import { CA_KEY_FILE, parseStoredCa } from '../base/tls/stored-ca.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding, type DoctorFindingFactory } from './finding.ts'
import { diagnoseCertificateChain } from './go-certificate.ts'
import { readGoRootCertificates } from './go-roots.ts'

const NOT_THE_CA = "is not the certificate of the mirror's CA"

interface GeneratedFiles {
  readonly directory: string
  /** The text of `ca.pem`. */
  readonly pem: string
  /** Undefined if the CA's key file cannot be used. */
  readonly editions: readonly CertificateAuthority[] | undefined
  /** The names that the certificate must have. */
  readonly configured: readonly string[]
}

/** Checks that Terraform and OpenTofu would accept the configured or generated certificate. */
export async function diagnoseConfiguredCertificate(context: DoctorContext): Promise<readonly DoctorFinding[]> {
  const report = createDoctorFindingFactory('certificate')
  const { tls } = context.config.listen
  if (tls === 'off') return [checkPlainHttp(context, report)]
  const { config, otherUser } = context
  if (otherUser !== undefined)
    return [report.inaccessible('certFile' in tls ? tls.keyFile : config.stateDir, otherUser)]
  const findings =
    'certFile' in tls
      ? await checkCertificateFiles(tls, context, report)
      : await checkGeneratedCertificate(context, report)
  return findings.length > 0 ? findings : [report.ok('clients accept its chain, key, names, validity and strength')]
}

function checkPlainHttp({ baseUrl, config }: DoctorContext, report: DoctorFindingFactory): DoctorFinding {
  if (baseUrl !== undefined) return report.ok(`listen.tls is off: the proxy at ${baseUrl.href} must terminate TLS`)
  if (config.clientConfigDir !== undefined) return report.ok('none is needed, because clients connect over loopback')
  return report.warning(
    'listen.tls is off, and clients reject a network mirror over plain http',
    'Put a TLS proxy in front of the mirror and give its address (publicUrl or --base-url), or set listen.tls to auto.',
  )
}

async function checkCertificateFiles(
  files: TlsFiles,
  context: DoctorContext,
  report: DoctorFindingFactory,
): Promise<DoctorFinding[]> {
  const { certFile } = files
  const remedy = 'Correct the file: certFile, keyFile and clientCaFile must be PEM, and the key must have no password.'
  const loadProblems = await readTlsFiles(files).then(
    () => [],
    (error: Error) => [report.problem(error.message, remedy)],
  )
  const chain = await readCertificates(certFile)
  if (chain.length === 0) return loadProblems
  const { certificates: roots } = await readGoRootCertificates(context.env)
  const requirements = {
    names: clientNames(context),
    roots,
    now: context.now(),
    nameRemedy: `Reissue ${certFile} with these names, or point clients to a name that it covers.`,
    trustRemedy: 'Give that CA to every client, as docs/client-configuration.md says.',
  }
  return [...loadProblems, ...(await diagnoseCertificateChain(chain, requirements, report))]
}

/** The host names that clients use, according to the configuration. Loopback names say nothing about other machines. */
function clientNames({ config, baseUrl }: DoctorContext): string[] {
  const { host, behindTlsProxy } = config.listen
  if (behindTlsProxy) return []
  const isOwn = ['0.0.0.0', '::', '127.0.0.1', '::1', 'localhost'].includes(host)
  const urls = [config.publicUrl, baseUrl?.href].filter((url) => url !== undefined).map((url) => new URL(url).hostname)
  return [...new Set([...urls, ...(isOwn || urls.length > 0 ? [] : [host])].map(normalizeCertificateName))]
}

async function checkGeneratedCertificate(
  context: DoctorContext,
  report: DoctorFindingFactory,
): Promise<DoctorFinding[]> {
  const { config, baseUrl } = context
  const directory = join(config.stateDir, 'tls')
  const { tls, host: listenHost, behindTlsProxy } = config.listen
  const extraNames = typeof tls === 'object' && 'names' in tls ? tls.names : []
  const publicUrl = config.publicUrl === undefined || behindTlsProxy ? {} : { publicUrl: config.publicUrl }
  const configured = listRequiredCertificateNames({ listenHost, ...publicUrl, names: extraNames })
  const used = baseUrl === undefined || behindTlsProxy ? [] : [normalizeCertificateName(baseUrl.hostname)]
  const unknown = used.filter((name) => !configured.includes(name))
  const findings = unknown.map((name) =>
    report.problem(
      `clients use ${name}, and the certificate that the mirror creates does not have this name`,
      `Set publicUrl to their address, or listen.tls to { auto: true, names: [${name}] }, and restart the mirror.`,
    ),
  )
  const pem = await readFile(join(directory, 'ca.pem'), 'utf8').catch(() => undefined)
  const { editions, finding: keyFinding } = await checkCaKey(directory, pem, report)
  if (keyFinding !== undefined) findings.push(keyFinding)
  if (pem === undefined)
    return findings.length > 0
      ? findings
      : [report.ok(`it is created at the first start, for ${configured.join(', ')}`)]
  const ofFiles = await checkGeneratedFiles({ directory, pem, editions, configured }, context, report)
  // Each of these remedies needs a start, which fails with a damaged key.
  const firstStep = keyFinding?.verdict === 'warning' ? `Repair ${CA_KEY_FILE} first. ` : ''
  return [...findings, ...ofFiles.map((each) => (each.remedy ? { ...each, remedy: firstStep + each.remedy } : each))]
}

async function checkGeneratedFiles(
  { directory, pem, editions, configured }: GeneratedFiles,
  { config, now }: DoctorContext,
  report: DoctorFindingFactory,
): Promise<DoctorFinding[]> {
  const remedy = 'Restart the mirror: it writes this file again.'
  const chain = await readCertificates(join(directory, 'server.pem'))
  const [server] = chain
  const ca = parseCertificates(pem)[0]
  if (ca === undefined || server === undefined) {
    const file = join(directory, ca === undefined ? 'ca.pem' : 'server.pem')
    return [report.problem(`${file} is missing or not a certificate`, remedy)]
  }
  const isAltered = editions?.every(({ certificate }) => !certificate.raw.equals(ca.raw))
  if (isAltered) return [report.problem(`${join(directory, 'ca.pem')} ${NOT_THE_CA}`, remedy)]
  const copy = await checkCopyForClients(join(getTrustDirectory(config), 'ca.pem'), ca, report)
  const change = await checkCaPermitsNames(ca, configured, report)
  // Names that were added later are in other certificates, which each start issues.
  const permitted = await readCaNameConstraints(chain.find((each) => server.checkIssued(each)) ?? ca)
  const requirements = {
    names: configured.filter((name) => isNamePermittedByCa(name, permitted)),
    roots: [ca],
    now: now(),
    nameRemedy: 'Restart the mirror: it creates a certificate with these names.',
    trustRemedy: 'Restart the mirror: it creates another certificate.',
    timeRemedy:
      'Correct the clock if it is wrong. Then restart the mirror: it creates certificates that are valid now.',
  }
  return [...copy, ...change, ...(await diagnoseCertificateChain(chain, requirements, report))]
}

/** Warns if the next start cannot use the CA's key. Only the mirror's user can read that file. */
async function checkCaKey(
  directory: string,
  copyPem: string | undefined,
  report: DoctorFindingFactory,
): Promise<{ editions?: CertificateAuthority[]; finding?: DoctorFinding }> {
  const file = join(directory, CA_KEY_FILE)
  try {
    const keyPem = await fallbackIfFileMissing(readFile(file, 'utf8'), undefined)
    return { editions: await parseStoredCa(file, { keyPem, copyPem }) }
  } catch (error) {
    if (!isMirrorError(error))
      return { finding: report.skipped(`could not check the CA's key: ${getErrorMessage(error)}`) }
    return { finding: report.warning(error.message, 'Until then, the mirror cannot start, so do not restart it.') }
  }
}

/** The mirror works without this copy, and a start does not replace a file that may belong to another program. */
async function checkCopyForClients(
  file: string,
  ca: X509Certificate,
  report: DoctorFindingFactory,
): Promise<DoctorFinding[]> {
  const pem = await readFile(file, 'utf8').catch(() => undefined)
  if (pem === undefined || parseCertificates(pem).some(({ raw }) => raw.equals(ca.raw))) return []
  return [report.warning(`${file} ${NOT_THE_CA}`, 'Move it away, and restart the mirror: it writes this file again.')]
}

/** If the CA may not sign for a name, the next start reissues the CA certificate. */
async function checkCaPermitsNames(
  ca: X509Certificate,
  configured: readonly string[],
  report: DoctorFindingFactory,
): Promise<DoctorFinding[]> {
  const permitted = await readCaNameConstraints(ca)
  const notPermitted = configured.filter((name) => !isNamePermittedByCa(name, permitted))
  if (notPermitted.length === 0) return []
  return [
    report.warning(
      `the mirror's CA is not allowed to sign for ${notPermitted.join(', ')}: the next start reissues its certificate, and the other names keep working`,
      'After that start, give the new ca.pem to the clients that use these names.',
    ),
  ]
}
