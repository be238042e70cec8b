import { isDeepStrictEqual } from 'node:util'
import { LRUCache } from 'lru-cache'
import type { z } from 'zod'
import { forEachConcurrently } from '../../base/concurrency/for-each-concurrently.ts'
import { SingleFlight } from '../../base/concurrency/single-flight.ts'
import { maxEntries } from '../../base/max-entries.ts'
import type { Version } from '../../terraform/protocol/versions/version.ts'
import type { FleetVersionSource, FleetVersions } from '../mirror/fleet-versions.ts'
import type { RequestContext } from '../mirror/request-context.ts'
import { catchBucketFailure } from '../store/bucket/bucket.ts'
import { type ListedBucketRecord, skipInvalidBucketRecord } from '../store/bucket/signed-records.ts'
import type { RecordKey } from '../store/record-store.ts'
import type { FleetParts } from './fleet-parts.ts'

const CONCURRENT_READS = 16

/** Where the versions of a provider or module are in the bucket. */
export interface BucketVersionRecordLayout<Address, Entry> {
  keyOf(address: Address): RecordKey
  /** Reads back an entry that was saved as JSON. */
  readonly schema: z.ZodType<Entry>
  /** Reads a record; undefined if nothing of the version can be installed. */
  describe(key: RecordKey): Promise<Entry | undefined>
}

/** Lists the versions that any replica has cached. A version counts only after its record was verified. */
export class SharedVersionLists<Address extends { readonly hostname: string }, Entry>
  implements FleetVersionSource<Address, Entry>
{
  readonly #parts: FleetParts
  readonly #source: BucketVersionRecordLayout<Address, Entry>
  readonly #lists = new LRUCache<string, { at: number; entries: Entry[] }>(maxEntries(2_000))
  /** By name and ETag. */
  readonly #entries = new LRUCache<string, { entry: Entry | undefined }>(maxEntries(10_000))
  readonly #names = new LRUCache<string, { at: number; names: ListedBucketRecord[] }>(maxEntries(2_000))
  readonly #listings = new SingleFlight<void>()
  readonly #loads = new SingleFlight<Entry[]>()

  constructor(parts: FleetParts, source: BucketVersionRecordLayout<Address, Entry>) {
    this.#parts = parts
    this.#source = source
  }

  freshUntil(address: Address): number {
    const listedAt = this.#names.get(this.#source.keyOf(address).join('/'))?.at ?? -Infinity
    return listedAt + this.#parts.store.timing.syncEvery
  }

  async unlisted(
    address: Address,
    listed: readonly { version: Version }[],
    { deadline }: RequestContext,
  ): Promise<FleetVersions<Entry>> {
    const { retryPolicy } = this.#parts.store
    const key = this.#source.keyOf(address)
    const name = key.join('/')
    const list = () =>
      this.#listings.run(
        name,
        async () => void this.#names.set(name, { at: performance.now(), names: await this.#list(key) }),
      ).done
    const skipped = new Set<string | undefined>(listed.map(({ version }) => version))
    const findOthers = () => this.#names.get(name)?.names.filter(({ key }) => !skipped.has(key.at(-1))) ?? []
    const isOld = (): boolean => performance.now() > this.freshUntil(address)
    const update = async (): Promise<undefined> => {
      if (isOld()) await list()
      await this.#readEntries(findOthers())
    }
    const needsUpdate = isOld() || findOthers().some((other) => !this.#entries.has(entryCacheKey(other)))
    const failure = needsUpdate
      ? await retryPolicy.retryWithin(update, deadline.remainingMs()).catch(catchBucketFailure)
      : undefined
    return { entries: findOthers().flatMap((other) => this.#entries.get(entryCacheKey(other))?.entry ?? []), failure }
  }

  async all(
    address: Address,
    { context, hasOwn }: { context: RequestContext; hasOwn: boolean },
  ): Promise<FleetVersions<Entry>> {
    const { store, sources } = this.#parts
    const key = this.#source.keyOf(address)
    const recent = this.#lists.get(key.join('/'))
    if (recent !== undefined && performance.now() - recent.at < store.timing.syncEvery)
      return { entries: recent.entries }
    const last = await this.#findLast(key)
    // A sealed replica's own cache is an arbitrary subset, from which a client would choose the wrong version.
    const isRequired = last === undefined && sources.isSealed(address.hostname)
    const load = () => this.#load(key)
    const ms = context.deadline.remainingMs()
    try {
      const hasFallback = !isRequired && (hasOwn || Boolean(last?.length))
      return {
        entries: await (hasFallback
          ? store.retryPolicy.retryWithin(load, ms)
          : store.retryPolicy.withTimeout(ms, load)),
      }
    } catch (error) {
      if (isRequired) throw error
      return { entries: last ?? [], failure: catchBucketFailure(error) }
    }
  }

  /**
   * Makes sure that a sealed replica has a complete list for the next outage. `renew` reloads an existing list.
   * @throws MirrorError `BUCKET_*`
   */
  async cacheList(address: Address, { renew = false } = {}): Promise<void> {
    const key = this.#source.keyOf(address)
    if (this.#parts.sources.isSealed(address.hostname) && (renew || !(await this.#findLast(key))?.length))
      await this.#load(key)
  }

  /** The last complete listing, also from before a restart. */
  async #findLast(key: RecordKey): Promise<Entry[] | undefined> {
    const known = this.#lists.get(key.join('/'))?.entries
    return known ?? this.#source.schema.array().safeParse(await this.#parts.metadata.get(metadataCacheKey(key))).data
  }

  #load(key: RecordKey): Promise<Entry[]> {
    const { metadata } = this.#parts
    return this.#loads.run(key.join('/'), async () => {
      const entries = await this.#readEntries(await this.#list(key))
      const before = await this.#findLast(key)
      this.#lists.set(key.join('/'), { at: performance.now(), entries })
      if (!isDeepStrictEqual(entries, before ?? [])) await metadata.set(metadataCacheKey(key), entries)
      return entries
    }).done
  }

  async #list(key: RecordKey): Promise<ListedBucketRecord[]> {
    const { store, isUnpublished } = this.#parts
    const address = key.slice(1).join('/')
    const listed: ListedBucketRecord[] = []
    for (const record of await store.records.list(key))
      if (!(await isUnpublished(`${address} ${record.key.at(-1)}`))) listed.push(record)
    return listed
  }

  async #readEntries(records: readonly ListedBucketRecord[]): Promise<Entry[]> {
    const found = new Map<ListedBucketRecord, Entry | undefined>()
    await forEachConcurrently(
      records,
      { concurrency: CONCURRENT_READS, signal: this.#parts.shutdown },
      async (listed) => {
        const known = this.#entries.get(entryCacheKey(listed)) ?? {
          entry: await this.#source.describe(listed.key).catch(skipInvalidBucketRecord),
        }
        this.#entries.set(entryCacheKey(listed), known)
        found.set(listed, known.entry)
      },
    )
    return records.flatMap((listed) => found.get(listed) ?? [])
  }
}

function metadataCacheKey(key: RecordKey): string {
  return `fleet-versions ${key.join('/')}`
}

function entryCacheKey({ key, etag }: ListedBucketRecord): string {
  return `${key.join('/')} ${etag}`
}
