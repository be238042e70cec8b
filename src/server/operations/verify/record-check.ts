import type { z } from 'zod'
import type { ItemVersion } from '../../../terraform/protocol/item-address.ts'
import { parseSha256OrThrow, type Sha256 } from '../../../terraform/protocol/package-hash.ts'
import { tryParsePlatform } from '../../../terraform/protocol/platform.ts'
import { parseModuleVersion } from '../../../terraform/protocol/versions/version.ts'
import type { ItemRecordSchemas } from '../../cache/inventory/item-records.ts'
import { isSha256Hex } from '../../store/digest.ts'
import type { RecordKey, RecordStore } from '../../store/record-store.ts'

/** The wildcards in patterns of keys. A file with another name is not ours, and must not be repaired or deleted. */
const WILDCARDS: Readonly<Record<string, (name: string) => boolean>> = {
  '*': () => true,
  DIGEST: isSha256Hex,
  PLATFORM: (name) => tryParsePlatform(name) !== undefined,
  VERSION: (name) => parseModuleVersion(name) !== undefined,
}

export interface UnusableRecord {
  readonly key: RecordKey
  /** A `recomputable` record is unreadable too, but nothing is lost, because it is derived from a cached archive. */
  readonly problem: 'unreadable' | 'needless' | 'recomputable'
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
    for await (const key of listMatchingKeys(records, [], [directory, 'DIGEST'])) {
      if (!isCached(parseSha256OrThrow(key[1] ?? ''))) yield { key, problem: 'needless' }
      else if (!(await isReadable(key, schema))) yield { key, problem: 'recomputable' }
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
  const matches = WILDCARDS[first] ?? ((name: string) => name === first)
  for (const name of (await records.children(prefix)).filter(matches)) {
    yield* listMatchingKeys(records, [...prefix, name], rest)
  }
}
