import { createPrivateKey, X509Certificate } from 'node:crypto'
import tls from 'node:tls'
import { MirrorError, tryOrUndefined } from '../errors.ts'
import { getErrnoCodeOrUnknown } from '../files/storage-error.ts'
import { readTextFile } from '../files/text-file.ts'
import type { Log } from '../log.ts'
import { parseCertificates } from '../net/ca-certificates.ts'

/** The operator's own certificate, as PEM files. */
export interface TlsFiles {
  /** The chain, the server's certificate first. */
  readonly certFile: string
  /** Its key, without a password. */
  readonly keyFile: string
  /** If set, clients must present a certificate from one of these CAs. */
  readonly clientCaFile?: string
}

export interface CertificateFileWatcherOptions extends TlsFiles {
  readonly log: Log
  readonly pollIntervalMs: number
}

interface Content {
  readonly cert: string
  readonly key: string
  readonly ca: string | undefined
}

/** What the files contained when they were read. Equal fingerprints mean equal content. */
type Snapshot = { readonly fingerprint: string } & ({ readonly content: Content } | { readonly problem: string })

/**
 * A certificate that is reloaded when its files change. Their content is polled, which works on every file system and
 * with the swapped symbolic links of Kubernetes. While certificate and key do not match, for example because only one
 * has been written yet, the old pair stays in use.
 */
export class CertificateFileWatcher implements AsyncDisposable {
  readonly #options: CertificateFileWatcherOptions
  readonly #listeners: (() => void)[] = []
  #content: Content
  #fingerprint: string
  #rejected: { readonly fingerprint: string; isLogged: boolean } | undefined
  #timer: NodeJS.Timeout | undefined
  #poll: Promise<void> | undefined

  private constructor(options: CertificateFileWatcherOptions, content: Content, fingerprint: string) {
    this.#options = options
    this.#content = content
    this.#fingerprint = fingerprint
  }

  /**
   * Reads the files; the caller disposes.
   * @throws MirrorError `CONFIGURATION` if they cannot be used
   */
  static async open(options: CertificateFileWatcherOptions): Promise<CertificateFileWatcher> {
    const snapshot = await readTlsFiles(options)
    const opened = new CertificateFileWatcher(options, snapshot.content, snapshot.fingerprint)
    opened.#warnOfExpiry()
    opened.#timer = setInterval(() => opened.#pollAgain(), options.pollIntervalMs).unref()
    return opened
  }

  /** For `https.createServer` and `setSecureContext`. */
  secureContext(): tls.SecureContextOptions & { requestCert?: boolean; rejectUnauthorized?: boolean } {
    const { cert, key, ca } = this.#content
    const clients = ca === undefined ? {} : { ca, requestCert: true, rejectUnauthorized: true }
    return { cert, key, minVersion: 'TLSv1.2', ...clients }
  }

  /** The chain that the server shows, its own certificate first. */
  certificatePem(): string {
    return this.#content.cert
  }

  /** Calls back after each change of the certificate. */
  onChange(listener: () => void): void {
    this.#listeners.push(listener)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#timer)
    this.#listeners.length = 0
    await this.#poll
  }

  #pollAgain(): void {
    this.#poll ??= this.#reloadIfChanged().finally(() => {
      this.#poll = undefined
    })
  }

  async #reloadIfChanged(): Promise<void> {
    const snapshot = await readSnapshot(this.#options)
    if ('problem' in snapshot) {
      this.#reject(snapshot.fingerprint, snapshot.problem)
      return
    }
    this.#rejected = undefined
    if (snapshot.fingerprint === this.#fingerprint) return
    this.#content = snapshot.content
    this.#fingerprint = snapshot.fingerprint
    this.#options.log.info(
      { certFile: this.#options.certFile },
      'the TLS certificate has changed and is used from now on',
    )
    this.#warnOfExpiry()
    for (const listener of this.#listeners) listener()
  }

  /** Logs once per content, and only at the second poll: by then, a pair that was being written is complete. */
  #reject(fingerprint: string, problem: string): void {
    if (this.#rejected?.fingerprint !== fingerprint) {
      this.#rejected = { fingerprint, isLogged: false }
      return
    }
    if (this.#rejected.isLogged) return
    this.#rejected.isLogged = true
    this.#options.log.warn(`the TLS certificate has changed, but cannot be used; the old one stays in use: ${problem}`)
  }

  #warnOfExpiry(): void {
    const { validTo } = new X509Certificate(this.#content.cert)
    if (Date.parse(validTo) > Date.now()) return
    this.#options.log.warn(`${this.#options.certFile}: the certificate expired on ${validTo}; clients reject it`)
  }
}

/** @throws MirrorError `CONFIGURATION` if the files cannot be used */
export async function readTlsFiles(
  files: TlsFiles,
  key = 'listen.tls',
): Promise<{ content: Content; fingerprint: string }> {
  const snapshot = await readSnapshot(files)
  if ('content' in snapshot) return snapshot
  throw new MirrorError('CONFIGURATION', `${key}: ${snapshot.problem}`, { key })
}

async function readSnapshot({ certFile, keyFile, clientCaFile }: TlsFiles): Promise<Snapshot> {
  const cert = await readText(certFile)
  const key = await readText(keyFile)
  const ca = clientCaFile === undefined ? { text: undefined } : await readText(clientCaFile)
  const fingerprint = JSON.stringify([cert, key, ca])
  for (const file of [cert, key, ca]) if ('problem' in file) return { fingerprint, problem: file.problem }
  const content = { cert: cert.text ?? '', key: key.text ?? '', ca: ca.text }
  const problem = findPairProblem(content, { certFile, keyFile }) ?? findClientCaProblem(content.ca, clientCaFile ?? '')
  return problem === undefined ? { fingerprint, content } : { fingerprint, problem }
}

type ReadResult = { readonly text: string | undefined } | { readonly text?: never; readonly problem: string }

async function readText(file: string): Promise<ReadResult> {
  try {
    return { text: await readTextFile(file) }
  } catch (error) {
    return { problem: `${file} cannot be read (${getErrnoCodeOrUnknown(error)})` }
  }
}

function findPairProblem({ cert, key }: Content, files: { certFile: string; keyFile: string }): string | undefined {
  const leaf = tryOrUndefined(() => new X509Certificate(cert))
  if (leaf === undefined) return `${files.certFile} is not a certificate in PEM`
  const privateKey = tryOrUndefined(() => createPrivateKey(key))
  if (privateKey === undefined) return `${files.keyFile} is not a private key in PEM, or it has a password`
  if (!leaf.checkPrivateKey(privateKey)) {
    return `${files.keyFile} does not belong to the first certificate of ${files.certFile}`
  }
  const context = tryOrUndefined(() => tls.createSecureContext({ cert, key, minVersion: 'TLSv1.2' }))
  return context === undefined ? `${files.certFile} and ${files.keyFile} cannot be used for TLS` : undefined
}

/** OpenSSL ignores anything in a CA list that is not a certificate, so it would accept an empty list. */
function findClientCaProblem(ca: string | undefined, file: string): string | undefined {
  if (ca === undefined) return undefined
  const blocks = ca.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? []
  const isValid =
    blocks.length > 0 && blocks.every((block) => tryOrUndefined(() => new X509Certificate(block)) !== undefined)
  return isValid ? undefined : `${file} is not a list of certificates in PEM`
}

/** The certificates in a PEM file. None if it cannot be read. */
export async function readCertificates(file: string): Promise<X509Certificate[]> {
  return parseCertificates(await readTextFile(file).catch(() => ''))
}
