import tls from 'node:tls'
import { MirrorError, messageOf } from '../errors.ts'
import type { AtomicFolder } from '../files/atomic-folder.ts'
import type { Log } from '../log.ts'
import {
  type CertificateAuthority,
  createCertificateAuthority,
  parseCertificateAuthority,
} from './certificate-authority.ts'
import { isPermitted } from './certificate-names.ts'
import { findRenewalReason, issueServerCertificate, type KeyPair, RENEWAL_MS } from './server-certificate.ts'

export interface AutomaticCertificateOptions {
  /** Where keys and certificates are kept; only the mirror can open it. */
  readonly directory: AtomicFolder
  /** Where every user of the machine finds copies of what clients must trust. */
  readonly trustDirectory: AtomicFolder
  /** The names that must be in the certificate. */
  readonly names: readonly string[]
  /** The machine's name. It is left out if the authority may not sign for it. */
  readonly machineName: string | undefined
  readonly log: Log
  readonly now: () => Date
  /** How often certificates are checked for renewal. */
  readonly checkIntervalMs: number
}

/** The system's roots may have changed since the last run. Reading them takes 40 ms, so it waits until the server has started. */
const FIRST_CHECK_MS = 5000

const AUTHORITY = 'ca.pem'
const AUTHORITY_KEY = 'ca-key.pem'
const BUNDLE = 'ca-bundle.pem'
const SERVER = 'server.pem'
const SERVER_KEY = 'server-key.pem'

/**
 * A server certificate, issued by a private certificate authority. Both are kept in a directory and renewed in time. Clients
 * trust the authority, so it is replaced only if it is about to expire or may not sign for a configured name.
 */
export class AutomaticCertificate implements AsyncDisposable {
  readonly #options: AutomaticCertificateOptions
  readonly #listeners: (() => void)[] = []
  #current: KeyPair = { certificate: '', key: '' }
  #authorityPem = ''
  #hasCopies = false
  #toldMachineName = false
  #timer: NodeJS.Timeout | undefined
  #firstCheck: NodeJS.Timeout | undefined
  #check: Promise<void> | undefined

  private constructor(options: AutomaticCertificateOptions) {
    this.#options = options
  }

  /**
   * Makes or renews what is needed. The caller disposes.
   * @throws MirrorError `CONFIGURATION` if the authority's files are damaged, `STORAGE_FULL`, `STORAGE_FAILED`
   */
  static async open(options: AutomaticCertificateOptions): Promise<AutomaticCertificate> {
    const opened = new AutomaticCertificate(options)
    await options.directory.prepare()
    const authority = await opened.#renew()
    const bundle = await options.directory.read(BUNDLE)
    if (bundle?.includes(authority.certificate.toString()) === true) await opened.#copyForClients()
    else await opened.#writeBundle(authority)
    opened.#timer = setInterval(() => opened.#checkAgain(), options.checkIntervalMs).unref()
    opened.#firstCheck = setTimeout(() => opened.#checkAgain(), FIRST_CHECK_MS).unref()
    return opened
  }

  /** For `https.createServer` and `setSecureContext`. */
  secureContext(): tls.SecureContextOptions {
    return { cert: this.#current.certificate, key: this.#current.key, minVersion: 'TLSv1.2' }
  }

  /** The certificate that the server shows. */
  certificatePem(): string {
    return this.#current.certificate
  }

  /** The certificate of the authority, for clients to trust. */
  authorityPem(): string {
    return this.#authorityPem
  }

  /** The same, with the public roots. @throws MirrorError `STORAGE_FAILED` */
  async readAuthorityBundle(): Promise<string> {
    return (await this.#options.directory.read(BUNDLE)) ?? createBundle(this.#authorityPem)
  }

  get caFile(): string {
    return this.#fileForClients(AUTHORITY)
  }

  get caBundleFile(): string {
    return this.#fileForClients(BUNDLE)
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

  #checkAgain(): void {
    this.#check ??= this.#renew()
      .then((authority) => this.#writeBundle(authority))
      .catch((error: unknown) => {
        this.#options.log.error({ err: error }, 'could not check the TLS certificate; the old one stays in use')
      })
      .finally(() => {
        this.#check = undefined
      })
  }

  async #renew(): Promise<CertificateAuthority> {
    const now = this.#options.now()
    const authority = await this.#ensureAuthority(now)
    const pair = await this.#ensureServerCertificate(authority, now)
    this.#authorityPem = authority.certificate.toString()
    if (pair.certificate !== this.#current.certificate) {
      this.#current = pair
      for (const listener of this.#listeners) listener()
    }
    return authority
  }

  async #writeBundle(authority: CertificateAuthority): Promise<void> {
    await this.#options.directory.write(BUNDLE, createBundle(authority.certificate.toString()), 0o644)
    await this.#copyForClients()
  }

  /** The mirror serves without these copies too, for example while the disk is full. */
  async #copyForClients(): Promise<void> {
    const { directory, trustDirectory, log } = this.#options
    try {
      await trustDirectory.prepare()
      for (const name of [AUTHORITY, BUNDLE])
        await trustDirectory.write(name, (await directory.read(name)) ?? '', 0o644)
      this.#hasCopies = true
    } catch (error) {
      log.warn({ err: error }, `could not copy the CA files for clients; other users cannot read ${directory.path}`)
    }
  }

  #fileForClients(name: string): string {
    const { directory, trustDirectory } = this.#options
    return (this.#hasCopies ? trustDirectory : directory).file(name)
  }

  async #ensureAuthority(now: Date): Promise<CertificateAuthority> {
    const { directory, trustDirectory, log } = this.#options
    const present = await readAuthority(directory)
    const reason = present && this.#findReplacementReason(present, now)
    if (present !== undefined && reason === undefined) {
      await directory.write(AUTHORITY, present.certificate.toString(), 0o644)
      return present
    }
    if (present !== undefined) await keepOld(directory, present)
    const authority = await this.#createAuthority(now)
    const caFile = trustDirectory.file(AUTHORITY)
    if (reason === undefined) {
      log.info({ caFile }, `created a private certificate authority; clients must trust ${caFile}`)
    } else {
      const message = `created a NEW private certificate authority, because the old one ${reason}; give ${caFile} to every client; until then they refuse to connect`
      log.warn({ caFile }, message)
    }
    return authority
  }

