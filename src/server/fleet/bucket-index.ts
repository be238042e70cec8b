import { z } from 'zod'
import { forEachConcurrently } from '../../base/concurrency/for-each-concurrently.ts'
import type { ItemKind } from '../../terraform/protocol/item-address.ts'
import type { Sha256 } from '../../terraform/protocol/package-hash.ts'
import type { CursorPage } from '../cache/cursor-page.ts'
import type { CachedItem } from '../cache/inventory/cached-item.ts'
import { CachedItemIndex, type CachedItemQuery } from '../cache/inventory/item-index.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'
import { type BucketRecordSnapshot, skipInvalidBucketRecord } from '../store/bucket/signed-records.ts'
import type { RecordKey } from '../store/record-store.ts'
import type {
  BucketInventoryRow,
  BucketItemKind,
  BucketRecordSummarizer,
  BucketRecordSummary,
} from './record-summary.ts'

const CONCURRENT_READS = 16
/** The saved index is only a cache by ETag, so a missing or outdated chunk just causes more reads. */
const SAVED_INDEX_KEY = ['index', '1']
const RECORDS_PER_CHUNK = 500
/** The index is saved again when this many records are unsaved, or 5% of all records if that is more. */
const MIN_UNSAVED = 200

const ChunkSchema = z.array(z.tuple([z.array(z.string()), z.string(), z.string()]))

/** Must cover every kind of record that references blobs. A blob that no such record references is deleted. */
export type BucketRecordSummarizersByKind = { readonly [K in BucketItemKind]: BucketRecordSummarizer<K> }

interface Entry {
  readonly etag: string
  /** Missing in entries from the saved index. */
  readonly generation?: number
  /** A `BucketRecordSummary` as JSON, which needs far less memory than objects. Undefined for an invalid record. */
  readonly text: string | undefined
}

type IndexedItem = CachedItem & { readonly entry: Entry }

/** An in-memory index of the records in the bucket, as of the last `update`. */
export class BucketIndex {
  /** Packages and modules. */
  readonly items = new CachedItemIndex()
  /** By name, unsorted. */
  readonly repositories = new Map<string, BucketInventoryRow<'repository'>>()
  /** How long the last `update` took to list the records, in milliseconds. */
  listingMs = 0
  readonly #store: FleetStore
  readonly #summarizers: BucketRecordSummarizersByKind
  /** By key, joined with NUL. */
  readonly #entries = new Map<string, Entry>()
  /** `otherBlobs` of the records that have any. */
  readonly #otherBlobs = new Map<string, readonly string[]>()
  #unsaved = 0

  constructor(store: FleetStore, summarizers: BucketRecordSummarizersByKind) {
    this.#store = store
    this.#summarizers = summarizers
  }

