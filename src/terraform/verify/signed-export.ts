import type { Key, SignaturePacket } from 'openpgp'
import { getErrorMessage, hasErrorCode, MirrorError } from '../../base/errors.ts'
import { ByteReader } from '../../base/files/byte-reader.ts'
import { startsWithGzipOrZstd } from '../../base/files/decompress.ts'
import { isInlinePgpKey } from '../../base/inline-pgp-key.ts'
import type { VerifiedSigner } from '../protocol/authentication.ts'
import { parseOpenPgpPublicKeyFile, readOpenPgpKeyFile } from './key-files.ts'
import { loadOpenPgp } from './openpgp-config.ts'
import {
  assertKeyMaySign,
  formatOpenPgpKeyId,
  MAX_SIGNATURE_PACKETS,
  type OpenPgpSignatureTimeRules,
  type SignerCandidate,
} from './signature.ts'
import { parseExportSignatures, unverifiedExportError } from './signature-files.ts'
import { findStreamSignatureError } from './stream-signature.ts'

const SETTING = 'trustedExportKeys'
const ONLY_SIGNED = `this mirror accepts only exports that a key in ${SETTING} has signed`

/** Reads a file from its start. It must give the same bytes each time. */
type Read = () => AsyncIterable<Uint8Array>

type ExportSigner = Pick<VerifiedSigner, 'fingerprint' | 'userId' | 'signedAt' | 'keyExpired'>

interface TrustSettings {
  readonly trustedExportKeys?: readonly string[] | undefined
  readonly verification: Pick<OpenPgpSignatureTimeRules, 'expiredKeys'>
}

