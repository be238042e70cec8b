import { settledWithin } from '../../base/concurrency/deadline.ts'
import { inBatches } from '../../base/concurrency/in-batches.ts'
import { formatItemName, type ItemAddress } from '../../terraform/protocol/item-address.ts'
import type { Published, PublishedItem } from '../operations/published.ts'
import type { ReleaseSource } from './releases.ts'

/** As long as clients get the same version list. */
const MIN_REUSE_MS = 2_000
/** At most about one part in this many of the time is spent on reading a large origin. */
const REST_FACTOR = 10
/** The first reading checks every archive, and takes much longer than the next. */
const MAX_REST_MS = 15_000
/** After this time, a caller gets the previous result. */
const PATIENCE_MS = 1_000

/** Remembers for a few seconds what an in-house origin has. It costs nothing until it is used. */
export class PublishedIndex {
  readonly #read: () => Promise<Published>
  #state: { last?: { published: Published; freshUntil: number }; reading?: Promise<Published> | undefined } = {}

  constructor(read: () => Promise<Published>) {
    this.#read = read
  }

  /** @throws what `read` throws */
  async recent(): Promise<Published> {
    const state = this.#state
    const { last } = state
    if (last !== undefined && performance.now() < last.freshUntil) return last.published
    const update = async (): Promise<Published> => {
      const startedAt = performance.now()
      const published = await this.#read()
      const restMs = Math.min(MAX_REST_MS, REST_FACTOR * (performance.now() - startedAt))
      state.last = { published, freshUntil: Math.max(startedAt + MIN_REUSE_MS, performance.now() + restMs) }
      return published
    }
    state.reading ??= update().finally(() => {
      state.reading = undefined
    })
    const { reading } = state
    return last === undefined || (await settledWithin(reading, PATIENCE_MS)) ? await reading : last.published
  }

  /** The next result includes every change until now. */
  forget(): void {
    this.#state = {}
  }
}

/** The packages and module versions that a source serves under these addresses. */
export async function listItems(source: ReleaseSource, addresses: readonly ItemAddress[]): Promise<PublishedItem[]> {
  const itemsOf = async (item: ItemAddress): Promise<PublishedItem[]> => {
    const { kind } = item
    if (kind === 'module') {
      const releases = (await source.modules(item.address)).filter(({ isComplete }) => isComplete)
      return releases.map(({ version, publishedAt, size = 0 }) => {
        return { name: formatItemName({ ...item, version }), kind, size, publishedAt }
      })
    }
    return (await source.providers(item.address)).flatMap(({ version, publishedAt, packages }) =>
      packages.map(({ platform, size }) => {
        return { name: formatItemName({ ...item, version, platform }), kind, size, publishedAt }
      }),
    )
  }
  return (await Array.fromAsync(inBatches(addresses, itemsOf))).flat()
}