  /** False if a record is invalid, so that the blobs it needs are unknown. */
  get isComplete(): boolean {
    return [...this.#entries.values()].every(({ text }) => text !== undefined)
  }

  /** Returns a function that checks whether any record references a blob. */
  createReferenceCheck(): (digest: string) => boolean {
    const others = new Set([...this.#otherBlobs.values()].flat())
    return (digest) => others.has(digest) || this.items.ownersOf(digest as Sha256).length > 0
  }

  /** Like `CachedItemIndex.page`, but returns complete rows. */
  page<K extends ItemKind>(query: CachedItemQuery & { kind: K }): CursorPage<BucketInventoryRow<K>> {
    const { items, next } = this.items.page(query)
    const rowsOf = ({ entry, name }: IndexedItem) => parseSummary(entry).rows.filter(({ item }) => item === name)
    return { items: (items as IndexedItem[]).flatMap(rowsOf) as BucketInventoryRow<K>[], next }
  }

  /**
   * Lists the records, and reads those that have changed. Calls must not overlap.
   * @throws MirrorError `BUCKET_*`
   */
  async update(signal: AbortSignal): Promise<void> {
    const { records } = this.#store
    if (this.#entries.size === 0) await this.#load()
    const [gone, changed] = [new Set(this.#entries.keys()), [] as RecordKey[]]
    const startedAt = performance.now()
    for (const { root } of Object.values(this.#summarizers)) {
      for await (const { key, etag } of records.scan([root])) {
        gone.delete(key.join('\0'))
        if (this.#entries.get(key.join('\0'))?.etag !== unquoted(etag)) changed.push(key)
      }
    }
    this.listingMs = performance.now() - startedAt
    // A listing may lack the newest records, so only a read shows that one is gone.
    const keys = [...changed, ...Array.from(gone, (name) => name.split('\0'))]
    await forEachConcurrently(keys, { concurrency: CONCURRENT_READS, signal }, async (key) => {
      const before = this.#entries.get(key.join('\0'))
      const state = await records.inspect(key)
      if (this.#entries.get(key.join('\0')) === before) this.#apply(key, state)
      else if (state !== undefined) this.applyIfNewer(key, state)
    })
    if (this.#unsaved >= Math.max(MIN_UNSAVED, this.#entries.size / 20)) {
      this.#unsaved = 0
      this.#store.retryPolicy.runInBackground('save the index of the bucket', this.#save())
    }
  }

  /** Accepts records of any kind. The response to a write can arrive after a read has found a later state. */
  applyIfNewer(key: RecordKey, state: BucketRecordSnapshot): void {
    if (state.generation > (this.#entries.get(key.join('\0'))?.generation ?? 0)) this.#apply(key, state)
  }

  /** `state` is undefined if the record was deleted. */
  #apply(key: RecordKey, state: BucketRecordSnapshot | undefined): void {
    const kind = this.#kindOf(key)
    if (kind === undefined) return
    const summary = state && this.#summarizers[kind].summarize(state.content, { key, writtenAt: state.generation })
    this.#set(
      key,
      state && { etag: unquoted(state.etag), generation: state.generation, text: summary && JSON.stringify(summary) },
    )
    this.#unsaved++
  }

  #kindOf([directory]: RecordKey): BucketItemKind | undefined {
    return (Object.keys(this.#summarizers) as BucketItemKind[]).find(
      (kind) => this.#summarizers[kind].root === directory,
    )
  }

  #set(key: RecordKey, entry: Entry | undefined): void {
    const [name, kind] = [key.join('\0'), this.#kindOf(key)]
    if (kind === undefined) return
    for (const { item } of parseSummary(this.#entries.get(name)).rows)
      this.repositories.delete(item) || this.items.delete(item)
    this.#otherBlobs.delete(name)
    if (entry === undefined) return void this.#entries.delete(name)
    this.#entries.set(name, entry)
    const { rows, otherBlobs } = parseSummary(entry)
    if (otherBlobs.length > 0) this.#otherBlobs.set(name, otherBlobs)
    for (const row of rows) {
      if (!('digest' in row)) this.repositories.set(row.item, row)
      else if (kind !== 'repository') {
        const { item, digest, size, cachedAt } = row
        this.items.set({ name: item, kind, digest, size, cachedAt: Date.parse(cachedAt), entry } as IndexedItem)
      }
    }
  }

  async #load(): Promise<void> {
    const { records } = this.#store
    for (const { key } of await records.list(SAVED_INDEX_KEY)) {
      for (const [recordKey, etag, text] of (await records.read(key, ChunkSchema).catch(skipInvalidBucketRecord)) ?? [])
        this.#set(recordKey, { etag, text })
    }
  }

  /** Sorted, because `CachedItemIndex` adds items fastest at its end. */
  async #save(): Promise<void> {
    const { records } = this.#store
    const names = [...this.#entries.keys()].sort()
    const outdated = new Set((await records.list(SAVED_INDEX_KEY)).map(({ key }) => key.at(-1) ?? ''))
    for (let start = 0; start < names.length; start += RECORDS_PER_CHUNK) {
      const chunk = names.slice(start, start + RECORDS_PER_CHUNK).flatMap((name): z.infer<typeof ChunkSchema> => {
        const { etag = '', text } = this.#entries.get(name) ?? {}
        return text === undefined ? [] : [[name.split('\0'), etag, text]]
      })
      const name = String(start / RECORDS_PER_CHUNK).padStart(5, '0')
      outdated.delete(name)
      await records.update([...SAVED_INDEX_KEY, name], z.unknown(), () => chunk, { repair: true })
    }
    for (const name of outdated) await records.delete([...SAVED_INDEX_KEY, name])
  }
}

function parseSummary(entry: Entry | undefined): BucketRecordSummary {
  return entry?.text === undefined ? { rows: [], otherBlobs: [] } : JSON.parse(entry.text)
}

/** Some servers quote an ETag in headers, but not in listings. */
function unquoted(etag: string): string {
  return etag.replaceAll('"', '')
}