/** Both throw `REQUEST_INVALID` for a file that is damaged or is not an export. */
interface ExportReaders {
  decompressExport(file: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array>
  unpackExportArchive(file: AsyncIterable<Uint8Array>): AsyncIterable<unknown>
}

/** A signature that names a trusted key, which was allowed to sign. It is not verified yet. */
interface EligibleSignature extends SignerCandidate {
  readonly signer: ExportSigner
}

/**
 * Reads the entries of `trustedExportKeys`. Every entry must be readable.
 * @throws MirrorError `CONFIGURATION`
 */
export async function readTrustedExportKeys(entries: readonly string[]): Promise<Key[]> {
  const keys = new Map<string, Key>()
  for (const [index, entry] of entries.entries()) {
    const source = isInlinePgpKey(entry) ? `entry ${index + 1}` : entry
    const text = isInlinePgpKey(entry) ? entry : await readOpenPgpKeyFile(entry, SETTING)
    for (const key of await parseOpenPgpPublicKeyFile(text, source, SETTING)) {
      const fingerprint = key.getFingerprint().toUpperCase()
      // An older copy would override the revocation in a newer one.
      if ((keys.get(fingerprint) ?? key).armor() !== key.armor()) {
        const message = `${SETTING}: ${source} has a second, different copy of the key ${fingerprint}; keep only the newest`
        throw new MirrorError('CONFIGURATION', message, { key: SETTING })
      }
      keys.set(fingerprint, key)
    }
  }
  return [...keys.values()]
}

/**
 * Runs the checks that do not need the export's bytes, and returns a function for the remaining checks. Undefined if
 * there is nothing to verify. Key files are read each time, so that a revocation needs no reload.
 * @throws MirrorError `EXPORT_UNVERIFIED`, `CONFIGURATION`
 */
export async function prepareExportVerification(
  { trustedExportKeys, verification }: TrustSettings,
  { layout, signature }: { layout: 'export' | 'mirror'; signature?: Uint8Array | undefined },
  { now, ...readers }: ExportReaders & { now: Date },
): Promise<((read: Read, options?: { isComplete: boolean }) => Promise<ExportSigner>) | undefined> {
  if (trustedExportKeys === undefined) {
    if (signature === undefined) return undefined
    throw unverifiedExportError(
      `this mirror cannot verify a signature, because it has no ${SETTING}. Add the signer's public key to that setting, or import without the signature`,
    )
  }
  if (layout === 'mirror')
    throw unverifiedExportError(
      `${ONLY_SIGNED}, and no directories. Import the directory into another mirror, and sign an export of that mirror`,
    )
  if (signature === undefined)
    throw unverifiedExportError(
      `${ONLY_SIGNED}, and no signature came with this one. Put the signature beside the export as FILE.asc or FILE.sig, or pass it with "import --signature" or the API's parameter "signature"`,
    )
  const keys = await readTrustedExportKeys(trustedExportKeys)
  const packets = await parseExportSignatures(signature, 'the parameter "signature"')
  // Clocks in an air gap drift, and a signature from the future gives its signer nothing.
  const rules = { now, expiredKeys: verification.expiredKeys, clockToleranceMs: Number.POSITIVE_INFINITY }
  const eligible = await findEligibleSignatures(packets.slice(0, MAX_SIGNATURE_PACKETS), keys, rules)
  return (read, options) =>
    verify(read, eligible, readers, options?.isComplete).catch((error: unknown) => {
      throw hasErrorCode(error, 'REQUEST_INVALID') ? unverifiedExportError(error.message, error) : error
    })
}

async function findEligibleSignatures(
  packets: readonly SignaturePacket[],
  keys: readonly Key[],
  rules: OpenPgpSignatureTimeRules,
): Promise<EligibleSignature[]> {
  const eligible: EligibleSignature[] = []
  const reasons = new Set<string>()
  for (const packet of packets) {
    const id = formatOpenPgpKeyId(packet.issuerKeyID)
    const candidates = keys.flatMap((key) => key.getKeys(packet.issuerKeyID).map((issuer) => ({ packet, key, issuer })))
    if (candidates.length === 0)
      reasons.add(
        `the key ${id} is not in ${SETTING}. If you trust it, or it is a new subkey, add the output of "gpg --armor --export ${id}"`,
      )
    for (const candidate of candidates) {
      await checkEligibility(candidate, rules).then(
        (signer) => eligible.push({ ...candidate, signer }),
        (error: unknown) =>
          reasons.add(`the signature of the key ${id} is rejected: ${getErrorMessage(error).slice(0, 200)}`),
      )
    }
  }
  if (eligible.length === 0) throw unverifiedExportError([...reasons].join('; '))
  return eligible
}

async function checkEligibility(candidate: SignerCandidate, rules: OpenPgpSignatureTimeRules): Promise<ExportSigner> {
  const { openpgp } = await loadOpenPgp()
  if (candidate.packet.signatureType !== openpgp.enums.signature.binary)
    throw new Error('it is not a binary signature, so it does not cover every byte. Sign with "gpg --no-textmode"')
  const { fingerprint, userId, signedAt, keyExpired, weak } = await assertKeyMaySign(candidate, rules)
  if (weak)
    throw new Error(
      'it uses SHA-1 or a key under 2048 bits. Sign with a stronger key, or with "gpg --digest-algo SHA256"',
    )
  return { fingerprint: fingerprint.toUpperCase(), userId, signedAt, keyExpired }
}

async function verify(
  read: Read,
  eligible: readonly EligibleSignature[],
  { decompressExport, unpackExportArchive }: ExportReaders,
  isComplete = false,
): Promise<ExportSigner> {
  const faults = new Set<string>()
  for (const each of eligible) {
    const mismatch = await findStreamSignatureError(decompressExport(read()), each)
    if (mismatch === undefined) {
      // An export that was cut off before it was signed would otherwise be imported in part.
      if (!isComplete) for await (const _ of unpackExportArchive(read()));
      return each.signer
    }
    faults.add(`signed at ${each.signer.signedAt}: ${getErrorMessage(mismatch).slice(0, 100)}`)
  }
  if (await coversCompressedFile(read, eligible))
    throw unverifiedExportError(
      'the signature covers the compressed file, but must cover the uncompressed tar. Sign the tar before you compress it',
    )
  throw unverifiedExportError(
    `the signature does not match this file (${[...faults].join('; ')}). The file was changed or truncated, or the signature belongs to another export. Transfer both files again`,
  )
}

async function coversCompressedFile(read: Read, eligible: readonly EligibleSignature[]): Promise<boolean> {
  using reader = new ByteReader(read())
  if (!(await startsWithGzipOrZstd(reader))) return false
  for (const each of eligible) if ((await findStreamSignatureError(read(), each)) === undefined) return true
  return false
}
