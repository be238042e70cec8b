import { LRUCache } from 'lru-cache'
import { createDeadline } from '../../../base/concurrency/deadline.ts'
import { SingleFlight } from '../../../base/concurrency/single-flight.ts'
import { isMirrorError, isNotFoundAtOriginError, type MirrorError } from '../../../base/errors.ts'
import type { JsonObject } from '../../../base/json.ts'
import { maxEntries } from '../../../base/max-entries.ts'
import { isFresh } from '../../../base/runtime/age.ts'
import {
  dispatchByItemKind,
  formatItemAddress,
  type HandlersByItemKind,
  type ItemVersion,
} from '../../../terraform/protocol/item-address.ts'
import { findMirroredProgramByHost } from '../../../terraform/protocol/programs.ts'
import { readPublishedAt } from '../../../terraform/protocol/version-list.ts'
import type { RequestContext } from '../request-context.ts'
import type { AllowedUpstreamSources } from '../upstreams.ts'
import { formatAddressAndVersion } from './not-found-errors.ts'
import {
  datesEveryVersion,
  explainBlockedDate,
  isDatedRegistry,
  mayLackDetails,
  unrelatedDetailsError,
} from './public-registry-dates.ts'
import type { VersionDateStore } from './version-date-store.ts'
import type { VersionMetadataSource } from './version-metadata-source.ts'

const FETCH_TIMEOUT_MS = 30_000
/** The pause after a registry failed to give a date. */
const BACK_OFF_MS = 10_000
/** How long a request for a date that may have been blocked counts as "no date". */
const BLOCKED_MS = 60_000

export interface ReleaseDateParts {
  readonly history: VersionDateStore
  readonly kinds: HandlersByItemKind<VersionMetadataSource>
  readonly sources: AllowedUpstreamSources
  readonly shutdown: AbortSignal
  readonly now: () => number
}

interface DateFailure {
  readonly at: number
  /** Missing if the request may have been blocked. */
  readonly error?: MirrorError
}

/** Requests release dates from registries and stores them. Backs off after a failure. */
export class ReleaseDateFetcher {
  readonly #parts: ReleaseDateParts
  readonly #flights = new SingleFlight<MirrorError | undefined>()
  readonly #failures = new LRUCache<string, DateFailure>(maxEntries(5_000))
  #blockedAt = 0
  #revision = 0

  constructor(parts: ReleaseDateParts) {
    this.#parts = parts
  }

  /** Changes whenever `foundNoDate` does for any version. */
  get revision(): number {
    return this.#revision
  }

  /** True while a "no date" that is not final may expire. */
  get mayRetrySoon(): boolean {
    return isFresh(this.#parts.now() - this.#blockedAt, BLOCKED_MS)
  }

  /** True if the last request for this version ended with a "no date" that is not final. */
  foundNoDate(item: ItemVersion): boolean {
    const failure = this.#failures.peek(formatAddressAndVersion(item))
    return failure !== undefined && failure.error === undefined
  }

  /** Starts or joins the request for a version's date. `done` gives the reason if the registry fails to respond. */
  start(item: ItemVersion, context: RequestContext) {
    const { now } = this.#parts
    const name = formatAddressAndVersion(item)
    return this.#flights.run(name, async () => {
      const failure = this.#failures.get(name)
      if (failure && isFresh(now() - failure.at, failure.error ? BACK_OFF_MS : BLOCKED_MS)) return failure.error
      try {
        if (await this.#fetchDate(item, context)) return undefined
        this.#blockedAt = now()
        this.#recordFailure(item, { at: now() })
        return undefined
      } catch (error) {
        if (!isMirrorError(error)) throw error
        this.#recordFailure(item, { at: now(), error })
        return error
      }
    })
  }

  /** Waits until no origin is being queried. */
  idle(): Promise<void> {
    return this.#flights.idle()
  }

  #recordFailure(item: ItemVersion, failure: DateFailure): void {
    const before = this.foundNoDate(item)
    this.#failures.set(formatAddressAndVersion(item), failure)
    if (this.foundNoDate(item) !== before) this.#revision += 1
  }

  /** Stores the date, or that there is none. False if "no date" is not final. */
  async #fetchDate(item: ItemVersion, { hops }: RequestContext): Promise<boolean> {
    const { history, kinds, sources, shutdown } = this.#parts
    const { hostname } = item.address
    const source = dispatchByItemKind(kinds, item)
    const deadline = createDeadline(FETCH_TIMEOUT_MS)
    const { spelling } = await source.getListed(item.version, { deadline, hops })
    const request = { signal: AbortSignal.any([deadline.signal, shutdown]), hops }
    const details = await source.fetchDetails(spelling, request)?.catch((error: unknown): JsonObject | undefined => {
      if (isNotFoundAtOriginError(error)) return { version: spelling }
      if (mayLackDetails(error, hostname, sources)) return undefined
      throw explainBlockedDate(error)
    })
    const at = readPublishedAt(details ?? {}) ?? null
    const isAboutVersion = details?.version === spelling || details?.version === item.version
    if (at === null && !isAboutVersion && !findMirroredProgramByHost(hostname)) {
      if (details !== undefined && isDatedRegistry(hostname, sources)) throw unrelatedDetailsError(item)
      return false
    }
    await history.setPublished(formatItemAddress(item), item.version, at)
    return at !== null || !datesEveryVersion(hostname, sources)
  }
}
