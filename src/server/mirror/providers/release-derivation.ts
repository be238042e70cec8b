import { parseDownloadDocument } from '../../../terraform/protocol/download-document.ts'
import { formatPlatform } from '../../../terraform/protocol/platform.ts'
import type { PublishedPlatform } from '../../../terraform/protocol/release-claim.ts'
import { type AuthenticatedRelease, hashesFor } from '../../../terraform/verify/authenticate-release.ts'

/**
 * Completes a release of which one document was fetched. The others differ only in the file's name and digest, which are in the
 * verified SHA256SUMS, and in its URL. If the URLs cannot be predicted, the release stays as it is.
 */
export function deriveDocuments(offered: AuthenticatedRelease): AuthenticatedRelease {
  const sample = offered.packages[0]?.published
  if (sample === undefined || !hasPredictableUrl(sample)) return offered
  const packages = [...offered.packages]
  for (const { platform, inferred } of offered.unanswered) {
    const adapt = (text: string): string => text.replaceAll(formatPlatform(sample.platform), formatPlatform(platform))
    if (inferred?.filename !== adapt(sample.filename)) return offered
    const { filename, digest, authentication } = inferred
    const own = { ...platform, filename, shasum: digest, download_url: adapt(sample.archiveUrl) }
    const parsed = parseDownloadDocument({ ...sample.document, ...own }, { documentUrl: sample.documentUrl, platform })
    const published = { ...sample, ...parsed, derived: true } as const
    packages.push({ published, digest, authentication, statedHashes: hashesFor(digest, parsed.statedHashes) })
  }
  return { ...offered, packages, unanswered: [] }
}

/** False if the archive's URL has a part that SHA256SUMS does not share and that may be its own, such as an ID or a signature. */
function hasPredictableUrl({ platform, archiveUrl, document, documentUrl }: PublishedPlatform): boolean {
  const archive = URL.parse(archiveUrl)
  const sums = typeof document.shasums_url === 'string' ? URL.parse(document.shasums_url, documentUrl) : null
  if (!archive?.protocol.startsWith('http') || archive.search !== sums?.search) return false
  const name = formatPlatform(platform)
  const shared = sums.pathname.split('/')
  const isPredictable = (part: string): boolean =>
    part.includes(name) || shared.includes(part) || (/^[a-z]+$/.test(part) && part !== platform.os)
  return archive.pathname.includes(name) && archive.pathname.split('/').every(isPredictable)
}
