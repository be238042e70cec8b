import type {
  OriginArchiveModel,
  OriginProviderModel,
  OriginVersionModel,
  PublishedReleaseEdition,
  ReleaseArchiveSet,
} from './origin-model.ts'
import type { FuzzyTimePeriod } from './timeline.ts'
import { subtractPeriodsFromSpans } from './timeline.ts'

/** An archive that a client has received: from then on it must be there. */
interface CachedArchive {
  readonly content: ReleaseArchiveSet
  readonly archive: OriginArchiveModel
  /** When the client had it. */
  readonly since: number
  /** Its blob was damaged, and no client has received it since. */
  blobLost: boolean
  /** The life of the mirror in which, or after which, its record was damaged. */
  recordLostIn: number | undefined
}

interface KnownVersion {
  /** A client has requested one of its archives: the mirror may have cached some, and frozen the release. */
  requested: boolean
  readonly archives: Map<string, CachedArchive>
  pinned: ReleaseArchiveSet | undefined
  pinnedSince: number
  pinLostIn: number | undefined
  releaseLostIn: number | undefined
}

/**
 * What the responses so far prove to be cached, minus what was damaged on disk. A running mirror may still serve a
 * damaged record from memory, but loses it at the next start.
 */
export class ExpectedCacheModel {
  readonly #versions = new Map<OriginVersionModel, KnownVersion>()
  readonly #trusted = new Map<string, FuzzyTimePeriod[]>()
  readonly #trustLostIn = new Map<string, number>()
  readonly #lists = new Map<string, number>()

  /** A client is about to request an archive. */
  recordRequested(version: OriginVersionModel): void {
    this.#of(version).requested = true
  }

  /** A client has received an archive, or a part of it, of that content from the mirror in its `life`. */
  recordReceived(
    version: OriginVersionModel,
    { platform, content, life }: { platform: string; content: ReleaseArchiveSet; life: number },
  ) {
    const known = this.#of(version)
    const archive = content.archives.get(platform)
    if (archive === undefined) throw new Error(`${content.name} has no archive for ${platform}`)
    const before = known.archives.get(platform)
    const lostIn = before?.recordLostIn
    const stillLost = lostIn !== undefined && life <= lostIn
    const intact = before !== undefined && !before.blobLost && lostIn === undefined
    const since = intact ? before.since : performance.now()
    const recordLostIn = stillLost ? lostIn : undefined
    if (this.getFrozenContent(version) === undefined) {
      known.pinned = content
      known.pinnedSince = performance.now()
      if (known.pinLostIn !== undefined && life > known.pinLostIn) known.pinLostIn = undefined
    }
    known.archives.set(platform, { content, archive, since, blobLost: false, recordLostIn })
  }

