import type { Key, KeyID, SignaturePacket, Subkey } from 'openpgp'
import { getErrorMessage, MirrorError } from '../../base/errors.ts'
import type { VerifiedSigner } from '../protocol/authentication.ts'
import type { PublicSigningKey } from '../protocol/unverified-release.ts'
import { loadOpenPgp } from './openpgp-config.ts'
import { parseOpenPgpSigningKeys } from './signing-keys.ts'

export interface OpenPgpSignatureTimeRules {
  readonly now: Date
  /** `accept` requires that the key was valid when it signed, unless `areKeysFromRegistry` is set. */
  readonly expiredKeys: 'accept' | 'refuse'
  /** Clients ignore the expiration of such keys, so publishers extend a key without uploading it again. */
  readonly areKeysFromRegistry?: boolean
  /** How far the signer's clock may be ahead of ours. Default: a day. */
  readonly clockToleranceMs?: number
  /** Where the signature came from, already redacted, for the error. */
  readonly upstreamUrl?: string | undefined
  /** How the error for an invalid signature ends. Default: ask the publisher. */
  readonly signatureRemedy?: string
}

const MAX_SIGNATURE_BYTES = 256 * 1024
export const MAX_SIGNATURE_PACKETS = 16
const MAX_REASON_LENGTH = 600
const CLOCK_TOLERANCE_MS = 86_400_000
const WEAK_BITS = 2048

/**
 * Verifies a binary detached OpenPGP signature (RFC 9580, section 5.2) over `data` against the origin's keys. Any key
 * may have made any of the signatures. As in the real clients, a revoked key is always rejected. An unreadable key is
 * ignored if another key made the signature.
 * @throws MirrorError `SIGNATURE_INVALID`; `KEY_UNREADABLE` if no readable key has the signature's key id and some
 *   listed key could not be read
 */
export async function verifyOpenPgpSignature(
  data: Uint8Array,
  signature: Uint8Array,
  keys: readonly PublicSigningKey[],
  rules: OpenPgpSignatureTimeRules,
): Promise<VerifiedSigner> {
  const packets = await readSignature(signature, rules)
  const { readable, unreadable } = await parseOpenPgpSigningKeys(keys)
  const reasons = new Set<string>()
  let expired: VerifiedSigner | undefined
  let issuerIsReadable = false
  for (const packet of packets) {
    const ignoresExpiry = await mayIgnoreExpiry(packet, readable, rules)
    for (const key of readable) {
      const [issuer] = key.getKeys(packet.issuerKeyID)
      if (issuer === undefined) continue
      issuerIsReadable = true
      try {
        if (ignoresExpiry) await assertMadeBy(data, packet, issuer)
        else await (await startSignatureVerification(data, packet, key)).verified
        const signer = await assertKeyMaySign({ packet, key, issuer }, rules, ignoresExpiry)
        // A renewed copy of the same key may follow, so keep looking before reporting an expired key.
        if (!signer.keyExpired) return signer
        expired ??= signer
      } catch (error) {
        reasons.add(`${formatOpenPgpKeyId(key.getKeyID())}: ${getErrorMessage(error).slice(0, 200)}`)
      }
    }
  }
  if (expired !== undefined) return expired
  if (!issuerIsReadable)
    reasons.add(`no readable key has id ${packets.map((packet) => formatOpenPgpKeyId(packet.issuerKeyID)).join(', ')}`)
  if (!issuerIsReadable && unreadable.length > 0) throw keyUnreadable([...reasons, ...unreadable], rules)
  throw invalid([...reasons], rules)
}

/** False if any listed copy of the key is revoked, so that an expired copy does not override the revocation. */
async function mayIgnoreExpiry(
  { issuerKeyID }: SignaturePacket,
  keys: readonly Key[],
  rules: OpenPgpSignatureTimeRules,
): Promise<boolean> {
  if (!rules.areKeysFromRegistry || rules.expiredKeys === 'refuse') return false
  const { config } = await loadOpenPgp()
  const copies = keys.filter((key) => key.getKeys(issuerKeyID).length > 0)
  const results = await Promise.allSettled(copies.map((key) => key.getSigningKey(issuerKeyID, null, undefined, config)))
  return results.every(({ status }) => status === 'fulfilled')
}

async function readSignature(bytes: Uint8Array, rules: OpenPgpSignatureTimeRules): Promise<SignaturePacket[]> {
  const { openpgp, config } = await loadOpenPgp()
  const problem = findFormatProblem(bytes)
  if (problem !== undefined) throw invalid([problem], rules)
  try {
    const { packets } = await openpgp.readSignature({ binarySignature: bytes, config })
    // Packets of an unsupported version come as another class, without an issuer.
    const known = packets.filter((packet) => packet instanceof openpgp.SignaturePacket)
    if (known.length > 0) return known.slice(0, MAX_SIGNATURE_PACKETS)
  } catch (error) {
    throw invalid([`not a readable OpenPGP signature: ${getErrorMessage(error).slice(0, 200)}`], rules, error)
  }
  throw invalid(['the file contains no signature of a supported version'], rules)
}

function findFormatProblem(bytes: Uint8Array): string | undefined {
  const [first = 0] = bytes
  if (bytes.length > MAX_SIGNATURE_BYTES) return `a signature larger than ${MAX_SIGNATURE_BYTES} bytes`
  if (first >= 0x80) return undefined
  const armored = Buffer.from(bytes.subarray(0, 100)).toString('latin1').includes('-----BEGIN PGP')
  return armored ? 'the signature is armored, and clients accept only binary signatures' : 'not an OpenPGP signature'
}

export interface SignerCandidate {
  readonly packet: SignaturePacket
  readonly key: Key
  /** The primary key or the sub-key whose id the packet names. */
  readonly issuer: Key | Subkey
}

