import type { JsonObject } from '../../../../base/json.ts'
import { redactUrl } from '../../../../base/redaction.ts'
import { parseDownloadMetadata } from '../../../../terraform/protocol/download-metadata.ts'
import type { Sha256 } from '../../../../terraform/protocol/package-hash.ts'
import { parsePlatform } from '../../../../terraform/protocol/platform.ts'
import type {
  OriginPlatformMetadata,
  UnverifiedChecksums,
  UnverifiedRelease,
} from '../../../../terraform/protocol/unverified-release.ts'
import {
  getDigestsOfChecksumFiles,
  type ProviderReleaseRecord,
  type ReleasePackage,
} from '../../../mirror/providers/release-record.ts'
import { invalidExportError, parseExportJson } from '../../../store/export-entry.ts'

/** A release in an export, with every blob that `listVerificationFileDigests` names. */
export interface ExportedRelease {
  readonly release: ProviderReleaseRecord
  readonly verificationFiles: ReadonlyMap<Sha256, Uint8Array>
}

/**
 * Reduces a release to what another mirror needs to verify it. Redacts secrets in URLs. Leaves out unsigned hashes, and
 * outdated checksums that only this mirror's clients may still request.
 */
export function redactReleaseForExport({
  outdatedChecksums: _,
  ...release
}: ProviderReleaseRecord): ProviderReleaseRecord {
  const platforms = Object.entries(release.platforms).map(([name, { packages: _, ...platform }]) => {
    const source = { documentUrl: platform.documentUrl, platform: parsePlatform(name) }
    const { archiveUrl, sumsUrl, signatureUrl } = parseDownloadMetadata(platform.document, source)
    const { protocols, os, arch, filename, shasum } = platform.document
    const links = { download_url: archiveUrl, shasums_url: sumsUrl, shasums_signature_url: signatureUrl }
    const shown = Object.entries(links).flatMap(([key, url]) => (url === undefined ? [] : [[key, redactUrl(url)]]))
    const facts = Object.entries({ protocols, os, arch, filename, shasum }).filter(([, value]) => value !== undefined)
    return [
      name,
      {
        ...platform,
        statedHashes: [],
        archiveUrl: redactUrl(archiveUrl),
        documentUrl: redactUrl(platform.documentUrl),
        document: Object.fromEntries([...facts, ...shown]),
      },
    ]
  })
  return { ...release, platforms: Object.fromEntries(platforms) }
}

/** The blobs that verify a release: SHA256SUMS, signatures and keys. */
export function listVerificationFileDigests({ platforms }: ProviderReleaseRecord): Set<Sha256> {
  const named = Object.values(platforms).flatMap((platform) => {
    const { sums, signature } = getDigestsOfChecksumFiles(platform)
    return [sums, signature, platform.signingKeys]
  })
  return new Set(named.filter((digest) => digest !== undefined))
}

/**
 * Restores the response of the origin that the exporting mirror received, so that it can be verified again. Leaves out
 * platforms that `cached` has already.
 * @throws MirrorError `REQUEST_INVALID`, `UPSTREAM_INVALID`
 */
export function exportedToUnverifiedRelease(
  { release, verificationFiles }: ExportedRelease,
  cached: ProviderReleaseRecord | undefined,
): UnverifiedRelease {
  const checksums = new Map<string, UnverifiedChecksums>()
  const platforms: OriginPlatformMetadata[] = []
  for (const [name, platform] of Object.entries(release.platforms)) {
    if (isKnown(platform, cached?.platforms[name])) continue
    const source = { documentUrl: platform.documentUrl, platform: parsePlatform(name) }
    // Unsigned hashes count only if they come from the origin itself.
    const { packages: _, ...facts } = platform.document
    const document = { ...facts, signing_keys: readKeys(platform, verificationFiles) } as JsonObject
    const { sumsUrl, signatureUrl, ...published } = parseDownloadMetadata(document, source)
    if (sumsUrl === undefined) {
      const isFromLockFile = 'lockFile' in platform.authentication || platform.exportedFromLockFile
      platforms.push({ ...published, checksums: undefined, ...(isFromLockFile && { exportedFromLockFile: true }) })
      continue
    }
    const { sums, signature } = getDigestsOfChecksumFiles(platform)
    const pair = `${sums} ${signature}`
    if (!checksums.has(pair)) {
      const signed = signature && { signatureUrl, signature: getVerificationFile(verificationFiles, signature) }
      const unsigned = { signatureUrl: undefined, signature: undefined }
      checksums.set(pair, { sumsUrl, sums: getVerificationFile(verificationFiles, sums), ...(signed ?? unsigned) })
    }
    platforms.push({ ...published, derived: platform.derived, checksums: [...checksums.keys()].indexOf(pair) })
  }
  return { platforms, checksums: [...checksums.values()] }
}

/** The cached record of the same file may have more details, so it wins, unless only the exported one is signed. */
function isKnown(exported: ReleasePackage, cached: ReleasePackage | undefined): boolean {
  const isSigned = ({ authentication }: ReleasePackage): boolean => authentication.rule === 'signed-checksums'
  return cached !== undefined && cached.digest === exported.digest && (isSigned(cached) || !isSigned(exported))
}

/** Missing keys are an error, because a release without keys has to meet fewer conditions. */
function readKeys({ signingKeys }: ReleasePackage, files: ExportedRelease['verificationFiles']) {
  if (signingKeys === undefined) return undefined
  const text = Buffer.from(getVerificationFile(files, signingKeys)).toString('utf8')
  return parseExportJson(`the key file ${signingKeys}`, text)
}

function getVerificationFile(files: ExportedRelease['verificationFiles'], digest: Sha256 | undefined): Uint8Array {
  const bytes = digest && files.get(digest)
  if (bytes === undefined)
    throw invalidExportError(`the verification file ${digest ?? '(without digest)'} of a release is missing`)
  return bytes
}
