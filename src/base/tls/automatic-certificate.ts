import tls from 'node:tls'
import { MirrorError } from '../errors.ts'
import type { AtomicWriteDirectory } from '../files/atomic-write-directory.ts'
import type { Log } from '../log.ts'
import { listSystemCas, parseCertificates } from '../net/ca-certificates.ts'
import { DAY_MS } from '../time-units.ts'
import { type CertificateAuthority, isMirrorCa } from './certificate-authority.ts'
import {
  type CertificateNameGroup,
  chooseCertificateByAddress,
  groupNamesByCaCertificate,
  listCaExpiryAndIpWarnings,
  ServedCertificate,
} from './certificate-choice.ts'
import { isNamePermittedByCa } from './certificate-names.ts'
import { type CertificateKeyPair, findCertificateRenewalReason, issueServerCertificate } from './server-certificate.ts'
import { CA_CERTIFICATE_FILE, ensurePrivateCa } from './stored-ca.ts'

export interface AutomaticCertificateOptions {
  /** Where keys and certificates are kept; only the mirror can open it. */
  readonly directory: AtomicWriteDirectory
  /** A world-readable directory with copies of the CA files for clients. */
  readonly trustDirectory: AtomicWriteDirectory
  /** The names that must be in the certificate. */
  readonly names: readonly string[]
  /** The machine's name. It is omitted if the CA may not sign for it. */
  readonly machineName: string | undefined
  readonly log: Log
  readonly now: () => Date
  /** How often certificates are checked for renewal. */
  readonly checkIntervalMs: number
}

/** The system's root CAs may have changed since the last run. Reading them takes 40 ms, so it follows startup. */
const FIRST_CHECK_MS = 5000
/** How soon a corrected clock is noticed. */
const CLOCK_POLL_MS = 10_000
/** Before this program existed. A machine without a battery for its clock boots in 1970 or 2000. */
const EARLIEST_TIME = new Date('2025-01-01')

const CA_BUNDLE_FILE = 'ca-bundle.pem'
const SERVER_CERTIFICATE_FILE = 'server.pem'
const SERVER_KEY_FILE = 'server-key.pem'
const PRIVATE_FILES = /^(?:ca|ca-key|ca-bundle|server|server-key)\.pem$/
/** The CA for real names also has a copy under its hashed name. */
const TRUST_FILES = /^(?:ca\.pem|ca-bundle\.pem|[0-9a-f]{8}\.0)$/

/**
 * Server certificates from a private CA. The certificates and the CA are stored in a directory, and renewed before they
 * expire. There is one server certificate, unless names were added later.
 */
export class AutomaticCertificate implements AsyncDisposable {
  readonly #options: AutomaticCertificateOptions
  readonly #listeners: (() => void)[] = []
  #served: readonly ServedCertificate[] = []
  #checkedAt = 0
  #caPem = ''
  #hasCopies = false
  #hasLoggedMachineName = false
  #timer: NodeJS.Timeout | undefined
  #firstCheck: NodeJS.Timeout | undefined
  #check: Promise<void> | undefined

  private constructor(options: AutomaticCertificateOptions) {
    this.#options = options
  }

  /**
   * Creates or renews the CA and certificates as needed. The caller disposes of the result.
   * @throws MirrorError `CONFIGURATION` if the CA's files are damaged, `STORAGE_FULL`, `STORAGE_FAILED`
   */
  static async open(options: AutomaticCertificateOptions): Promise<AutomaticCertificate> {
    const opened = new AutomaticCertificate(options)
    await options.directory.prepare(PRIVATE_FILES)
    const ca = await opened.#renew()
    const bundle = await options.directory.read(CA_BUNDLE_FILE)
    if (bundle?.includes(ca.certificate.toString()) === true) await opened.#copyForClients()
    else await opened.#writeBundle(ca)
    opened.#timer = setInterval(() => opened.#checkIfDue(), Math.min(options.checkIntervalMs, CLOCK_POLL_MS)).unref()
    opened.#firstCheck = setTimeout(() => opened.#checkAgain(), FIRST_CHECK_MS).unref()
    return opened
  }

