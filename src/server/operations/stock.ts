import type { ItemKind } from '../../terraform/protocol/item-address.ts'
import type { Inventory } from '../cache/inventory/inventory.ts'
import type { ItemQuery } from '../cache/inventory/item-index.ts'
import type { Usage } from '../cache/inventory/usage.ts'
import type { ListPage } from '../cache/list-page.ts'
import type { PinnedSets } from '../cache/pins/pinned-sets.ts'
import type { Kind, Rows, UsageOf } from './kinds/kind.ts'

export type StockQuery = Omit<ItemQuery, 'kind'>

/** A page of what the bucket of a fleet had at `indexedAt`. */
export type FleetPage<Row> = ListPage<Row> & { readonly indexedAt: string }

export interface StockParts {
  readonly inventory: Inventory
  readonly kinds: { readonly [K in ItemKind]: Pick<Kind<K>, 'describe'> }
  readonly usage: Pick<Usage, 'of'>
  readonly pins: Pick<PinnedSets, 'setsOf'>
}

/**
 * Lists cached items with all details. The inventory selects a page's rows, and only their records are read. Paging
 * never skips or repeats an item that stays cached.
 */
export class Stock {
  readonly #parts: StockParts

  constructor(parts: StockParts) {
    this.#parts = parts
  }

  /**
   * Lists items of one kind by name. Waits until the inventory is complete, which is slow only if its file was lost.
   * @throws MirrorError `STORAGE_FAILED`, or the reason of `signal`
   */
  async list<K extends ItemKind>(kind: K, query: StockQuery, signal: AbortSignal): Promise<ListPage<Rows[K]>> {
    const { inventory, kinds } = this.#parts
    await inventory.whenComplete(signal)
    const { items, next } = inventory.page({ ...query, kind })
    return { items: await kinds[kind].describe(items, (name) => describeUse(this.#parts, name)), next }
  }
}

/** The usage and pins in the row of an item. */
export function describeUse({ usage, pins }: Pick<StockParts, 'usage' | 'pins'>, name: string): ReturnType<UsageOf> {
  const { lastUsedAt, hits } = usage.of(name)
  const time = lastUsedAt === undefined ? null : new Date(lastUsedAt).toISOString()
  return { lastUsedAt: time, hits, pins: [...pins.setsOf(name)] }
}
