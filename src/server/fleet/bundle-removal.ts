import { LRUCache } from 'lru-cache'
import { z } from 'zod'
import { each } from '../../base/concurrency/each.ts'
import type { SharedStore } from '../store/bucket/shared-store.ts'

const READS_AT_ONCE = 16

const WithBundle = z.object({ bundle: z.object({ digest: z.string() }) })

/** Deletes bundles from the bucket. Bundles are replaced often, so it reads only the records of repositories, not the whole index. */
export class BundleRemoval {
  readonly #store: SharedStore
  readonly #shutdown: AbortSignal
  /** The digest that a record names, or nothing. By name and ETag. */
  readonly #named = new LRUCache<string, string>({ max: 20_000 })

  constructor(store: SharedStore, shutdown: AbortSignal) {
    this.#store = store
    this.#shutdown = shutdown
  }

  /** Keeps those that a record names: a fork can have the same bundle. @throws MirrorError `BUCKET_*` */
  async delete(digests: Iterable<string>): Promise<void> {
    const { blobs, waits } = this.#store
    const objects: { name: string; digest: string }[] = []
    for (const digest of digests) objects.push(...(await Array.fromAsync(blobs.list(digest))))
    await blobs.delete(objects, async () => {
      const named = await waits.patiently(() => this.#findNamed())
      return new Set(objects.filter(({ digest }) => named.has(digest)))
    })
  }

  async #findNamed(): Promise<Set<string>> {
    const { records } = this.#store
    const named = new Set<string>()
    await each(records.scan(['git']), { atOnce: READS_AT_ONCE, signal: this.#shutdown }, async ({ key, etag }) => {
      const nameAt = (state: string): string => `${key.join('/')} ${state.replaceAll('"', '')}`
      const known = this.#named.get(nameAt(etag))
      if (known !== undefined) return void named.add(known)
      const state = await records.inspect(key)
      const digest = WithBundle.safeParse(state?.content).data?.bundle.digest ?? ''
      named.add(digest)
      if (state !== undefined) this.#named.set(nameAt(state.etag), digest)
    })
    return named
  }
}
