/**
 * Blobs that a record is about to refer to. They must not be deleted before the record is written. To write such a record,
 * first `keep` its blobs, then check that they are there. To delete a blob, use `unlessPending`.
 */
export class PendingBlobs {
  readonly #kept = new Map<string, number>()
  readonly #removals = new Map<string, Promise<void>>()

  /** Once this resolves, no one deletes these blobs until the result is disposed of. */
  async keep(digests: Iterable<string>): Promise<Disposable> {
    const kept = [...digests]
    // Marked first, so that no new removal starts; then wait for the running ones.
    for (const digest of kept) this.#kept.set(digest, (this.#kept.get(digest) ?? 0) + 1)
    let isReleased = false
    const release = (): void => {
      if (isReleased) return
      isReleased = true
      for (const digest of kept) this.#release(digest)
    }
    await Promise.all(kept.map((digest) => this.#removals.get(digest)))
    return { [Symbol.dispose]: release }
  }

  /** True while a record is about to refer to the blob. */
  has(digest: string): boolean {
    return this.#kept.has(digest)
  }

  /**
   * Runs `remove` while no one can keep the blob. If the blob is kept, or is being removed already, returns undefined
   * without running it. @throws what `remove` throws
   */
  async unlessPending<T>(digest: string, remove: () => Promise<T>): Promise<T | undefined> {
    if (this.#kept.has(digest) || this.#removals.has(digest)) return undefined
    const done = Promise.withResolvers<void>()
    this.#removals.set(digest, done.promise)
    try {
      return await remove()
    } finally {
      this.#removals.delete(digest)
      done.resolve()
    }
  }

  #release(digest: string): void {
    const count = this.#kept.get(digest) ?? 0
    if (count > 1) this.#kept.set(digest, count - 1)
    else this.#kept.delete(digest)
  }
}
