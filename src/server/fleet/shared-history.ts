import { isDeepStrictEqual } from 'node:util'
import { LRUCache } from 'lru-cache'
import { type FleetHistory, History } from '../mirror/visibility/version-history.ts'
import { isBucketFailure } from '../store/bucket/bucket.ts'
import type { RecordKey } from '../store/record-store.ts'
import type { FleetParts } from './fleet-parts.ts'

/** When any replica first saw each version, so that a waiting time neither starts again nor is skipped at a new replica. */
export class SharedHistory implements FleetHistory {
  readonly #parts: FleetParts
  readonly #recent = new LRUCache<string, true>({ max: 1_000 })

  constructor(parts: FleetParts) {
    this.#parts = parts
  }

  isDue(key: RecordKey): boolean {
    return !this.#recent.has(key.join('/'))
  }

  async exchange(
    key: RecordKey,
    own: History,
    { change, isNeeded }: Parameters<FleetHistory['exchange']>[2],
  ): Promise<History> {
    const { store, sources, freshForMs } = this.#parts
    const { records, waits, timing } = store
    // Clients wait for the read alone. If another replica writes first, the dates differ by that moment until the next exchange.
    const update = (): Promise<History> => {
      const read = Promise.withResolvers<History>()
      const join = (shared: History = { format: 1, published: {} }): History | undefined => {
        const joined = change(joinHistories(shared, own))
        read.resolve(joined)
        return isDeepStrictEqual(joined, shared) ? undefined : joined
      }
      const updating = records.update(key, History, join, { repair: own.appeared !== undefined })
      waits.later(`share ${key.join('/')}`, updating)
      updating.catch(read.reject)
      return read.promise
    }
    const history = await waits.firmly(update).catch((error: unknown) => {
      if (isNeeded || !isBucketFailure(error)) throw error
      return change(own)
    })
    const [, , host = ''] = key
    const ttl = Math.ceil(Math.max(timing.syncEvery, sources.isSealed(host) ? 0 : freshForMs))
    this.#recent.set(key.join('/'), true, { ttl })
    return history
  }
}

/** The earliest sighting counts. But 0 only says that a version was in someone's first list, so any real date beats it. */
function joinHistories(shared: History, own: History): History {
  const published = { ...own.published, ...shared.published }
  if (shared.appeared === undefined && own.appeared === undefined) return { ...shared, published }
  const appeared = { ...shared.appeared }
  for (const [version, at] of Object.entries(own.appeared ?? {})) {
    const other = appeared[version] ?? 0
    appeared[version] = Math.min(at, other) || Math.max(at, other)
  }
  return { ...shared, appeared, published }
}
