import { z } from 'zod'
import { UsingOperation } from '../../../admin-api/last-use.ts'

/** The usage of an item that was used at least once. */
export interface RecordedItemUsage {
  /** Milliseconds since 1970. */
  lastUsedAt: number
  hits: number
  /** Undefined if the last use was a client's. */
  lastUsedBy?: UsingOperation | undefined
}

/** Name, time of the last use, hits. */
export const StoredUseRows = z.array(z.tuple([z.string(), z.number(), z.number()]))
type StoredUseRows = z.infer<typeof StoredUseRows>

/** The indexes of the rows that each operation used last. Kept apart, because older releases reject longer rows. */
export const StoredUseOperations = z.record(z.string(), z.array(z.number())).optional()
type StoredUseOperations = z.infer<typeof StoredUseOperations>

/** The form in which the journal and a fleet's bucket store usage. Keeps the order. */
export function encodeStoredUses(uses: readonly (readonly [string, RecordedItemUsage])[]): {
  rows: StoredUseRows
  usedBy: StoredUseOperations
} {
  const usedBy: Record<string, number[]> = {}
  for (const [index, [, { lastUsedBy }]] of uses.entries()) {
    if (lastUsedBy === undefined) continue
    usedBy[lastUsedBy] ??= []
    usedBy[lastUsedBy].push(index)
  }
  const rows = uses.map(([name, use]): StoredUseRows[number] => [name, use.lastUsedAt, use.hits])
  return { rows, usedBy: Object.keys(usedBy).length > 0 ? usedBy : undefined }
}

/** The reverse of `encodeStoredUses`. */
export function decodeStoredUses(rows: StoredUseRows, usedBy: StoredUseOperations): [string, RecordedItemUsage][] {
  const uses = rows.map(([name, lastUsedAt, hits]): [string, RecordedItemUsage] => [name, { lastUsedAt, hits }])
  for (const operation of UsingOperation.options) {
    for (const index of usedBy?.[operation] ?? []) {
      const use = uses[index]?.[1]
      if (use !== undefined) use.lastUsedBy = operation
    }
  }
  return uses
}
