import type { z } from 'zod'
import type { ItemVersion } from '../../../terraform/protocol/item-address.ts'
import { parseSha256, type Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type { ItemRecordSchemas } from '../../cache/inventory/item-records.ts'
import type { RecordKey, RecordStore } from '../../store/record-store.ts'

export interface UnusableRecord {
  readonly key: RecordKey
  readonly problem: 'unreadable' | 'needless'
  /** The item that the record belongs to, if that item can be fetched again. */
  readonly use?: ItemVersion | undefined
}

/**
 * Reads every record, and yields those that are unreadable or derived from an archive that is no longer cached.
 * @throws MirrorError `STORAGE_FAILED`
 */
export async function* findUnusableRecords(
  { records, itemRecords }: { records: RecordStore; itemRecords: readonly ItemRecordSchemas[] },
  isCached: (digest: Sha256) => boolean,
): AsyncIterable<UnusableRecord> {
  const isReadable = async (key: RecordKey, schema: z.ZodType) => schema.safeParse(await records.get(key)).success
  for (const kind of itemRecords) {
    for (const [pattern, schema] of Object.entries(kind.schemas)) {
      for await (const key of listMatchingKeys(records, [], pattern.split('/'))) {
        if (!(await isReadable(key, schema))) yield { key, problem: 'unreadable', use: kind.ownerOf(key) }
      }
    }
  }
  for (const [directory, schema] of itemRecords.flatMap(({ derivedSchemas }) => Object.entries(derivedSchemas))) {
    for await (const key of listMatchingKeys(records, [], [directory, '*'])) {
      const digest = parseSha256(key[1] ?? '')
      if (digest === undefined || !isCached(digest)) yield { key, problem: 'needless' }
      else if (!(await isReadable(key, schema))) yield { key, problem: 'unreadable' }
    }
  }
}

async function* listMatchingKeys(
  records: RecordStore,
  prefix: RecordKey,
  [first, ...rest]: readonly string[],
): AsyncIterable<RecordKey> {
  if (first === undefined) {
    yield prefix
    return
  }
  const names = await records.children(prefix)
  for (const name of first === '*' ? names : names.filter((each) => each === first)) {
    yield* listMatchingKeys(records, [...prefix, name], rest)
  }
}
