import { ConcurrencyLimit } from './concurrency-limit.ts'

/** One `ConcurrencyLimit` for each key. A key takes memory only while it has actions that run or wait. */
export class KeyedConcurrencyLimit {
  readonly #maxPerKey: number
  readonly #active = new Map<string, { readonly limit: ConcurrencyLimit; actions: number }>()

  constructor(maxPerKey: number) {
    this.#maxPerKey = maxPerKey
  }

  async run<T>(key: string, action: () => Promise<T>, isBackground?: () => boolean): Promise<T> {
    const entry = this.#active.get(key) ?? { limit: new ConcurrencyLimit(this.#maxPerKey), actions: 0 }
    this.#active.set(key, entry)
    entry.actions += 1
    try {
      return await entry.limit.run(action, isBackground)
    } finally {
      entry.actions -= 1
      if (entry.actions === 0) this.#active.delete(key)
    }
  }
}
