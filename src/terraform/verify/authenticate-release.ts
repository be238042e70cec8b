import { isMirrorError, MirrorError } from '../../base/errors.ts'
import { redactUrl } from '../../base/redaction.ts'
import type { PackageAuthentication } from '../protocol/authentication.ts'
import { type PackageHash, type Sha256, toZhHash } from '../protocol/package-hash.ts'
import { formatPlatform, type Platform } from '../protocol/platform.ts'
import type {
  OriginPlatformMetadata,
  OriginPlatformMetadataResult,
  UnverifiedRelease,
} from '../protocol/unverified-release.ts'
import {
  type AcceptedChecksums,
  ChecksumsVerifier,
  findAbsentStatus,
  type ProviderVerificationRules,
} from './checksums-verifier.ts'

export type { ProviderVerificationRules } from './checksums-verifier.ts'

/** A package whose digest is established. Its bytes must still be compared with it. */
export interface AuthenticatedPackage {
  readonly published: OriginPlatformMetadata
  readonly digest: Sha256
  readonly authentication: PackageAuthentication
  /** Other hashes that the origin declares. Empty if they contradict the digest. */
  readonly statedHashes: readonly PackageHash[]
}

/** A platform that the origin publishes and that must not be served, and why. */
export interface RejectedPlatform {
  readonly platform: Platform
  readonly error: MirrorError
}

/** A platform that the origin says it does not publish. */
export interface PlatformMissingAtOrigin {
  readonly platform: Platform
  readonly upstreamUrl: string
  readonly detail?: string
  readonly withheldNote?: string
}

/** A package known only from SHA256SUMS, without download metadata. */
export interface PackageFromChecksums {
  readonly filename: string
  readonly digest: Sha256
  readonly authentication: PackageAuthentication
}

/** A platform that the origin gave no usable response for. */
export interface PlatformWithoutOriginMetadata {
  readonly platform: Platform
  readonly error: MirrorError
  /** Its package, if exactly one line of the accepted SHA256SUMS ends in `_OS_ARCH.zip`. */
  readonly inferred?: PackageFromChecksums
  /** This platform was not requested yet. */
  readonly isDeferred?: true
  /** The other platforms are served without it. */
  readonly isLeftOut?: true
}

/** One line for the log. */
export interface VerificationNote {
  readonly level: 'info' | 'warn'
  readonly text: string
}

/** A release after verification. Each requested platform is in exactly one of the first four lists. */
export interface AuthenticatedRelease {
  readonly packages: readonly AuthenticatedPackage[]
  readonly rejected: readonly RejectedPlatform[]
  readonly absent: readonly PlatformMissingAtOrigin[]
  readonly unfetched: readonly PlatformWithoutOriginMetadata[]
  /** Every line of every accepted SHA256SUMS. */
  readonly filenames: ReadonlyMap<string, Sha256>
  /** The bytes of every accepted SHA256SUMS and signature, by digest. */
  readonly verificationFiles: ReadonlyMap<Sha256, Uint8Array>
  /** At least one package is under the rule `signed-checksums`. */
  readonly signed: boolean
  /** The origin says that it does not have a signature file that its metadata names. */
  readonly isSignatureAbsent?: boolean
  /** A rejection suggests that the release was republished during the fetch, so one retry is worthwhile. */
  readonly mayBeMixed: boolean
  readonly notes: readonly VerificationNote[]
}

/** A published platform with its accepted checksums, or the error. */
interface PlatformResult {
  readonly published: OriginPlatformMetadata
  readonly checksums: AcceptedChecksums | MirrorError
  /** The checksums were rejected because other accepted checksums contradict them. */
  readonly contradicted?: true
}

const PLAIN_NAME = /^[^/\\\p{Cc}]{1,255}$/u

/**
 * Decides which packages of a release are trusted. Each platform is verified with the keys in its own download
 * metadata. If any checksums of the release are signed, its unsigned packages are rejected. Two accepted SHA256SUMS
 * that contradict each other are both rejected. Does no I/O, and returns the origin's errors instead of throwing.
 */
