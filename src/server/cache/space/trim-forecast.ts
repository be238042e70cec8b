import { settledWithin } from '../../../base/concurrency/deadline.ts'
import { withEventLoopYields } from '../../../base/concurrency/event-loop.ts'
import { nextPoll } from '../../../base/concurrency/next-poll.ts'
import type { CacheInventory } from '../inventory/inventory.ts'
import { toPinKey } from '../pins/pinned-item.ts'
import type { EvictableItem } from './eviction-order.ts'
import { type FullOfPinsParts, isAnyItemKept, isCacheFullOfPins } from './full-of-pins.ts'
import type { DiskSpaceLedger } from './space-ledger.ts'

/** Together with an import's search for gaps, this stays below the 60 s that reverse proxies wait for a response. */
const WAIT_MS = 15_000
const POLL_MS = 50

export interface TrimForecastParts extends FullOfPinsParts {
  readonly ledger: FullOfPinsParts['ledger'] & Pick<DiskSpaceLedger, 'isTrimDue' | 'reevaluate'>
  readonly inventory: FullOfPinsParts['inventory'] & Pick<CacheInventory, 'get'>
  /** How long `waitForTrim` waits, in milliseconds. Default 15,000. */
  readonly waitMs?: number
}

/** The last items of a warm or an import can start a trim, which would evict its items just after it has succeeded. */
export class TrimForecast {
  readonly #parts: TrimForecastParts

  constructor(parts: TrimForecastParts) {
    this.#parts = parts
  }

  /** The items that a trim may evict. An open one counts too, because a new archive is open until it has its `h1:`. */
  listEvictable(names: readonly string[]): Promise<string[]> {
    return Array.fromAsync(this.#findEvictable(names))
  }

  /** Waits while a trim is due and may evict any of these items. Also returns at the time limit or the signal. */
  async waitForTrim(names: readonly string[], signal: AbortSignal): Promise<void> {
    const { ledger, waitMs = WAIT_MS } = this.#parts
    const limit = AbortSignal.any([signal, AbortSignal.timeout(waitMs)])
    const wait = async (): Promise<void> => {
      while ((await ledger.isTrimDue()) && (await this.#hasEvictable(names))) {
        ledger.reevaluate()
        if (!(await nextPoll(limit, POLL_MS))) return
      }
    }
    await settledWithin(wait(), waitMs)
  }

  /**
   * After `waitForTrim`, the items that are left only because they are open, as during a slow download. Empty if
   * evicting other items can still end the trim.
   */
  async listWithoutRoom(names: readonly string[]): Promise<string[]> {
    const { ledger, pins } = this.#parts
    // The ledger's figures are those of the last run until the cache is measured, and `isTrimDue` would wait for that.
    if (ledger.used === undefined || !(await ledger.isTrimDue())) return []
    const keys = new Set(names.map(toPinKey))
    const isPinned = (name: string): boolean => pins.isPinned(name) || keys.has(toPinKey(name))
    return (await isCacheFullOfPins({ ...this.#parts, pins: { isPinned } })) ? await this.listEvictable(names) : []
  }

  async #hasEvictable(names: readonly string[]): Promise<boolean> {
    for await (const _ of this.#findEvictable(names)) return true
    return false
  }

  async *#findEvictable(names: readonly string[]): AsyncGenerator<string> {
    const { inventory, listRepositories } = this.#parts
    // The name of a repository's copy can differ in case.
    const copies = Map.groupBy(await listRepositories(), ({ name }) => toPinKey(name))
    for await (const name of withEventLoopYields(names)) {
      const archive = inventory.get(name)
      const owners: readonly EvictableItem[] | undefined = archive
        ? inventory.ownersOf(archive.digest)
        : copies.get(toPinKey(name))
      if (owners !== undefined && !(await isAnyItemKept(owners, this.#parts))) yield name
    }
  }
}
