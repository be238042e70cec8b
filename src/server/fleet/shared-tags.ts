import { randomUUID } from 'node:crypto'
import { z } from 'zod'
import type { Log } from '../../base/log.ts'
import { formatRepositoryAddress, type RepositoryAddress } from '../../terraform/protocol/repository-address.ts'
import type { PinSetStore } from '../cache/pins/pin-set-store.ts'
import { readStoredRecord, storedSha256Schema } from '../cache/stored-record.ts'
import { getRepositoryRecordKey } from '../mirror/repositories/frozen-tags.ts'
import { storedMovedTagsSchema } from '../mirror/repositories/last-update-tracker.ts'
import { renamedRepositoryAddressSchema } from '../mirror/repositories/renames.ts'
import type { RepositorySyncStrategyParts } from '../mirror/repositories/repository-source.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'
import type { RecordStore } from '../store/record-store.ts'
import type { MovedTag, ReleaseTagCommits } from '../upstream/git-repository-store.ts'

/** Random ids of the last purge, and of the last one that also forgot the tags. */
const PurgeIdsSchema = z.object({ purged: z.string().optional(), forgotten: z.string().optional() })
/** Where a replica records the purges that it has carried out. */
const PURGES_DIRECTORY = 'git-purges'

export const GIT_CHANGE_FEED_TOPIC = 'git'

/** A git repository's record in the bucket. */
export const SharedRepositoryRecord = PurgeIdsSchema.extend({
  format: z.literal(1),
  releases: z.record(z.string(), z.string()),
  /** Tags whose commits an operator chose. Only these overrule what a replica has frozen. */
  accepted: z.array(z.string()),
  renamedTo: renamedRepositoryAddressSchema.optional(),
  /** As of the last update at any replica. Only for reports. */
  moved: storedMovedTagsSchema.optional(),
  bundle: z
    .object({
      digest: storedSha256Schema,
      size: z.number(),
      head: z.string().optional(),
      seenAt: z.number().optional(),
      /** A digest of its refs. Two bundles with the same refs may have different bytes. */
      refs: z.string(),
      /** How many of the release tags it has. */
      releases: z.number(),
      /** Milliseconds since 1970, by the clock of the bucket. */
      at: z.number(),
    })
    .optional(),
})
export type SharedRepositoryRecord = z.infer<typeof SharedRepositoryRecord>

/** Stands in for a repository that has no record in the bucket. */
export const EMPTY_SHARED_REPOSITORY_RECORD: SharedRepositoryRecord = { format: 1, releases: {}, accepted: [] }

export interface FleetRepositorySyncStrategyParts extends RepositorySyncStrategyParts {
  readonly store: FleetStore
  /** The records of this replica. */
  readonly records: RecordStore
  readonly pins: Pick<PinSetStore, 'isPinned'>
  readonly shutdown: AbortSignal
  readonly log: Log
}

/**
 * The frozen tags of a fleet. The first replica to fetch a tag's commit freezes the tag for all. Every method makes one
 * attempt, and throws MirrorError `BUCKET_*` or `STORAGE_*`.
 */
export class SharedGitTagStore {
  readonly #parts: FleetRepositorySyncStrategyParts

  constructor(parts: FleetRepositorySyncStrategyParts) {
    this.#parts = parts
  }

