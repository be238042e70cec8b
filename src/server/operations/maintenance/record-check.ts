import type { z } from 'zod'
import type { ItemVersion } from '../../../terraform/protocol/item-address.ts'
import { parseSha256, type Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type { RecordSchemas } from '../../cache/inventory/item-records.ts'
import type { RecordKey, RecordStore } from '../../store/record-store.ts'

/** A record that is of no use. */
export interface RecordTrouble {
  readonly key: RecordKey
  readonly problem: 'unreadable' | 'needless'
  /** What it belongs to, if that can be fetched again. */
  readonly use?: ItemVersion | undefined
}

/**
 * Reads every record. Yields those that are unreadable, and those that were computed from an archive that is not cached any
 * more (see `isCached`).
 * @throws MirrorError `STORAGE_FAILED`
 */
export async function* checkRecords(
  { records, itemRecords }: { records: RecordStore; itemRecords: readonly RecordSchemas[] },
  isCached: (digest: Sha256) => boolean,
): AsyncIterable<RecordTrouble> {
  const isReadable = async (key: RecordKey, schema: z.ZodType) => schema.safeParse(await records.get(key)).success
  for (const kind of itemRecords) {
    for (const [pattern, schema] of Object.entries(kind.schemas)) {
      for await (const key of matching(records, [], pattern.split('/'))) {
        if (!(await isReadable(key, schema))) yield { key, problem: 'unreadable', use: kind.ownerOf(key) }
      }
    }
  }
  for (const [directory, schema] of itemRecords.flatMap(({ derivedSchemas }) => Object.entries(derivedSchemas))) {
    for await (const key of matching(records, [], [directory, '*'])) {
      const digest = parseSha256(key[1] ?? '')
      if (digest === undefined || !isCached(digest)) yield { key, problem: 'needless' }
      else if (!(await isReadable(key, schema))) yield { key, problem: 'unreadable' }
    }
  }
}

async function* matching(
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
    yield* matching(records, [...prefix, name], rest)
  }
}
