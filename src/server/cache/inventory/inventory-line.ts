import { z } from 'zod'
import { findKind } from '../../../terraform/protocol/item-address.ts'
import { sha256 } from '../stored-record.ts'
import type { CachedItem } from './cached-item.ts'

/*
 * The lines of the journal of the inventory, one JSON object each. A snapshot begins with the number of its format, and the
 * changes since follow it. If a name occurs again, the last line counts.
 */

const FORMAT = 1
const DIGESTS_PER_LINE = 50

const itemLine = z.object({
  item: z.string(),
  digest: sha256,
  size: z.number(),
  cachedAt: z.number(),
  earlier: z.array(sha256).exactOptional(),
})

/**
 * One line: a snapshot begins, this item is cached, this one is not cached any more, this record is about to change, these
 * blobs are evidence.
 */
export type InventoryLine =
  | { readonly format: number }
  | z.input<typeof itemLine>
  | { readonly gone: string }
  | { readonly changing: string }
  | { readonly evidence: readonly string[] }

/** A line that was read. */
export type InventoryFact =
  | { readonly kind: 'start' }
  | { readonly kind: 'cached'; readonly item: CachedItem }
  | { readonly kind: 'gone' | 'changing'; readonly name: string }
  | { readonly kind: 'evidence'; readonly digests: z.output<typeof sha256>[] }

const line = z.union([
  itemLine.transform(({ item, ...rest }): InventoryFact | undefined => {
    const kind = findKind(item)
    return kind && { kind: 'cached', item: { name: item, kind, ...rest } }
  }),
  z.object({ gone: z.string() }).transform(({ gone }): InventoryFact => ({ kind: 'gone', name: gone })),
  z.object({ changing: z.string() }).transform(({ changing }): InventoryFact => ({ kind: 'changing', name: changing })),
  z
    .object({ evidence: z.array(sha256) })
    .transform(({ evidence }): InventoryFact => ({ kind: 'evidence', digests: evidence })),
  z.object({ format: z.literal(FORMAT) }).transform((): InventoryFact => ({ kind: 'start' })),
])

/** Reads a line; undefined if it has another format. */
export function parseInventoryLine(entry: unknown): InventoryFact | undefined {
  return line.safeParse(entry).data
}

/** The line for a cached item, or for a name that is not cached any more. */
export function lineOf(name: string, item: CachedItem | undefined): InventoryLine {
  if (item === undefined) return { gone: name }
  const { digest, size, cachedAt, earlier } = item
  return { item: name, digest, size, cachedAt, ...(earlier === undefined ? {} : { earlier: [...earlier] }) }
}

/** A complete snapshot. `changing` are the names whose records are being written right now. */
export function* snapshotLines(
  items: readonly CachedItem[],
  facts: { readonly evidence: readonly string[]; readonly changing: readonly string[] },
): Iterable<InventoryLine> {
  yield { format: FORMAT }
  for (const item of items) yield lineOf(item.name, item)
  for (let index = 0; index < facts.evidence.length; index += DIGESTS_PER_LINE) {
    yield { evidence: facts.evidence.slice(index, index + DIGESTS_PER_LINE) }
  }
  for (const name of facts.changing) yield { changing: name }
}
