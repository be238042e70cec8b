import { getErrorMessage, MirrorError } from '../errors.ts'
import type { AtomicWriteDirectory } from '../files/atomic-write-directory.ts'
import type { Log } from '../log.ts'
import { parseCertificates } from '../net/ca-certificates.ts'
import {
  type CertificateAuthority,
  createCertificateAuthority,
  parseCertificateAuthority,
} from './certificate-authority.ts'
import { isNamePermittedByCa } from './certificate-names.ts'
import { CERTIFICATE_RENEWAL_WINDOW_MS } from './server-certificate.ts'

/** A copy of the current certificate. */
export const CA_CERTIFICATE_FILE = 'ca.pem'
/** The key, then its certificates. The newest comes first. */
export const CA_KEY_FILE = 'ca-key.pem'
/** For a configuration that has another name or address at every start. */
const MAX_EDITIONS = 50

interface StoredCaOptions {
  readonly directory: AtomicWriteDirectory
  readonly trustDirectory: AtomicWriteDirectory
  readonly names: readonly string[]
  readonly machineName: string | undefined
  readonly log: Log
}

/** The editions of one CA: certificates with the same subject and key, but different names or validity. */
export interface CaCertificateHistory {
  /** The oldest first. Clients may trust any of them. */
  readonly all: readonly CertificateAuthority[]
  /** The one to give to clients: the newest that is valid now, for all configured names. */
  readonly current: CertificateAuthority
}

/**
 * Reads or creates the CA, and reissues its certificate if none fits the names and the time. A wrong name or clock
 * destroys nothing, because the key and the earlier certificates are kept.
 * @throws MirrorError `CONFIGURATION` if its files are damaged, `STORAGE_FULL`, `STORAGE_FAILED`
 */
export async function ensurePrivateCa(options: StoredCaOptions, now: Date): Promise<CaCertificateHistory> {
  const { directory, names } = options
  const all = await readEditions(directory)
  const current = all.findLast((each) => findReissueReason(each, names, now) === undefined)
  const editions = current === undefined ? await addEdition(options, all, now) : { all, current }
  await directory.write(CA_CERTIFICATE_FILE, editions.current.certificate.toString(), 0o644)
  return editions
}

/** Why new clients should not get this certificate. */
function findReissueReason({ certificate, permitted }: CertificateAuthority, names: readonly string[], now: Date) {
  const { validFromDate: from, validToDate: to } = certificate
  const clock = `the clock says ${now.toISOString()}`
  if (from > now) return `is not valid before ${from.toISOString()}, and ${clock}`
  if (to.getTime() - now.getTime() < CERTIFICATE_RENEWAL_WINDOW_MS)
    return `is valid only until ${to.toISOString()}, and ${clock}`
  const notPermitted = names.filter((name) => !isNamePermittedByCa(name, permitted))
  return notPermitted.length === 0 ? undefined : `is not allowed to sign for ${notPermitted.join(', ')}`
}

async function addEdition(
  { directory, trustDirectory, names, machineName, log }: StoredCaOptions,
  earlier: readonly CertificateAuthority[],
  now: Date,
): Promise<CaCertificateHistory> {
  const previous = earlier.at(-1)
  const permitted = machineName === undefined ? names : [...new Set([...names, machineName])]
  const { authority, keyPem } = await createCertificateAuthority(permitted, now, previous)
  // The first certificate is the one that most clients have.
  const kept = earlier.length < MAX_EDITIONS ? earlier : earlier.toSpliced(1, 1)
  const keptPem = kept.map(({ certificate }) => certificate).toReversed()
  await directory.write(CA_KEY_FILE, keyPem + keptPem.join(''), 0o600)
  const caFile = trustDirectory.file(CA_CERTIFICATE_FILE)
  if (previous === undefined) {
    log.info({ caFile }, `created a private certificate authority; clients must trust ${caFile}`)
  } else {
    const effect = `clients that have the old one keep working with its names while it is valid; all others must replace it with ${caFile}`
    log.warn(
      { caFile },
      `reissued the CA certificate, because the old one ${findReissueReason(previous, names, now)}; ${effect}`,
    )
  }
  if (kept !== earlier)
    log.warn(`only ${MAX_EDITIONS} CA certificates are kept; clients that have the second oldest need ${caFile}`)
  return { all: [...kept, authority], current: authority }
}

/** Empty if there is no CA yet. */
async function readEditions(directory: AtomicWriteDirectory): Promise<CertificateAuthority[]> {
  const keyPem = await directory.read(CA_KEY_FILE)
  const copyPem = await directory.read(CA_CERTIFICATE_FILE)
  const editions = await parseStoredCa(directory.file(CA_KEY_FILE), { keyPem, copyPem })
  // A copy or a mount may have changed the file mode.
  if (keyPem !== undefined) await directory.write(CA_KEY_FILE, keyPem, 0o600)
  return editions
}

/**
 * The editions in the texts of the key file and of its certificate's copy, oldest first. Empty if both are missing.
 * @throws MirrorError `CONFIGURATION` if they are damaged
 */
export async function parseStoredCa(
  keyFile: string,
  { keyPem, copyPem }: { keyPem: string | undefined; copyPem: string | undefined },
): Promise<CertificateAuthority[]> {
  if (keyPem === undefined && copyPem === undefined) return []
  try {
    if (keyPem === undefined) throw new Error('the file is missing')
    const pem = keyPem.includes('CERTIFICATE') ? keyPem : (copyPem ?? '')
    const newest = await parseCertificateAuthority(keyPem, pem)
    const earlier = parseCertificates(pem).filter((each, index) => index > 0 && each.checkPrivateKey(newest.signingKey))
    return [
      ...(await Promise.all(earlier.toReversed().map((each) => parseCertificateAuthority(keyPem, `${each}`)))),
      newest,
    ]
  } catch (error) {
    const reason = getErrorMessage(error)
    const message = `${keyFile}: the private certificate authority cannot be used (${reason}). Restore ${CA_KEY_FILE} and ${CA_CERTIFICATE_FILE} from a backup, or delete both to create a new CA, which every client must then trust`
    throw new MirrorError('CONFIGURATION', message, { key: 'listen.tls' }, error)
  }
}