  async read(address: RepositoryAddress): Promise<SharedRepositoryRecord> {
    return (
      (await this.#parts.store.records.read(getRepositoryRecordKey(address), SharedRepositoryRecord)) ??
      EMPTY_SHARED_REPOSITORY_RECORD
    )
  }

  /** The paths of the repositories of a host that have records. */
  async list(host: string): Promise<string[]> {
    return (await this.#parts.store.records.list(['git', host])).map(({ key }) => key.slice(2).join('/'))
  }

  /** Records where the origin redirects to, for replicas that cannot query it. */
  async rename(address: RepositoryAddress, renamedTo: RepositoryAddress | undefined): Promise<void> {
    const change = (current = EMPTY_SHARED_REPOSITORY_RECORD): SharedRepositoryRecord => ({ ...current, renamedTo })
    await this.#parts.store.records.update(getRepositoryRecordKey(address), SharedRepositoryRecord, change)
  }

  /** Records the tags that the origin has moved, so that every replica can report them. */
  async writeMoves(address: RepositoryAddress, moved: readonly MovedTag[]): Promise<void> {
    const change = (current?: SharedRepositoryRecord) => current && { ...current, moved: [...moved] }
    await this.#parts.store.records.update(getRepositoryRecordKey(address), SharedRepositoryRecord, change)
  }

  /** Leaves out a move that was recorded late, after an operator had accepted it. */
  async readMoves(address: RepositoryAddress): Promise<MovedTag[]> {
    const { moved = [], releases } = await this.read(address)
    return moved.filter(({ tag, offered }) => Object.hasOwn(releases, tag) && releases[tag] !== offered)
  }

  /** Adds the tags that the bucket lacks, and replaces `accepted`. `seen` is the record that the update began with. */
  async add(
    address: RepositoryAddress,
    proposed: ReleaseTagCommits,
    { seen, accepted }: { seen: SharedRepositoryRecord; accepted: string | undefined },
  ): Promise<SharedRepositoryRecord> {
    const chosen = Object.fromEntries([...proposed].filter(([tag]) => tag === accepted))
    const change = (current = EMPTY_SHARED_REPOSITORY_RECORD): SharedRepositoryRecord | undefined => {
      // Tags that an operator has just forgotten must not come back.
      if (current !== EMPTY_SHARED_REPOSITORY_RECORD && current.forgotten !== seen.forgotten) return undefined
      if (accepted === undefined && fleetRecordHasAllReleaseTags(current, proposed)) return undefined
      const releases = { ...Object.fromEntries(proposed), ...current.releases, ...chosen }
      return { ...current, releases, accepted: [...new Set([...current.accepted, ...Object.keys(chosen)])] }
    }
    const options = { repair: accepted !== undefined }
    return (
      (await this.#parts.store.records.update(
        getRepositoryRecordKey(address),
        SharedRepositoryRecord,
        change,
        options,
      )) ?? EMPTY_SHARED_REPOSITORY_RECORD
    )
  }

  /**
   * The effective tags at this replica. Local tags win unless an operator accepted a change, so deleting the bucket's
   * record changes nothing here.
   */
  async merge(address: RepositoryAddress, { releases, accepted }: SharedRepositoryRecord): Promise<ReleaseTagCommits> {
    const own = [...(await this.#parts.tags.read(address))].filter(([tag]) => !accepted.includes(tag))
    return new Map([...Object.entries(releases), ...own])
  }

  /**
   * Applies the last purge, unless this replica already has. Returns the freed bytes, or `kept` if the repository has a
   * pin that reached the purging replica too late.
   */
  async applyPurge(
    address: RepositoryAddress,
    { purged, forgotten, bundle }: SharedRepositoryRecord,
  ): Promise<number | 'kept'> {
    const { records, space, tags, pins } = this.#parts
    if (purged === undefined) return 0
    const key = getRepositoryRecordKey(address, PURGES_DIRECTORY)
    const done = await readStoredRecord(this.#parts, key, PurgeIdsSchema)
    if (done?.purged === purged) return 0
    const forgets = forgotten !== undefined && forgotten !== done?.forgotten
    // A bundle in the record was uploaded after the purge, so it is newer than this copy.
    const isNeeded = !forgets && bundle === undefined && pins.isPinned(formatRepositoryAddress(address))
    const result = isNeeded ? 'kept' : await space.delete(address)
    if (forgets) await tags.forget(address)
    await records.put(key, { purged, forgotten })
    return result
  }
}

/**
 * Makes all replicas delete their copies. Returns the `bundles`, which the caller deletes, as sizes by digest.
 * @throws MirrorError `BUCKET_*`
 */
export async function purgeSharedRepository(
  { records, changes }: FleetStore,
  address: RepositoryAddress,
  forget: boolean,
): Promise<{ record: SharedRepositoryRecord; bundles: ReadonlyMap<string, number> }> {
  const purged = randomUUID()
  const bundles = new Map<string, number>()
  const change = ({ bundle, ...rest } = EMPTY_SHARED_REPOSITORY_RECORD): SharedRepositoryRecord => {
    if (bundle !== undefined) bundles.set(bundle.digest, bundle.size)
    return forget ? { ...EMPTY_SHARED_REPOSITORY_RECORD, purged, forgotten: purged } : { ...rest, purged }
  }
  const write = () =>
    records.update(getRepositoryRecordKey(address), SharedRepositoryRecord, change, { repair: forget })
  const record = await changes.withAnnouncement(GIT_CHANGE_FEED_TOPIC, [formatRepositoryAddress(address)], write)
  return { record: record ?? EMPTY_SHARED_REPOSITORY_RECORD, bundles }
}

/** True if the record has a commit for each of the tags. */
export function fleetRecordHasAllReleaseTags({ releases }: SharedRepositoryRecord, tags: ReleaseTagCommits): boolean {
  return [...tags.keys()].every((tag) => Object.hasOwn(releases, tag))
}
