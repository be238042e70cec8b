import { LRUCache } from 'lru-cache'
import { z } from 'zod'
import { forEachConcurrently } from '../../base/concurrency/for-each-concurrently.ts'
import { maxEntries } from '../../base/max-entries.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'

const CONCURRENT_READS = 16

const BundleReferenceSchema = z.object({ bundle: z.object({ digest: z.string() }) })

/**
 * Deletes git bundles from the bucket. Bundles are replaced often, so it reads only the records of repositories, not
 * the whole index.
 */
export class BucketGitBundleRemover {
  readonly #store: FleetStore
  readonly #shutdown: AbortSignal
  /** The bundle digest in each record, or an empty string. By record name and ETag. */
  readonly #referencedDigests = new LRUCache<string, string>(maxEntries(20_000))

  constructor(store: FleetStore, shutdown: AbortSignal) {
    this.#store = store
    this.#shutdown = shutdown
  }

  /**
   * Keeps bundles that a record references, because a fork can have the same bundle.
   * @throws MirrorError `BUCKET_*`
   */
  async delete(digests: Iterable<string>): Promise<void> {
    const { blobs, retryPolicy } = this.#store
    const objects: { name: string; digest: string }[] = []
    for (const digest of digests) objects.push(...(await Array.fromAsync(blobs.list(digest))))
    await blobs.delete(objects, async () => {
      const referenced = await retryPolicy.retryUntilOutageTimeout(() => this.#findReferenced())
      return new Set(objects.filter(({ digest }) => referenced.has(digest)))
    })
  }

  async #findReferenced(): Promise<Set<string>> {
    const { records } = this.#store
    const referenced = new Set<string>()
    await forEachConcurrently(
      records.scan(['git']),
      { concurrency: CONCURRENT_READS, signal: this.#shutdown },
      async ({ key, etag }) => {
        const cacheKey = (state: string): string => `${key.join('/')} ${state.replaceAll('"', '')}`
        const known = this.#referencedDigests.get(cacheKey(etag))
        if (known !== undefined) return void referenced.add(known)
        const state = await records.inspect(key)
        const digest = BundleReferenceSchema.safeParse(state?.content).data?.bundle.digest ?? ''
        referenced.add(digest)
        if (state !== undefined) this.#referencedDigests.set(cacheKey(state.etag), digest)
      },
    )
    return referenced
  }
}
