import type { CachedRepository } from '../../admin-api/inventory.ts'
import type { ItemKind } from '../../terraform/protocol/item-address.ts'
import type { ListingRowByKind } from '../operations/kinds/kind.ts'
import type { RecordKey } from '../store/record-store.ts'

/** The kinds of items whose archives the bucket stores. */
export type BucketItemKind = ItemKind | 'repository'

/** A row of a listing without usage and pins, which change independently of the record. */
export type BucketInventoryRow<K extends BucketItemKind = BucketItemKind> = {
  [Each in K]: Omit<
    (ListingRowByKind & { repository: CachedRepository })[Each],
    'lastUsedAt' | 'lastUsedBy' | 'hits' | 'pins'
  >
}[K]

/** The part of a record that the bucket index stores. */
export interface BucketRecordSummary<K extends BucketItemKind = BucketItemKind> {
  /** The items whose archives are in the bucket. */
  readonly rows: BucketInventoryRow<K>[]
  /** Blobs that the record needs besides the `digest` of its rows. */
  readonly otherBlobs: string[]
}

/** Locates and summarizes the records of one kind, for the bucket index. */
export interface BucketRecordSummarizer<K extends BucketItemKind> {
  /** The bucket directory that contains these records. */
  readonly root: string
  /** `writtenAt` is in milliseconds since 1970. Undefined if the content is not such a record. */
  summarize(content: unknown, record: { key: RecordKey; writtenAt: number }): BucketRecordSummary<K> | undefined
}

/** The summary of a record that needs no blob. */
export const EMPTY_BUCKET_RECORD_SUMMARY: BucketRecordSummary<never> = { rows: [], otherBlobs: [] }

export function getBucketRecordBlobDigests({ rows, otherBlobs }: BucketRecordSummary): string[] {
  return [...rows.flatMap((row) => ('digest' in row ? row.digest : [])), ...otherBlobs]
}
