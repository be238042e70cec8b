import type { CachedRepository } from '../../admin-api/stock.ts'
import type { ItemKind } from '../../terraform/protocol/item-address.ts'
import type { Rows } from '../operations/kinds/kind.ts'
import type { RecordKey } from '../store/record-store.ts'

/** The kinds of items whose archives the bucket stores. */
export type StoredKind = ItemKind | 'repository'

/** A row of a listing without usage and pins, which change independently of the record. */
export type StoredRow<K extends StoredKind = StoredKind> = {
  [Each in K]: Omit<(Rows & { repository: CachedRepository })[Each], 'lastUsedAt' | 'hits' | 'pins'>
}[K]

/** The part of a record that the bucket index stores. */
export interface RecordSummary<K extends StoredKind = StoredKind> {
  /** The items whose archives are in the bucket. */
  readonly rows: StoredRow<K>[]
  /** Blobs that the record needs besides the `digest` of its rows. */
  readonly otherBlobs: string[]
}

/** The records of one kind in the bucket. */
export interface IndexedKind<K extends StoredKind> {
  /** The bucket directory that contains these records. */
  readonly root: string
  /** `writtenAt` is in milliseconds since 1970. Undefined if the content is not such a record. */
  summarize(content: unknown, record: { key: RecordKey; writtenAt: number }): RecordSummary<K> | undefined
}

/** The summary of a record that needs no blob. */
export const NOTHING_STORED: RecordSummary<never> = { rows: [], otherBlobs: [] }

export function blobsIn({ rows, otherBlobs }: RecordSummary): string[] {
  return [...rows.flatMap((row) => ('digest' in row ? row.digest : [])), ...otherBlobs]
}
