import { z } from 'zod'
import { detectItemKind } from '../../../terraform/protocol/item-address.ts'
import { storedSha256Schema } from '../stored-record.ts'
import type { CachedItem } from './cached-item.ts'

/**
 * The inventory journal has one JSON object per line. A snapshot starts with this format number, and later changes
 * follow the snapshot. If a name occurs again, the last line wins.
 */

const FORMAT = 1
const DIGESTS_PER_LINE = 50

const itemLineSchema = z.object({
  item: z.string(),
  digest: storedSha256Schema,
  size: z.number(),
  cachedAt: z.number(),
  earlier: z.array(storedSha256Schema).exactOptional(),
})

/**
 * One journal line: the start of a snapshot, a cached item, a removed item, a record that is about to change, or the
 * digests of verification files.
 */
export type InventoryJournalLine =
  | { readonly format: number }
  | z.input<typeof itemLineSchema>
  | { readonly gone: string }
  | { readonly changing: string }
  | { readonly evidence: readonly string[] }

/** A parsed journal line. */
export type InventoryJournalEntry =
  | { readonly kind: 'start' }
  | { readonly kind: 'cached'; readonly item: CachedItem }
  | { readonly kind: 'gone' | 'changing'; readonly name: string }
  | { readonly kind: 'evidence'; readonly digests: z.output<typeof storedSha256Schema>[] }

const lineSchema = z.union([
  itemLineSchema.transform(({ item, ...rest }): InventoryJournalEntry | undefined => {
    const kind = detectItemKind(item)
    return kind && { kind: 'cached', item: { name: item, kind, ...rest } }
  }),
  z.object({ gone: z.string() }).transform(({ gone }): InventoryJournalEntry => ({ kind: 'gone', name: gone })),
  z
    .object({ changing: z.string() })
    .transform(({ changing }): InventoryJournalEntry => ({ kind: 'changing', name: changing })),
  z
    .object({ evidence: z.array(storedSha256Schema) })
    .transform(({ evidence }): InventoryJournalEntry => ({ kind: 'evidence', digests: evidence })),
  z.object({ format: z.literal(FORMAT) }).transform((): InventoryJournalEntry => ({ kind: 'start' })),
])

/** Reads a line; undefined if it has another format. */
export function parseInventoryJournalLine(entry: unknown): InventoryJournalEntry | undefined {
  return lineSchema.safeParse(entry).data
}

/** The line for a cached item, or for a name that is not cached any more. */
export function toInventoryJournalLine(name: string, item: CachedItem | undefined): InventoryJournalLine {
  if (item === undefined) return { gone: name }
  const { digest, size, cachedAt, earlier } = item
  return { item: name, digest, size, cachedAt, ...(earlier === undefined ? {} : { earlier: [...earlier] }) }
}

/** A complete snapshot. `changing` are the names whose records are being written right now. */
export function* toInventorySnapshotLines(
  items: readonly CachedItem[],
  state: { readonly evidence: readonly string[]; readonly changing: readonly string[] },
): Iterable<InventoryJournalLine> {
  yield { format: FORMAT }
  for (const item of items) yield toInventoryJournalLine(item.name, item)
  for (let index = 0; index < state.evidence.length; index += DIGESTS_PER_LINE) {
    yield { evidence: state.evidence.slice(index, index + DIGESTS_PER_LINE) }
  }
  for (const name of state.changing) yield { changing: name }
}
