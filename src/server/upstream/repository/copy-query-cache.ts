import { LRUCache } from 'lru-cache'
import { computeCopyFingerprint } from './copy-fingerprint.ts'

/**
 * The result of one git command for each copy, as long as the copy's files stay the same. A replica compares its refs
 * with the bucket after every check of the host, and starting git for that would cost more than the check.
 */
export class CopyQueryCache<T> {
  readonly #results: LRUCache<string, { readonly fingerprint: string; readonly value: T }>

  /** `countEntries`: how many refs a result has. */
  constructor(maxEntries: number, countEntries: (value: T) => number = () => 0) {
    this.#results = new LRUCache({ maxSize: maxEntries, sizeCalculation: ({ value }) => 1 + countEntries(value) })
  }

  /** @throws any error from `query` */
  async get(copy: string, query: () => Promise<T>): Promise<T> {
    const readFingerprint = () => computeCopyFingerprint(copy, '').catch(() => undefined)
    const fingerprint = await readFingerprint()
    const last = this.#results.get(copy)
    if (last !== undefined && last.fingerprint === fingerprint) return last.value
    const value = await query()
    // Otherwise an update has run meanwhile, and the result may be from before or after it.
    const isUnchanged = fingerprint !== undefined && fingerprint === (await readFingerprint())
    if (isUnchanged) this.#results.set(copy, { fingerprint, value })
    return value
  }
}
