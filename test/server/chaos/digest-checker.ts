import type { ExpectedCacheModel } from './cache-model.ts'
import type { OriginVersionModel, PublishedReleaseEdition, ReleaseArchiveSet } from './origin-model.ts'
import { hasValidZipArchives } from './request.ts'
import { Violation } from './response-format.ts'
import type { TimeSpan } from './timeline.ts'

/** Finds the published content that digests belong to, and checks that the mirror may serve it. */
export class ServedDigestChecker {
  readonly #cacheModel: ExpectedCacheModel

  constructor(cacheModel: ExpectedCacheModel) {
    this.#cacheModel = cacheModel
  }

  /**
   * Finds the content that has all these digests. It must have been published and acceptable at the time, and must
   * match the frozen content.
   * @throws Violation if there is none
   */
  find(
    version: OriginVersionModel,
    found: ReadonlyMap<string, { digest: string }>,
    { span, asArchive }: { span: TimeSpan; asArchive: boolean },
  ): ReleaseArchiveSet {
    const editions = version.editions.filter((edition) => this.#mayAccept(version, edition, { span, asArchive }))
    const fitting = editions.find(({ content }) =>
      [...found].every(
        ([platform, { digest }]) =>
          content.archives.get(platform)?.digest === digest &&
          editions.some(
            (each) =>
              each.content === content &&
              each.platforms.includes(platform) &&
              !each.refusedPlatforms.includes(platform),
          ),
      ),
    )
    if (fitting === undefined) {
      const digests = [...found].map(([platform, { digest }]) => `${platform} ${digest}`)
      throw new Violation(`no acceptable edition of ${version.name} has all of ${digests.join(', ')}`)
    }
    // An archive that was served may not change: one of two different contents is wrong.
    const pinned = this.#cacheModel.getFrozenContent(version, asArchive ? undefined : span.from)
    if (pinned !== undefined && pinned !== fitting.content) {
      throw new Violation(`${version.name} is pinned to ${pinned.name}, and this is ${fitting.content.name}`)
    }
    return fitting.content
  }

  #mayAccept(
    version: OriginVersionModel,
    edition: PublishedReleaseEdition,
    options: { span: TimeSpan; asArchive: boolean },
  ): boolean {
    if (edition.period.from > options.span.to) return false
    if (edition.verdict !== 'unsigned') return edition.verdict === 'accepted'
    // An archive with only a checksum must at least unpack.
    if (options.asArchive && !hasValidZipArchives(edition)) return false
    return this.#cacheModel.mayAcceptUnsigned(version, edition, options.span.to)
  }
}