  async #createAuthority(now: Date): Promise<CertificateAuthority> {
    const { directory, names, machineName } = this.#options
    const permitted = machineName === undefined ? names : [...new Set([...names, machineName])]
    const { authority, keyPem } = await createCertificateAuthority(permitted, now)
    await directory.write(AUTHORITY_KEY, keyPem, 0o600)
    await directory.write(AUTHORITY, authority.certificate.toString(), 0o644)
    return authority
  }

  #findReplacementReason(authority: CertificateAuthority, now: Date): string | undefined {
    const { validToDate } = authority.certificate
    if (validToDate.getTime() - now.getTime() < RENEWAL_MS)
      return `expires on ${validToDate.toISOString().slice(0, 10)}`
    const refused = this.#options.names.filter((name) => !isPermitted(name, authority.permitted))
    return refused.length === 0 ? undefined : `is not allowed to sign for ${refused.join(', ')}`
  }

  async #ensureServerCertificate(authority: CertificateAuthority, now: Date): Promise<KeyPair> {
    const { directory, log } = this.#options
    const names = this.#listNames(authority)
    const certificate = await directory.read(SERVER)
    const key = await directory.read(SERVER_KEY)
    const present = { ...(certificate && { certificate }), ...(key && { key }) }
    const reason = await findRenewalReason(present, { authority, names, now })
    if (reason === undefined && certificate !== undefined && key !== undefined) {
      await directory.write(SERVER_KEY, key, 0o600)
      return { certificate, key }
    }
    const issued = await issueServerCertificate(authority, names, now)
    await directory.write(SERVER_KEY, issued.key, 0o600)
    await directory.write(SERVER, issued.certificate, 0o644)
    log.info({ names }, `issued a TLS certificate for ${names.join(', ')}, because ${reason}`)
    return issued
  }

  /** Containers get a new machine name at each start, for which the existing authority may not sign. */
  #listNames(authority: CertificateAuthority): readonly string[] {
    const { names, machineName, log } = this.#options
    if (machineName === undefined || names.includes(machineName)) return names
    if (isPermitted(machineName, authority.permitted)) return [...names, machineName]
    if (!this.#toldMachineName) {
      const message = `the TLS certificate leaves out this machine's name ${machineName}, for which the private CA is not allowed to sign; if clients use it, add it to listen.tls.names`
      log.info({ machineName }, message)
    }
    this.#toldMachineName = true
    return names
  }
}

/** The stored authority; undefined if there is none yet. */
async function readAuthority(directory: AtomicFolder): Promise<CertificateAuthority | undefined> {
  const keyPem = await directory.read(AUTHORITY_KEY)
  const copyPem = await directory.read(AUTHORITY)
  if (keyPem === undefined && copyPem === undefined) return undefined
  try {
    if (keyPem === undefined) throw new Error('the file is missing')
    const authority = await parseCertificateAuthority(keyPem, keyPem.includes('CERTIFICATE') ? keyPem : (copyPem ?? ''))
    // A copy or a mount may have changed the file mode.
    await directory.write(AUTHORITY_KEY, keyPem, 0o600)
    return authority
  } catch (error) {
    if (error instanceof MirrorError) throw error
    const reason = messageOf(error)
    const message = `${directory.file(AUTHORITY_KEY)}: the private certificate authority cannot be used (${reason}). Restore ${AUTHORITY_KEY} and ${AUTHORITY} from a backup, or delete both to create a new CA, which every client must then trust`
    throw new MirrorError('CONFIGURATION', message, { key: 'listen.tls' }, error)
  }
}

async function keepOld(directory: AtomicFolder, authority: CertificateAuthority): Promise<void> {
  await directory.write(`${AUTHORITY_KEY}.old`, (await directory.read(AUTHORITY_KEY)) ?? '', 0o600)
  await directory.write(`${AUTHORITY}.old`, authority.certificate.toString(), 0o644)
}

/** For clients that take one file instead of their own roots (`SSL_CERT_FILE`): the system's roots and ours. */
function createBundle(authorityPem: string): string {
  const system = tls.getCACertificates('system')
  const roots = system.length > 0 ? system : tls.getCACertificates('bundled')
  return [...new Set([...roots, authorityPem].map((pem) => pem.trim()))].map((pem) => `${pem}\n`).join('')
}