export async function authenticateRelease(
  release: UnverifiedRelease,
  rules: ProviderVerificationRules,
  now: Date,
): Promise<AuthenticatedRelease> {
  const verified = await verifyAllChecksums(release, rules, now)
  const results = rejectContradictions(rejectUnsignedIfAnySigned(verified))
  const accepted = acceptedChecksums(results)
  const { packages, rejected } = authenticatePlatforms(results)
  return {
    packages,
    rejected,
    absent: release.platforms.filter((platform) => platform.kind === 'absent').map(({ kind: _, ...absent }) => absent),
    unfetched: listUnfetchedPlatforms(release.platforms, accepted),
    filenames: new Map(accepted.filter(hasSums).flatMap(({ entries }) => [...entries])),
    verificationFiles: new Map(accepted.flatMap(({ verificationFiles }) => [...verificationFiles])),
    signed: packages.some(({ authentication }) => authentication.rule === 'signed-checksums'),
    isSignatureAbsent: release.checksums.some(
      ({ signature }) => isMirrorError(signature) && findAbsentStatus(signature),
    ),
    mayBeMixed: suggestsRepublishing(results, rejected),
    notes: [...accepted.flatMap(signerNotes), ...packages.flatMap(droppedHashNotes)],
  }
}

/** Sequential, because most platforms share their checksums and signature, which are verified once. */
async function verifyAllChecksums(
  release: UnverifiedRelease,
  rules: ProviderVerificationRules,
  now: Date,
): Promise<PlatformResult[]> {
  const verifier = new ChecksumsVerifier(release.checksums, rules, now)
  const results: PlatformResult[] = []
  for (const published of release.platforms) {
    if (published.kind !== 'published') continue
    try {
      results.push({ published, checksums: await verifier.accept(published) })
    } catch (error) {
      if (!isMirrorError(error)) throw error
      results.push({ published, checksums: error })
    }
  }
  return results
}

/** Otherwise, one response without keys, from a broken or malicious node, would defeat the other signatures. */
function rejectUnsignedIfAnySigned(results: readonly PlatformResult[]): PlatformResult[] {
  const anySigned = acceptedChecksums(results).some(isSigned)
  return results.map((platformResult) => {
    const { published, checksums } = platformResult
    if (!anySigned || checksums instanceof MirrorError || isSigned(checksums)) return platformResult
    const reason = 'other platforms of this version are signed'
    const problem = `the origin lists no signing key for ${published.filename} (${redactUrl(published.documentUrl)})`
    return {
      published,
      checksums: new MirrorError(
        'SIGNATURE_REQUIRED',
        `${problem}, but ${reason}; ask the publisher to list the keys`,
        {
          reason,
        },
      ),
    }
  })
}

/** Two digests for one file: we cannot know which SHA256SUMS is right, so neither is used. */
function rejectContradictions(results: readonly PlatformResult[]): PlatformResult[] {
  const seen = new Map<string, { digest: Sha256; checksums: AcceptedChecksums }>()
  const contradicted = new Map<AcceptedChecksums, MirrorError>()
  for (const checksums of acceptedChecksums(results)) {
    for (const [filename, digest] of checksums.entries) {
      const known = seen.get(filename)
      if (known === undefined) seen.set(filename, { digest, checksums })
      if (known === undefined || known.digest === digest) continue
      const earlier = contradicted.get(known.checksums) ?? contradicted.get(checksums)
      const error = earlier ?? contradiction(filename, [known, { digest, checksums }])
      contradicted.set(known.checksums, error).set(checksums, error)
    }
  }
  return results.map((platformResult) => {
    const error =
      platformResult.checksums instanceof MirrorError ? undefined : contradicted.get(platformResult.checksums)
    return error === undefined ? platformResult : { ...platformResult, checksums: error, contradicted: true }
  })
}

function contradiction(
  filename: string,
  statements: readonly { digest: Sha256; checksums: AcceptedChecksums }[],
): MirrorError {
  const descriptions = statements.map(
    ({ digest, checksums }) => `${digest} (${checksums.sumsUrl ?? 'its download metadata'})`,
  )
  const reason = `the origin gives ${filename} two digests: ${descriptions.join(' and ')}`
  return new MirrorError('CHECKSUMS_INVALID', `${reason}; it may be changing, try again`, { reason })
}

/** Without duplicates. */
function acceptedChecksums(results: readonly PlatformResult[]): AcceptedChecksums[] {
  return [...new Set(results.map(({ checksums }) => checksums))].filter(isAccepted)
}

function authenticatePlatforms(
  results: readonly PlatformResult[],
): Pick<AuthenticatedRelease, 'packages' | 'rejected'> {
  const packages: AuthenticatedPackage[] = []
  const rejected: RejectedPlatform[] = []
  for (const { published, checksums } of results) {
    const result = isAccepted(checksums) ? authenticatePlatform(published, checksums) : checksums
    if (result instanceof MirrorError) rejected.push({ platform: published.platform, error: result })
    else packages.push(result)
  }
  return { packages, rejected }
}