/** Throws an Error with the reason unless the key was allowed to sign. Does not verify the signature itself. */
export async function assertKeyMaySign(
  { packet, key, issuer }: SignerCandidate,
  rules: OpenPgpSignatureTimeRules,
  ignoresExpiry = false,
): Promise<VerifiedSigner> {
  const { openpgp, config } = await loadOpenPgp()
  // With no date, binding and flags are checked and every revocation counts, also "retired" and "superseded".
  await key.getSigningKey(packet.issuerKeyID, null, undefined, config)
  const signedAt = packet.created
  if (signedAt === null) throw new Error('the signature has no creation time')
  const expiresAt = await getOpenPgpKeyExpirationTime(key, issuer)
  const now = rules.now.getTime()
  if (signedAt.getTime() > now + (rules.clockToleranceMs ?? CLOCK_TOLERANCE_MS))
    throw new Error(`the signature is from the future (${signedAt.toISOString()}), so check this machine's clock first`)
  if (now >= Number(packet.getExpirationTime())) throw new Error('the signature has expired')
  if (signedAt < issuer.getCreationTime()) throw new Error('the key was created after the signature')
  const hadExpired = signedAt.getTime() >= expiresAt
  if (hadExpired && !ignoresExpiry) throw new Error('the key had expired when it signed')
  const keyExpired = hadExpired || now >= expiresAt
  if (keyExpired && rules.expiredKeys === 'refuse') {
    throw new Error(`the key expired on ${new Date(expiresAt).toISOString()}, and expired keys are rejected here`)
  }
  return {
    keyId: formatOpenPgpKeyId(key.getKeyID()),
    fingerprint: key.getFingerprint(),
    userId: key.getUserIDs()[0] ?? '',
    signedAt: signedAt.toISOString(),
    keyExpired,
    weak: packet.hashAlgorithm === openpgp.enums.hash.sha1 || isWeak(key) || isWeak(issuer),
  }
}

/** Checks only the signature itself. The library's `verify` also rejects a key that had expired when it signed. */
async function assertMadeBy(binary: Uint8Array, packet: SignaturePacket, issuer: Key | Subkey): Promise<void> {
  const { openpgp, config } = await loadOpenPgp()
  const type = packet.signatureType
  if (type !== openpgp.enums.signature.binary && type !== openpgp.enums.signature.text)
    throw new Error('not a signature over a document')
  const [literal] = (await openpgp.createMessage({ binary })).packets
  // @ts-expect-error The declaration leaves out the null that means "no date".
  await packet.verify(issuer.keyPacket, type, literal, null, true, config)
}

/**
 * `verified` rejects unless the key made this signature. For a stream, it settles only if `data` is read to its end.
 * Takes one packet and one key, because the library tries only the first key with a matching id, which may be an old
 * copy. Passes no date, because a renewed key would then fail for everything that it signed before its renewal.
 */
export async function startSignatureVerification(
  binary: Uint8Array | ReadableStream<Uint8Array>,
  packet: SignaturePacket,
  key: Key,
) {
  const { openpgp, config } = await loadOpenPgp()
  const packets = new openpgp.PacketList<SignaturePacket>()
  packets.push(packet)
  const { signatures, data } = await openpgp.verify({
    message: await openpgp.createMessage({ binary }),
    signature: new openpgp.Signature(packets),
    verificationKeys: [key],
    format: 'binary',
    date: null,
    config,
  })
  const [result] = signatures
  if (result === undefined) throw new Error('not a signature over a document')
  return { verified: result.verified, data: data as unknown }
}

/** The earlier expiration of the primary key and the subkey, in milliseconds since 1970. May be Infinity. */
export async function getOpenPgpKeyExpirationTime(key: Key, issuer: Key | Subkey): Promise<number> {
  const { openpgp, config } = await loadOpenPgp()
  const ends = [await key.getExpirationTime(undefined, config)]
  // @ts-expect-error The declaration leaves out the null that means "no date".
  if (issuer instanceof openpgp.Subkey) ends.push(await issuer.getExpirationTime(null, config))
  if (ends.includes(null)) throw new Error('the key has no valid self-signature')
  return Math.min(...ends.map(Number))
}

function isWeak(key: Key | Subkey): boolean {
  const { algorithm, bits } = key.getAlgorithmInfo()
  return bits !== undefined && bits < WEAK_BITS && (algorithm.startsWith('rsa') || algorithm === 'dsa')
}

export function formatOpenPgpKeyId(keyId: KeyID): string {
  return keyId.toHex().toUpperCase()
}

function invalid(reasons: readonly string[], rules: OpenPgpSignatureTimeRules, cause?: unknown): MirrorError {
  const { upstreamUrl, signatureRemedy = 'ask the publisher' } = rules
  const reason = reasons.join('; ').slice(0, MAX_REASON_LENGTH)
  const message = `the signature of SHA256SUMS${from(upstreamUrl)} is not valid: ${reason}; ${signatureRemedy}`
  return new MirrorError('SIGNATURE_INVALID', message, { reason, ...(upstreamUrl && { upstreamUrl }) }, cause)
}

function keyUnreadable(reasons: readonly string[], { upstreamUrl }: OpenPgpSignatureTimeRules): MirrorError {
  const reason = reasons.join('; ').slice(0, MAX_REASON_LENGTH)
  const message = `the signature of SHA256SUMS${from(upstreamUrl)} cannot be checked, because a listed key is unreadable: ${reason}; ask the publisher for another key`
  return new MirrorError('KEY_UNREADABLE', message, { reason })
}

function from(upstreamUrl: string | undefined): string {
  return upstreamUrl === undefined ? '' : ` from ${upstreamUrl}`
}
