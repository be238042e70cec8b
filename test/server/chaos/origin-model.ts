import type { FuzzyTimePeriod, TimeSpan } from './timeline.ts'
import { overlapsAnySpan, subtractPeriodsFromSpans } from './timeline.ts'

/** One archive as it was published, wherever and in whichever edition. */
export interface OriginArchiveModel {
  readonly bytes: Buffer
  /** Lower-case hexadecimal. */
  readonly digest: string
  /** Undefined if the bytes are no zip. */
  readonly h1: string | undefined
}

/** One generation of bytes of a version. Editions with the same content differ in platforms or signatures only. */
export interface ReleaseArchiveSet {
  readonly name: string
  readonly archives: ReadonlyMap<string, OriginArchiveModel>
}

/** How the mirror must treat an edition. `unsigned` is accepted unless the provider was seen signed before. */
export type ExpectedVerificationResult = 'accepted' | 'refused' | 'unsigned'

/** One state of a version at the origin. */
export interface PublishedReleaseEdition {
  readonly content: ReleaseArchiveSet
  readonly platforms: readonly string[]
  readonly verdict: ExpectedVerificationResult
  /** Platforms whose metadata contradicts SHA256SUMS. */
  readonly refusedPlatforms: readonly string[]
  readonly signed: boolean
  readonly period: FuzzyTimePeriod
}

/** One version of a provider, through all of its history at the origin. */
export class OriginVersionModel {
  readonly provider: OriginProviderModel
  /** Canonical. */
  readonly version: string
  /** As the origin writes it. */
  readonly spelling: string
  readonly editions: PublishedReleaseEdition[] = []
  /** When the origin listed it. */
  readonly listed: FuzzyTimePeriod[] = []

  constructor(provider: OriginProviderModel, version: string, spelling: string) {
    this.provider = provider
    this.version = version
    this.spelling = spelling
  }

  get name(): string {
    return `${this.provider.name} ${this.version}`
  }

  /** What the origin publishes now. */
  get current(): PublishedReleaseEdition | undefined {
    const last = this.editions.at(-1)
    return last !== undefined && last.period.to === Number.POSITIVE_INFINITY ? last : undefined
  }

  /** Every platform that it ever had, in the order of their first publication. */
  get platforms(): string[] {
    return [...new Set(this.editions.flatMap(({ platforms }) => platforms))]
  }

  /** The editions that were published at any time during the spans. */
  during(spans: readonly TimeSpan[]): PublishedReleaseEdition[] {
    return this.editions.filter(({ period }) => overlapsAnySpan(period, spans))
  }

  /** True if the version may have been unpublished at any time during the spans. */
  mayBeGone(spans: readonly TimeSpan[]): boolean {
    const periods = this.editions.map(({ period }) => period)
    return subtractPeriodsFromSpans(spans, periods).length > 0
  }

  /** True if it may have been missing from the origin's list at a moment of the spans. */
  mayBeUnlisted(spans: readonly TimeSpan[]): boolean {
    return subtractPeriodsFromSpans(spans, this.listed).length > 0
  }
}

/** One provider address, through all of its history at the origin. */
export class OriginProviderModel {
  readonly host: string
  readonly namespace: string
  readonly type: string
  readonly versions = new Map<string, OriginVersionModel>()
  /** When the provider existed at the origin, even without versions. */
  readonly known: FuzzyTimePeriod[] = []

  constructor(name: string) {
    const [host = '', namespace = '', type = ''] = name.split('/')
    this.host = host
    this.namespace = namespace
    this.type = type
  }

  get name(): string {
    return `${this.host}/${this.namespace}/${this.type}`
  }

  /** Gets or creates a version. */
  version(version: string, spelling = version): OriginVersionModel {
    const found = this.versions.get(version) ?? new OriginVersionModel(this, version, spelling)
    this.versions.set(version, found)
    return found
  }

  /** True if the origin may have returned 404 for the version list at any time during the spans. */
  mayBeUnknown(spans: readonly TimeSpan[]): boolean {
    return subtractPeriodsFromSpans(spans, this.known).length > 0
  }

  /** True if a signed edition was published by that moment: the mirror may have seen it. */
  mayBeTrusted(time: number): boolean {
    return [...this.versions.values()].some(({ editions }) =>
      editions.some(({ signed, verdict, period }) => signed && verdict === 'accepted' && period.from <= time),
    )
  }
}