/** True if files of the release disagree with each other, as they do if some were fetched before a replacement. */
function suggestsRepublishing(results: readonly PlatformResult[], rejected: readonly RejectedPlatform[]): boolean {
  const disagreesWithItsChecksums = ({ error }: RejectedPlatform) =>
    !results.some(({ checksums }) => checksums === error)
  return (
    results.some(({ contradicted }) => contradicted) ||
    rejected.some(({ error }) => error.is('SIGNATURE_INVALID')) ||
    rejected.some(disagreesWithItsChecksums)
  )
}

/** The file's line in SHA256SUMS is authoritative, and the metadata's `shasum` must agree with it. */
function authenticatePlatform(
  published: OriginPlatformMetadata,
  { entries, basis, sumsUrl }: AcceptedChecksums,
): AuthenticatedPackage | MirrorError {
  const { filename, shasum, documentUrl, statedHashes } = published
  const digest = entries.get(filename)
  const upstreamUrl = sumsUrl ?? redactUrl(documentUrl)
  if (digest === undefined) {
    const message = `no checksum entry for ${filename} in ${upstreamUrl}, so it cannot be verified; ask the publisher to add it`
    return new MirrorError('CHECKSUM_MISSING', message, { filename, upstreamUrl })
  }
  if (shasum !== undefined && shasum !== digest) {
    const message = `two digests of ${filename}: ${upstreamUrl} says ${digest}, but the download metadata says ${shasum}; ask the publisher which one is right`
    return new MirrorError('CHECKSUM_MISMATCH', message, { filename, expected: digest, actual: shasum, upstreamUrl })
  }
  return {
    published,
    digest,
    authentication: { ...basis, digest },
    statedHashes: dropContradictingHashes(digest, statedHashes),
  }
}

/** Returns the origin's unsigned hashes, or none of them if they contradict the verified digest. */
export function dropContradictingHashes(digest: Sha256, declared: readonly PackageHash[]): readonly PackageHash[] {
  return declared.some((hash) => hash.startsWith('zh:') && hash !== toZhHash(digest)) ? [] : declared
}

function listUnfetchedPlatforms(
  platforms: readonly OriginPlatformMetadataResult[],
  accepted: readonly AcceptedChecksums[],
): PlatformWithoutOriginMetadata[] {
  const unfetched = platforms.filter((platform) => platform.kind === 'failed')
  return unfetched.map(({ kind: _, ...failed }) => {
    const inferred = inferPackage(failed.platform, accepted)
    return { ...failed, ...(inferred && { inferred }) }
  })
}

/**
 * The package for a platform, if the checksums name exactly one. Its file name comes from SHA256SUMS, so it is checked
 * for path separators and control characters.
 */
function inferPackage(platform: Platform, accepted: readonly AcceptedChecksums[]): PackageFromChecksums | undefined {
  const suffix = `_${formatPlatform(platform)}.zip`
  const found = new Map<string, PackageFromChecksums>()
  for (const { entries, basis } of accepted.filter(hasSums)) {
    for (const [filename, digest] of entries) {
      if (!filename.endsWith(suffix)) continue
      found.set(filename, { filename, digest, authentication: { ...basis, digest } })
    }
  }
  const [only, ...others] = found.values()
  if (only === undefined || others.length > 0) return undefined
  return PLAIN_NAME.test(only.filename) ? only : undefined
}

function signerNotes({ basis, sumsUrl }: AcceptedChecksums): VerificationNote[] {
  if (basis.rule !== 'signed-checksums') return []
  const { keyId, weak, keyExpired, signedAt } = basis.signer
  const notes: VerificationNote[] = []
  if (weak) notes.push({ level: 'info', text: `weak signature (SHA-1 or a short key) by ${keyId} over ${sumsUrl}` })
  if (keyExpired) {
    notes.push({ level: 'warn', text: `accepted the expired key ${keyId}, which signed ${sumsUrl} at ${signedAt}` })
  }
  return notes
}

function droppedHashNotes({ published, digest, statedHashes }: AuthenticatedPackage): VerificationNote[] {
  const count = published.statedHashes.length - statedHashes.length
  if (count === 0) return []
  const text = `dropped ${count} unsigned hashes of ${published.filename}: their zh: is not the verified ${digest}`
  return [{ level: 'warn', text }]
}

function isAccepted(checksums: PlatformResult['checksums']): checksums is AcceptedChecksums {
  return !(checksums instanceof MirrorError)
}

function isSigned({ basis }: AcceptedChecksums): boolean {
  return basis.rule === 'signed-checksums'
}

function hasSums({ sumsUrl }: AcceptedChecksums): boolean {
  return sumsUrl !== undefined
}
