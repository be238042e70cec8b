import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import type { OriginRequestKind } from '../../fixtures/origin/origin-request.ts'
import type { PublishProviderOptions } from '../../fixtures/origin/release.ts'
import { CpuContentionMonitor } from './cpu-contention-monitor.ts'
import { DuplicateDownloadDetector } from './duplicate-download-detector.ts'
import {
  type ArchiveSizeClass,
  createExtraSigningKeys,
  createReleaseContent,
  type ExtraSigningKeys,
  getExpectedVerification,
  hasValidSignature,
  type ReleaseSigningMode,
  toSigningOptions,
} from './edition.ts'
import { OriginFaultTracker, toTestOriginProviderName } from './origin-fault-tracker.ts'
import type { OriginFaultRecipe, OriginRequestScope } from './origin-faults.ts'
import {
  OriginProviderModel,
  type OriginVersionModel,
  type PublishedReleaseEdition,
  type ReleaseArchiveSet,
} from './origin-model.ts'
import { beginTimePeriod, ClockOffsetHistory, endTimePeriod, type FuzzyTimePeriod } from './timeline.ts'

/**
 * The origin's current and past releases and faults. All changes to the origin go through this class, so the model
 * knows everything that is visible from outside, and nothing about the mirror's internals.
 */
export class ChaosOriginModel implements AsyncDisposable {
  readonly timeline = new ClockOffsetHistory()
  readonly origin: TestOrigin
  readonly machine = new CpuContentionMonitor()
  readonly faults: OriginFaultTracker
  readonly #seed: number
  readonly #signers: ExtraSigningKeys
  readonly #providers = new Map<string, OriginProviderModel>()
  readonly #duplicates: DuplicateDownloadDetector
  #contents = 0

  private constructor(seed: number, origin: TestOrigin, signers: ExtraSigningKeys) {
    this.#seed = seed
    this.origin = origin
    this.#signers = signers
    this.faults = new OriginFaultTracker({ origin, timeline: this.timeline, machine: this.machine })
    this.#duplicates = new DuplicateDownloadDetector(origin, this.machine)
  }

  static async create(seed: number): Promise<ChaosOriginModel> {
    return new ChaosOriginModel(seed, await startOrigin(), await createExtraSigningKeys())
  }

  get hosts(): readonly string[] {
    return this.origin.hosts
  }

  get providers(): readonly OriginProviderModel[] {
    return [...this.#providers.values()]
  }

  /** Archives that were requested twice concurrently. */
  get duplicateDownloads(): readonly string[] {
    return this.#duplicates.found
  }

  /** How often this archive was requested from the origin, since its log was last cleared. */
  archiveRequests({
    provider,
    version,
    platform,
  }: {
    provider: OriginProviderModel
    version?: OriginVersionModel | undefined
    platform?: string | undefined
  }): number {
    return this.origin.count(
      `archive ${toTestOriginProviderName(this.origin, provider.name)} ${version?.spelling} ${platform}`,
    )
  }

  /** The provider of that name, `HOST/NAMESPACE/TYPE`; one that was never published is not remembered. */
  provider(name: string): OriginProviderModel {
    return this.#providers.get(name) ?? new OriginProviderModel(name)
  }

  /** Fresh bytes for all these platforms. They depend on the seed and the order of the calls only. */
  createContent(
    version: OriginVersionModel,
    platforms: readonly string[],
    size: ArchiveSizeClass,
  ): Promise<ReleaseArchiveSet> {
    this.#contents += 1
    return createReleaseContent(`${version.name} #${this.#contents}`, { seed: this.#seed, platforms, size })
  }

  /** Publishes a version, or another edition of it. */
  async publish(
    version: OriginVersionModel,
    {
      content,
      platforms,
      signing,
    }: { content: ReleaseArchiveSet; platforms: readonly string[]; signing: ReleaseSigningMode },
  ): Promise<void> {
    const { provider, spelling } = version
    this.#providers.set(provider.name, provider)
    const bad = signing === 'one bad shasum' ? platforms.slice(-1) : []
    const publication: PublishProviderOptions = {
      provider: provider.name,
      version: spelling,
      platforms,
      packages: this.#contents % 3 === 0,
      archive: (platform) => content.archives.get(platform)?.bytes ?? Buffer.alloc(0),
      ...toSigningOptions(this.#signers, signing, bad),
    }
    const before = version.current
    const publish = () => this.origin.publish(publication)
    const verdict = bad.length === platforms.length ? 'refused' : getExpectedVerification(signing, provider.host)
    const edition = { content, platforms, verdict, refusedPlatforms: bad, signed: hasValidSignature(signing) }
    await beginTimePeriod(
      (period) => version.editions.push({ ...edition, period }),
      () => begin(provider.known, () => begin(version.listed, () => this.#change(version, before, publish))),
    )
  }

  async withdraw(version: OriginVersionModel): Promise<void> {
    const { current } = version
    if (current === undefined) return
    const listed = version.listed.at(-1)
    const name = version.provider.name
    const take = () => this.#change(version, current, () => this.origin.withdraw(name, version.spelling))
    await (listed === undefined ? take() : endTimePeriod(listed, take))
  }

  async withdrawProvider(provider: OriginProviderModel): Promise<void> {
    for (const version of provider.versions.values()) await this.withdraw(version)
    const known = provider.known.at(-1)
    if (known !== undefined) await endTimePeriod(known, () => this.origin.withdraw(provider.name))
  }

  /** Injects a fault for the requests in a scope. */
  async addFault(
    recipe: OriginFaultRecipe,
    scope: OriginRequestScope & { kinds: readonly OriginRequestKind[] },
  ): Promise<void> {
    await this.faults.add(recipe, scope)
    this.#duplicates.renew()
  }

  /** Clears the origin's log. No request may be pending. Past faults stay, because the clock may be set back. */
  forgetRequests(): void {
    this.origin.reset()
    this.#duplicates.renew()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.machine[Symbol.dispose]()
    await this.origin[Symbol.asyncDispose]()
  }

  /** Ends an edition. The mirror may see a mix of two editions, which it rejects and fetches again later. */
  async #change(
    version: OriginVersionModel,
    ended: PublishedReleaseEdition | undefined,
    change: () => unknown,
  ): Promise<void> {
    if (ended === undefined) {
      await change()
      return
    }
    const { provider, spelling } = version
    const kinds = ['download', 'sums', 'signature', 'archive'] as const
    const scope = { kinds, host: provider.host, provider: provider.name, version: spelling }
    const end = Number.POSITIVE_INFINITY
    const period = { from: performance.now(), certainFrom: end, certainTo: end, to: end }
    this.faults.record({ ...scope, name: 'a change of the release', statuses: [502], period })
    await endTimePeriod(ended.period, change)
    period.to = performance.now()
  }
}

/** Runs `change`, and begins a period unless one is active. */
async function begin(periods: FuzzyTimePeriod[], change: () => Promise<void>): Promise<void> {
  if (periods.at(-1)?.to === Number.POSITIVE_INFINITY) await change()
  else await beginTimePeriod((period) => periods.push(period), change)
}
