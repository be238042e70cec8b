import { setImmediate as yieldToOthers } from 'node:timers/promises'
import type { PinRequest, PinSet } from '../../admin-api/changes.ts'
import type { Fixed } from '../../admin-api/common.ts'
import { settledWithin } from '../../base/concurrency/deadline.ts'
import { MirrorError } from '../../base/errors.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { namesHost } from '../../terraform/protocol/item-address.ts'
import { formatProviderAddress, type ProviderAddress } from '../../terraform/protocol/provider-address.ts'
import { isRepositoryName } from '../../terraform/protocol/repository-address.ts'
import type { Version } from '../../terraform/protocol/versions/version.ts'
import type { CachedItem } from '../cache/inventory/cached-item.ts'
import { parsePinnedItem } from '../cache/pins/pinned-item.ts'
import type { PinnedSet, PinnedSets } from '../cache/pins/pinned-sets.ts'
import type { RepositoryOperations } from './repositories/repository-operations.ts'

/** Requests get a turn after this many items. */
const ITEMS_AT_ONCE = 5_000
/** How long a request waits for the inventory to load. After that, the counts can be too low. */
const INVENTORY_MS = 30_000

export interface PinsParts {
  readonly sets: PinnedSets
  /** With other replicas, sets are changed here, and `catchUp` brings `sets` up to date. */
  readonly fleet?: (Pick<PinnedSets, 'put' | 'delete'> & { catchUp(): Promise<void> }) | undefined
  readonly inventory: { all(): Iterable<Pick<CachedItem, 'name' | 'size'>>; whenComplete(): Promise<void> }
  /** Undefined if no git repositories are served. */
  readonly repositories?: Pick<RepositoryOperations, 'all'> | undefined
  readonly jobs: { itemsOf(id: string): Promise<readonly string[]> }
  readonly defaultHost: Hostname
  readonly readLockFile: (
    text: string,
    file: string,
  ) => Promise<readonly { readonly address: ProviderAddress; readonly version: Version }[]>
}

/** Lets operators list, create and delete sets of pins. */
export class Pins {
  readonly #parts: PinsParts

  constructor(parts: PinsParts) {
    this.#parts = parts
  }

  /** Sets after the name `after`, sorted. `next` is the `after` of the next page. */
  async list({
    after,
    limit,
  }: {
    readonly after?: string
    readonly limit: number
  }): Promise<{ items: Fixed<PinSet>[]; next?: string }> {
    await this.#parts.fleet?.catchUp()
    const rest = this.#parts.sets.list().filter(({ name }) => after === undefined || name > after)
    const some = rest.slice(0, limit)
    const last = some.at(-1)
    const items = await this.#withStock(some)
    return rest.length > some.length && last !== undefined ? { items, next: last.name } : { items }
  }

  /** @throws MirrorError `ITEM_NOT_FOUND` */
  async get(name: string): Promise<Fixed<PinSet>> {
    await this.#parts.fleet?.catchUp()
    const set = this.#parts.sets.get(name)
    if (set === undefined) throw unknownSet(name)
    return await this.#withStockOf(set)
  }

  /**
   * Creates or replaces a set.
   * @throws MirrorError `REQUEST_INVALID` with every invalid name, and for an empty set;
   *   `CONFIGURATION_FILE_INVALID`, `ITEM_NOT_FOUND` for a job, `STORAGE_*`
   */
  async put(name: string, request: Fixed<PinRequest>): Promise<Fixed<PinSet>> {
    const items = [
      ...readItems(request.items, this.#parts.defaultHost),
      ...(await this.#lockedItems(request.lockFiles)),
    ]
    for (const job of request.jobs) for (const item of await this.#parts.jobs.itemsOf(job)) items.push(item)
    if (items.length === 0) throw invalid(['the lock files, items and jobs of this request name nothing to pin'])
    return await this.#withStockOf(await (this.#parts.fleet ?? this.#parts.sets).put(name, items))
  }

  /** Deletes a set, so that its items may be evicted. @throws MirrorError `ITEM_NOT_FOUND`, `STORAGE_FAILED` */
  async delete(name: string): Promise<void> {
    if (!(await (this.#parts.fleet ?? this.#parts.sets).delete(name))) throw unknownSet(name)
  }

  async #lockedItems(texts: readonly string[]): Promise<string[]> {
    const items: string[] = []
    for (const [index, text] of texts.entries()) {
      const locked = await this.#parts.readLockFile(text, `lockFiles[${index}]`)
      items.push(...locked.map(({ address, version }) => `${formatProviderAddress(address)} ${version}`))
    }
    return items
  }

  async #withStockOf(set: PinnedSet): Promise<Fixed<PinSet>> {
    const [described] = await this.#withStock([set])
    return described ?? { ...set, held: 0, bytes: 0 }
  }

  async #withStock(sets: readonly PinnedSet[]): Promise<Fixed<PinSet>[]> {
    const counts = new Map(sets.map(({ name }) => [name, { held: 0, bytes: 0 }]))
    let looked = 0
    const { inventory, repositories } = this.#parts
    await settledWithin(inventory.whenComplete(), INVENTORY_MS)
    const copies = (await repositories?.all())?.map(({ name, bytes }) => ({ name, size: bytes })) ?? []
    for (const { name, size } of [...inventory.all(), ...copies]) {
      if (++looked % ITEMS_AT_ONCE === 0) await yieldToOthers()
      for (const set of this.#parts.sets.setsOf(name)) {
        const count = counts.get(set)
        if (count === undefined) continue
        count.held += 1
        count.bytes += size
      }
    }
    return sets.map((set) => ({ ...set, held: 0, bytes: 0, ...counts.get(set.name) }))
  }
}

/** @throws MirrorError `REQUEST_INVALID` with every invalid name */
function readItems(texts: readonly string[], defaultHost: Hostname): string[] {
  const problems: string[] = []
  const items = texts.flatMap((text, index) => {
    try {
      return [parsePinnedItem(withHost(text.trim(), defaultHost))]
    } catch (error) {
      if (!(error instanceof MirrorError)) throw error
      problems.push(`body.items[${index}]: ${error.message}`)
      return []
    }
  })
  if (problems.length > 0) throw invalid(problems)
  return items
}

function withHost(text: string, defaultHost: Hostname): string {
  const [address = ''] = text.split(' ', 1)
  return isRepositoryName(address) || namesHost(address) || !address.includes('/') ? text : `${defaultHost}/${text}`
}

function invalid(problems: readonly string[]): MirrorError<'REQUEST_INVALID'> {
  const shown = problems.slice(0, 100)
  return new MirrorError('REQUEST_INVALID', `cannot create this pin set: ${shown.join('; ')}`, { problems: shown })
}

function unknownSet(name: string): MirrorError<'ITEM_NOT_FOUND'> {
  const item = name.slice(0, 100)
  return new MirrorError('ITEM_NOT_FOUND', `there is no pin set ${JSON.stringify(item)}`, { item })
}