  /** A response showed a signed release, and the mirror was able to record it. */
  recordSigned(provider: OriginProviderModel, life: number): void {
    const lostIn = this.#trustLostIn.get(provider.name)
    if (this.#isTrusted(provider) || (lostIn !== undefined && life <= lostIn)) return
    const now = performance.now()
    const end = Number.POSITIVE_INFINITY
    this.#trustedPeriods(provider).push({ from: now, certainFrom: now, certainTo: end, to: end })
  }

  /** A response showed the release again, from the origin or from its record. */
  recordReleaseServed(version: OriginVersionModel, life: number): void {
    const known = this.#of(version)
    if (known.releaseLostIn !== undefined && life > known.releaseLostIn) known.releaseLostIn = undefined
  }

  /** A provider's version list was fetched after that time and served, and the mirror was able to store it. */
  recordListServed({ name }: OriginProviderModel, time: number): void {
    this.#lists.set(name, time)
  }

  /** The list that the mirror can serve stale is not older than this; Infinity if it need not have one. */
  listedSince({ name }: OriginProviderModel): number {
    return this.#lists.get(name) ?? Number.POSITIVE_INFINITY
  }

  /** The list of one provider may be gone, or of all. */
  loseList(provider?: OriginProviderModel): void {
    if (provider === undefined) this.#lists.clear()
    else this.#lists.delete(provider.name)
  }

  /** True if an archive of the version was ever requested. */
  wasRequested(version: OriginVersionModel): boolean {
    return this.#versions.get(version)?.requested === true
  }

  /** The content to which the version was frozen before that time, if a response proved it and no damage undid it. */
  getFrozenContent(version: OriginVersionModel, before = Number.POSITIVE_INFINITY): ReleaseArchiveSet | undefined {
    const known = this.#versions.get(version)
    if (known === undefined || known.pinnedSince >= before) return undefined
    const proven = [...known.archives.values()].some(({ recordLostIn }) => recordLostIn === undefined)
    return proven || known.pinLostIn === undefined ? known.pinned : undefined
  }

  /** The platforms that the mirror must list for requests after `before`. */
  recorded(version: OriginVersionModel, before: number): Map<string, OriginArchiveModel> {
    const archives = [...(this.#versions.get(version)?.archives ?? [])]
    return new Map(
      archives.flatMap(([platform, { archive, since, recordLostIn }]) =>
        since < before && recordLostIn === undefined ? [[platform, archive] as const] : [],
      ),
    )
  }

  /** The archive that the mirror must serve for requests after `before`, whatever the origin does. */
  cached(version: OriginVersionModel, platform: string, before: number): OriginArchiveModel | undefined {
    const found = this.#versions.get(version)?.archives.get(platform)
    if (found === undefined || found.since >= before) return undefined
    return !found.blobLost && found.recordLostIn === undefined ? found.archive : undefined
  }

  /** True if the release record may be lost, so that its VERSION.json depends on the origin. */
  mayLackRelease(version: OriginVersionModel): boolean {
    const known = this.#versions.get(version)
    return known === undefined || known.archives.size === 0 || known.releaseLostIn !== undefined
  }

  /** True if the unsigned edition may have been accepted by `time`, because the mirror trusted no key yet. */
  mayAcceptUnsigned({ provider }: OriginVersionModel, { period }: PublishedReleaseEdition, time: number): boolean {
    return subtractPeriodsFromSpans([{ from: period.from, to: time }], this.#trustedPeriods(provider)).length > 0
  }

  /** The blob of that digest was damaged. */
  loseBlob(digest: string): void {
    for (const { archives } of this.#versions.values()) {
      for (const known of archives.values()) if (known.archive.digest === digest) known.blobLost = true
    }
  }

  /** A record was damaged in that life of the mirror, or between it and the next. */
  loseRecord(
    version: OriginVersionModel,
    record: 'release' | 'pin' | { readonly archive: string },
    life: number,
  ): void {
    const known = this.#of(version)
    if (record === 'release') known.releaseLostIn = life
    else if (record === 'pin') known.pinLostIn = life
    else {
      const cached = known.archives.get(record.archive)
      if (cached !== undefined) cached.recordLostIn = life
    }
  }

  /** The record that a provider was signed was damaged. */
  loseTrust(provider: OriginProviderModel, life: number): void {
    const last = this.#trustedPeriods(provider).at(-1)
    const now = performance.now()
    if (last?.to === Number.POSITIVE_INFINITY) Object.assign(last, { certainTo: now, to: now })
    this.#trustLostIn.set(provider.name, life)
  }

  /** All cached archives, for damage and final checks. */
  *all(): Generator<{ version: OriginVersionModel; platform: string; archive: OriginArchiveModel }> {
    for (const [version, { archives }] of this.#versions) {
      for (const [platform, { archive }] of archives) yield { version, platform, archive }
    }
  }

  #isTrusted(provider: OriginProviderModel): boolean {
    return this.#trustedPeriods(provider).at(-1)?.to === Number.POSITIVE_INFINITY
  }

  #trustedPeriods({ name }: OriginProviderModel): FuzzyTimePeriod[] {
    const periods = this.#trusted.get(name) ?? []
    this.#trusted.set(name, periods)
    return periods
  }

  #of(version: OriginVersionModel): KnownVersion {
    const found = this.#versions.get(version)
    if (found !== undefined) return found
    const known: KnownVersion = {
      requested: false,
      archives: new Map(),
      pinned: undefined,
      pinnedSince: Number.POSITIVE_INFINITY,
      pinLostIn: undefined,
      releaseLostIn: undefined,
    }
    this.#versions.set(version, known)
    return known
  }
}