  /** For `https.createServer` and `setSecureContext`. */
  secureContext(localAddress?: string): ServedCertificate['options'] {
    return chooseCertificateByAddress(this.#served, localAddress).options
  }

  contextForName(name: string): tls.SecureContext | undefined {
    return this.#served.length > 1 ? this.#served.find((each) => each.hasHost(name))?.context : undefined
  }

  /** The certificate that the server shows for its oldest names. */
  certificatePem(): string {
    return this.#served[0]?.options.cert ?? ''
  }

  /** The CA certificate, for clients to trust. */
  caPem(): string {
    return this.#caPem
  }

  /**
   * The CA certificate together with the public roots.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async readCaBundle(): Promise<string> {
    return (await this.#options.directory.read(CA_BUNDLE_FILE)) ?? createBundle(this.#caPem)
  }

  get caFile(): string {
    const { directory, trustDirectory } = this.#options
    return (this.#hasCopies ? trustDirectory : directory).file(CA_CERTIFICATE_FILE)
  }

  /** Calls back after each renewal. */
  onChange(listener: () => void): void {
    this.#listeners.push(listener)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#timer)
    clearTimeout(this.#firstCheck)
    this.#listeners.length = 0
    await this.#check
  }

  /** By the wall clock, so that a jump in either direction counts. */
  #checkIfDue(): void {
    const { now, checkIntervalMs } = this.#options
    if (Math.abs(now().getTime() - this.#checkedAt) >= checkIntervalMs) this.#checkAgain()
  }

  #checkAgain(): void {
    this.#check ??= this.#renew()
      .then((ca) => this.#writeBundle(ca))
      .catch((error: unknown) => {
        this.#options.log.error({ err: error }, 'could not check the TLS certificate; the old one stays in use')
      })
      .finally(() => {
        this.#check = undefined
      })
  }

  async #renew(): Promise<CertificateAuthority> {
    const clock = this.#options.now()
    this.#checkedAt = clock.getTime()
    const now = await this.#getPlausibleTime(clock)
    const { all, current } = await ensurePrivateCa(this.#options, now)
    const groups = groupNamesByCaCertificate(all, this.#listNames(current))
    const served: ServedCertificate[] = []
    for (const group of groups) served.push(await this.#ensureCertificate(current, group, served.length, now))
    for (const warning of listCaExpiryAndIpWarnings(all, groups, now)) this.#options.log.warn(warning)
    this.#caPem = current.certificate.toString()
    if (served.map(({ options }) => options.cert).join() !== this.#served.map(({ options }) => options.cert).join()) {
      this.#served = served
      for (const listener of this.#listeners) listener()
    }
    return current
  }

  async #writeBundle(ca: CertificateAuthority): Promise<void> {
    await this.#options.directory.write(CA_BUNDLE_FILE, createBundle(ca.certificate.toString()), 0o644)
    await this.#copyForClients()
  }

  /** The mirror serves without these copies too, for example while the disk is full. */
  async #copyForClients(): Promise<void> {
    const { directory, trustDirectory, log } = this.#options
    try {
      await trustDirectory.prepare(TRUST_FILES)
      for (const name of [CA_CERTIFICATE_FILE, CA_BUNDLE_FILE])
        await writeTrustFile(trustDirectory, name, (await directory.read(name)) ?? '')
      this.#hasCopies = true
    } catch (error) {
      log.warn({ err: error }, `could not copy the CA files for clients; other users cannot read ${directory.path}`)
    }
  }

  /** The first certificate is stored, so that most starts need not load the library that issues certificates. */
  async #ensureCertificate(
    ca: CertificateAuthority,
    group: CertificateNameGroup,
    index: number,
    now: Date,
  ): Promise<ServedCertificate> {
    const { directory, log } = this.#options
    const { names, chain, needsNewestCa } = group
    const existing =
      index === 0
        ? { certificate: await directory.read(SERVER_CERTIFICATE_FILE), key: await directory.read(SERVER_KEY_FILE) }
        : { certificate: this.#served[index]?.options.cert, key: this.#served[index]?.options.key }
    const reason = await findCertificateRenewalReason(existing, { ca, names, now })
    const pair =
      reason === undefined
        ? (existing as CertificateKeyPair)
        : await issueServerCertificate(ca, names, now, { includesCaSerial: needsNewestCa })
    const served = new ServedCertificate(pair, chain, names)
    if (index === 0) {
      await directory.write(SERVER_KEY_FILE, pair.key, 0o600)
      await directory.write(SERVER_CERTIFICATE_FILE, served.options.cert, 0o644)
    }
    if (reason !== undefined) log.info({ names }, `issued a TLS certificate for ${names.join(', ')}, because ${reason}`)
    return served
  }

  /** If the clock is clearly wrong, returns the time of the last renewal, so that stored certificates stay in use. */
  async #getPlausibleTime(clock: Date): Promise<Date> {
    if (clock >= EARLIEST_TIME) return clock
    const { directory, log } = this.#options
    log.warn(`the clock says ${clock.toISOString()}; TLS certificates are not renewed until it is corrected`)
    const stored = await Promise.all([CA_CERTIFICATE_FILE, SERVER_CERTIFICATE_FILE].map((name) => directory.read(name)))
    const starts = stored.flatMap((pem) => parseCertificates(pem ?? '')[0]?.validFromDate.getTime() ?? [])
    return new Date(Math.max(clock.getTime(), ...starts.map((start) => start + DAY_MS)))
  }

  /** Containers get a new machine name at each start, for which the existing CA may not sign. */
  #listNames(ca: CertificateAuthority): readonly string[] {
    const { names, machineName, log } = this.#options
    if (machineName === undefined || names.includes(machineName)) return names
    if (isNamePermittedByCa(machineName, ca.permitted)) return [...names, machineName]
    if (!this.#hasLoggedMachineName) {
      const message = `the TLS certificate leaves out this machine's name ${machineName}, for which the private CA is not allowed to sign; if clients use it, add it to listen.tls.names and restart`
      log.info({ machineName }, message)
    }
    this.#hasLoggedMachineName = true
    return names
  }
}

/** For clients that take one file instead of their own roots (`SSL_CERT_FILE`): the system's roots and ours. */
/** @throws MirrorError `STORAGE_FAILED` if another program has a file of that name; `STORAGE_FULL` */
async function writeTrustFile(directory: AtomicWriteDirectory, name: string, pem: string): Promise<void> {
  const existing = await directory.read(name)
  const isReplaceable = !existing || existing === pem || parseCertificates(existing).some(isMirrorCa)
  if (isReplaceable) return await directory.write(name, pem, 0o644)
  const message = `${directory.file(name)} has no CA of a mirror, so it is not replaced; move it, and restart`
  throw new MirrorError('STORAGE_FAILED', message, { operation: 'write' })
}

function createBundle(caPem: string): string {
  const system = listSystemCas()
  const roots = system.length > 0 ? system : tls.getCACertificates('bundled')
  return [...new Set([...roots, caPem].map((pem) => pem.trim()))].map((pem) => `${pem}\n`).join('')
}
