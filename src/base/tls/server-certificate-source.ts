import { hostname } from 'node:os'
import { join } from 'node:path'
import type { SecureContext, SecureContextOptions } from 'node:tls'
import { AtomicWriteDirectory } from '../files/atomic-write-directory.ts'
import type { Log } from '../log.ts'
import { AutomaticCertificate } from './automatic-certificate.ts'
import { CertificateFileWatcher } from './certificate-files.ts'
import { listRequiredCertificateNames, parseHostnameForCertificate } from './certificate-names.ts'

const DAILY_MS = 86_400_000
const POLL_MS = 2000

/** `listen.tls` of the configuration. */
export type TlsSettings =
  | 'auto'
  | 'off'
  | { readonly auto: true; readonly names: readonly string[] }
  | { readonly certFile: string; readonly keyFile: string; readonly clientCaFile?: string }

export interface ServerCertificateSourceOptions {
  readonly tls: TlsSettings
  /** The keys of `auto` are in its directory `tls`. */
  readonly stateDir: string
  /** Its `trust` subdirectory has copies of the CA files for clients. */
  readonly dataDir: string
  readonly listenHost: string
  readonly publicUrl?: string
  /** For `auto`: the certificate has exactly these names, without those of loopback and the machine. */
  readonly onlyNames?: readonly string[]
  readonly log: Log
  /** Default: `os.hostname()`. */
  readonly machineName?: string
  /** Default: the clock. */
  readonly now?: () => Date
  /** How often `auto` checks for renewal; default once a day. */
  readonly checkIntervalMs?: number
  /** How often certificate files are read; default every 2 seconds. */
  readonly pollIntervalMs?: number
}

/** The server's certificate, always the current one. Dispose it after the server is closed. */
export interface ServerCertificateSource extends AsyncDisposable {
  /**
   * For `https.createServer`, and for `setSecureContext` on every change. TLS 1.2 at least. With `contextForName`, it
   * depends on the address at which a connection arrives, and is the same object for the same certificate.
   */
  secureContext(localAddress?: string): SecureContextOptions & { requestCert?: boolean; rejectUnauthorized?: boolean }
  /** If there are several certificates, selects the one for the name that a client sends (SNI). */
  contextForName?(name: string): SecureContext | undefined
  /** Calls back after each change of the certificate. Connections that are open stay open. */
  onChange(listener: () => void): void
  /** The current server certificate as PEM, with its chain if it has one. */
  certificatePem(): string
  /** The current certificate of the private CA as PEM, and nothing else. Only if the mirror has its own CA. */
  caPem?(): string
  /** The same, with the public roots: for clients that read one file instead of the system's roots. */
  readCaBundle?(): Promise<string>
  /** The world-readable file with the CA certificate. */
  readonly caFile?: string
}

/** The directory in which every user of the machine finds `ca.pem` and `ca-bundle.pem`, for clients to trust. */
export function getTrustDirectory({ dataDir }: { readonly dataDir: string }): string {
  return join(dataDir, 'trust')
}

/**
 * Loads or creates the server's certificate. Undefined for `off`. The caller disposes.
 * @throws MirrorError `CONFIGURATION` for files that cannot be used, `STORAGE_FULL`, `STORAGE_FAILED`
 */
export async function openServerCertificateSource(
  options: ServerCertificateSourceOptions,
): Promise<ServerCertificateSource | undefined> {
  const { tls, onlyNames, log } = options
  if (tls === 'off') return undefined
  if (typeof tls === 'object' && 'certFile' in tls) {
    return CertificateFileWatcher.open({ ...tls, log, pollIntervalMs: options.pollIntervalMs ?? POLL_MS })
  }
  const names = tls === 'auto' ? [] : tls.names
  return AutomaticCertificate.open({
    directory: new AtomicWriteDirectory(join(options.stateDir, 'tls'), { mode: 0o700, content: 'the TLS keys are' }),
    trustDirectory: new AtomicWriteDirectory(getTrustDirectory(options), {
      mode: 0o755,
      content: 'what clients must trust is',
    }),
    names: onlyNames ?? listRequiredCertificateNames({ ...options, names }),
    machineName: onlyNames ? undefined : parseHostnameForCertificate(options.machineName ?? hostname()),
    log,
    now: options.now ?? (() => new Date()),
    checkIntervalMs: options.checkIntervalMs ?? DAILY_MS,
  })
}
