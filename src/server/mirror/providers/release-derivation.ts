import { parseDownloadMetadata } from '../../../terraform/protocol/download-metadata.ts'
import { formatPlatform } from '../../../terraform/protocol/platform.ts'
import type { OriginPlatformMetadata } from '../../../terraform/protocol/unverified-release.ts'
import { type AuthenticatedRelease, dropContradictingHashes } from '../../../terraform/verify/authenticate-release.ts'

/**
 * Completes a release from one platform's metadata. The other platforms differ only in their URL, and in the file name
 * and digest from the verified SHA256SUMS. If the URLs cannot be predicted, the release is returned unchanged.
 */
export function deriveOtherPlatformMetadata(offered: AuthenticatedRelease): AuthenticatedRelease {
  const sample = offered.packages[0]?.published
  if (sample === undefined || !hasPredictableUrl(sample)) return offered
  const packages = [...offered.packages]
  for (const { platform, inferred } of offered.unfetched) {
    const adapt = (text: string): string => text.replaceAll(formatPlatform(sample.platform), formatPlatform(platform))
    if (inferred?.filename !== adapt(sample.filename)) return offered
    const { filename, digest, authentication } = inferred
    const own = { ...platform, filename, shasum: digest, download_url: adapt(sample.archiveUrl) }
    const parsed = parseDownloadMetadata({ ...sample.document, ...own }, { documentUrl: sample.documentUrl, platform })
    const published = { ...sample, ...parsed, derived: true } as const
    packages.push({
      published,
      digest,
      authentication,
      statedHashes: dropContradictingHashes(digest, parsed.statedHashes),
    })
  }
  return { ...offered, packages, unfetched: [] }
}

/** False if the archive's URL has a possibly unique part that the SHA256SUMS URL lacks, such as an ID or signature. */
function hasPredictableUrl({ platform, archiveUrl, document, documentUrl }: OriginPlatformMetadata): boolean {
  const archive = URL.parse(archiveUrl)
  const sums = typeof document.shasums_url === 'string' ? URL.parse(document.shasums_url, documentUrl) : null
  if (!archive?.protocol.startsWith('http') || archive.search !== sums?.search) return false
  const name = formatPlatform(platform)
  const shared = sums.pathname.split('/')
  const isPredictable = (part: string): boolean =>
    part.includes(name) || shared.includes(part) || (/^[a-z]+$/.test(part) && part !== platform.os)
  return archive.pathname.includes(name) && archive.pathname.split('/').every(isPredictable)
}
