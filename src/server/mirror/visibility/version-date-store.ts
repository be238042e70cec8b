import { isDeepStrictEqual } from 'node:util'
import { LRUCache } from 'lru-cache'
import { z } from 'zod'
import { KeyedMutex } from '../../../base/concurrency/keyed-mutex.ts'
import { SingleFlight } from '../../../base/concurrency/single-flight.ts'
import type { Log } from '../../../base/log.ts'
import { detectItemKind } from '../../../terraform/protocol/item-address.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import { readStoredRecord } from '../../cache/stored-record.ts'
import type { RecordKey, RecordStore } from '../../store/record-store.ts'
import type { OriginVersionList } from '../version-list-cache.ts'

/** The dates of the versions of one provider or module, in milliseconds since 1970. */
export const VersionDatesRecord = z.object({
  format: z.literal(1),
  /** When each version was first seen in the origin's list; 0 for those of the first list. Missing before that list. */
  appeared: z.record(z.string(), z.number()).optional(),
  /** Like `appeared`, but with the real time for the first list too. Missing in records of 1.0. */
  seen: z.record(z.string(), z.number()).optional(),
  /** When the registry says that a version was published. Records up to 1.6 also have nulls, which mean nothing. */
  published: z.record(z.string(), z.number().nullable()).transform((dates) => onlyDated(Object.entries(dates))),
  /** The versions for which the registry has said that it has no date. */
  undated: z.record(z.string(), z.literal(true)).optional(),
})
export type VersionDatesRecord = z.infer<typeof VersionDatesRecord>

const NO_DATES: VersionDatesRecord = { format: 1, published: {} }

/** The dates that the other replicas of a fleet know. */
export interface FleetVersionDateSync {
  /** True if the last exchange was long ago. */
  isDue(key: RecordKey): boolean
  /**
   * Merges `own` with the bucket's dates, applies `change`, and shares the result. If the bucket fails, only `own` is
   * used.
   * @throws MirrorError `BUCKET_*` instead, with `isNeeded`
   */
  exchange(
    key: RecordKey,
    own: VersionDatesRecord,
    options: { change: (history: VersionDatesRecord) => VersionDatesRecord; isNeeded: boolean },
  ): Promise<VersionDatesRecord>
}

export interface VersionDateStoreParts {
  readonly records: RecordStore
  /** Dates are shared only while a policy needs them. */
  readonly fleet: () => FleetVersionDateSync
  readonly now: () => number
  readonly log: Log
}

/**
 * Stores when versions first appeared and were published, by the full address of their provider or module. The dates
 * survive eviction and restarts, so that the minimum age does not start over.
 */
export class VersionDateStore {
  readonly #parts: VersionDateStoreParts
  readonly #loaded = new LRUCache<string, VersionDatesRecord>({ max: 1_000 })
  readonly #serial = new KeyedMutex()
  readonly #exchanges = new SingleFlight<void>()
  #revision = 0

  constructor(parts: VersionDateStoreParts) {
    this.#parts = parts
  }

  /** Changes whenever a date is learned. */
  get revision(): number {
    return this.#revision
  }

  /**
   * @throws MirrorError `STORAGE_FAILED`; `BUCKET_*` if a replica has never read the dates of its fleet, and cannot now
   */
  async get(address: string): Promise<VersionDatesRecord> {
    const name = normalizeAddress(address)
    if (this.#parts.fleet().isDue(toRecordKey(name)))
      await this.#exchanges.run(name, () => this.#change(address, (same) => same)).done
    return this.#loaded.get(name) ?? (await this.#serial.run(name, () => this.#load(name)))
  }

  /**
   * Records the new versions in an origin's list. `before` is the previous list.
   * @throws MirrorError `STORAGE_FAILED`
   */
  observe(address: string, list: OriginVersionList, before: OriginVersionList | undefined): Promise<void> {
    return this.#change(address, (history) => {
      // Versions that are in `before` but not in the history were listed while no policy needed dates.
      const old = before ?? (history.appeared === undefined ? list : { versions: [], problems: [] })
      const listed = datedAt(this.#parts.now(), list)
      const appeared = { ...listed, ...datedAt(0, old), ...history.appeared }
      return { ...history, appeared, seen: { ...listed, ...history.seen } }
    })
  }

  /**
   * Records the dates in a list, unless a version has one already.
   * @throws MirrorError `STORAGE_FAILED`
   */
  keepFirstDates(address: string, { versions }: OriginVersionList): Promise<void> {
    const dates = onlyDated(versions.map(({ version, publishedAt }) => [version, publishedAt]))
    return this.#change(address, (history) => ({ ...history, published: { ...dates, ...history.published } }))
  }

  /**
   * Records the registry's date, or that it has none.
   * @throws MirrorError `STORAGE_FAILED`
   */
  setPublished(address: string, version: Version, at: number | null): Promise<void> {
    return this.#change(address, (history) =>
      at === null
        ? { ...history, undated: { ...history.undated, [version]: true } }
        : { ...history, published: { ...history.published, [version]: at } },
    )
  }

  #change(address: string, change: (history: VersionDatesRecord) => VersionDatesRecord): Promise<void> {
    const { records, log } = this.#parts
    const name = normalizeAddress(address)
    return this.#serial.run(name, async () => {
      const before = await this.#load(name)
      const own = change(before)
      // Without the fleet's dates, a new replica would treat its first list as old, and show versions too early.
      const isNeeded = before === NO_DATES || (before.appeared === undefined && own.appeared !== undefined)
      const history = await this.#parts.fleet().exchange(toRecordKey(name), before, { change, isNeeded })
      if (before !== NO_DATES && isDeepStrictEqual(history, before)) return
      this.#loaded.set(name, history)
      this.#revision += 1
      // Lists are served on a full disk too. The dates stay in memory, and are written with the next change.
      await records.put(toRecordKey(name), history).catch((error: unknown) => {
        log.warn({ address, err: error }, 'could not record the dates of versions')
      })
    })
  }

  async #load(name: string): Promise<VersionDatesRecord> {
    const known = this.#loaded.get(name) ?? (await readStoredRecord(this.#parts, toRecordKey(name), VersionDatesRecord))
    const history = known ?? NO_DATES
    this.#loaded.set(name, history)
    return history
  }
}

/** A case variant of a module must not get its own first list, in which every version counts as old. */
function normalizeAddress(address: string): string {
  return address.toLowerCase()
}

function toRecordKey(name: string): RecordKey {
  return ['history', `${detectItemKind(name)}s`, ...name.split('/')]
}

function onlyDated(dates: readonly (readonly [string, number | null | undefined])[]): Record<string, number> {
  return Object.fromEntries(dates.flatMap(([version, at]) => (typeof at === 'number' ? [[version, at]] : [])))
}

function datedAt(at: number, { versions }: OriginVersionList): Record<string, number> {
  return Object.fromEntries(versions.map(({ version }) => [version, at]))
}
