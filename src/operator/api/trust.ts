import { X509Certificate } from 'node:crypto'
import { join } from 'node:path'
import { type ConnectionOptions, checkServerIdentity, type PeerCertificate } from 'node:tls'
import { decodeText, readTextFile } from '../../base/files/text-file.ts'
import { listDefaultRootCas, readCaFile } from '../../base/net/ca-certificates.ts'
import { readInstallSourceMirrorCa } from '../../base/runtime/install-source-mirror.ts'
import { cliUsageError } from '../../command-line/command-error.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import { readMirrorPrivateCa } from '../../config/ca-files.ts'
import type { Config } from '../../config/schema.ts'
import type { AdminServerAddress } from './server-address.ts'

/** The certificates that a command accepts from the admin API. */
export interface AdminTlsTrust {
  /** For `https.request`. */
  readonly options: Pick<ConnectionOptions, 'ca' | 'allowPartialTrustChain' | 'checkServerIdentity'>
  /** For messages: what is trusted. */
  readonly trusted: string
}

/**
 * Trusts the configured mirror's own CA, and `--ca-file`. For a server given by URL without `--ca-file`, it also trusts
 * the public roots, `TERRAMIRROR_CA_FILE`, the CA of the mirror that installed this command, and `loginCa`. The
 * configured mirror may also present exactly its `certFile`, whatever names that has.
 * @throws CommandError if `--ca-file` cannot be read or contains no certificate
 */
export async function loadAdminTlsTrust(
  address: AdminServerAddress,
  { listen: { tls }, stateDir, dataDir }: Pick<Config, 'listen' | 'stateDir' | 'dataDir'>,
  caFile: string | undefined,
  loginCa: readonly string[] = [],
): Promise<AdminTlsTrust> {
  const given =
    caFile === undefined
      ? []
      : await readCaFile(caFile, decodeText).catch((error: Error) =>
          Promise.reject(cliUsageError(`--ca-file: ${error.message}`)),
        )
  if (!address.isSecure) return { trusted: '', options: {} }
  // The variable is meant for the clients' listener, so it only adds to what is trusted.
  const variable =
    caFile === undefined && !address.isConfigured ? process.env.TERRAMIRROR_CA_FILE || undefined : undefined
  const extra =
    variable === undefined
      ? []
      : await readCaFile(variable, decodeText).catch(
          (error: Error) => void printNotice(`ignoring TERRAMIRROR_CA_FILE: ${error.message}`),
        )
  const certFile = address.isConfigured && typeof tls === 'object' && 'certFile' in tls ? tls.certFile : undefined
  const ownFile = certFile ?? join(stateDir, 'tls', 'ca.pem')
  const own = await (certFile ? readTextFile(certFile) : readMirrorPrivateCa({ stateDir, dataDir })).catch(
    () => undefined,
  )
  const isKnown = caFile !== undefined || (address.isConfigured && own !== undefined)
  const installed = isKnown ? undefined : readInstallSourceMirrorCa(URL.parse(address.name)?.hostname ?? '')
  const trusted = [
    ...(own === undefined ? [] : [ownFile]),
    ...(caFile === undefined ? [] : [caFile]),
    ...(extra?.length ? [variable] : []),
    ...(installed === undefined ? [] : ['the CA that was installed with this command']),
    ...(isKnown || loginCa.length === 0 ? [] : ['the CA of the login']),
    ...(isKnown ? [] : ['the public roots']),
  ].join(', ')
  const ca = [
    ...[...given, ...(extra ?? [])].map(String),
    ...[own, installed].filter((pem) => pem !== undefined),
    ...(isKnown ? [] : [...loginCa, ...listDefaultRootCas()]),
  ]
  const isPinned = certFile !== undefined && own !== undefined
  return { trusted, options: { ca, allowPartialTrustChain: true, ...(isPinned ? pinTo(own) : {}) } }
}

/** Accepts the server's own certificate whatever its names. Any other certificate must match the host. */
function pinTo(chain: string): AdminTlsTrust['options'] {
  const { raw } = new X509Certificate(chain)
  return {
    checkServerIdentity: (host: string, peer: PeerCertificate) =>
      peer.raw.equals(raw) ? undefined : checkServerIdentity(host, peer),
  }
}
