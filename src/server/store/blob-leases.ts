import { BlobClients } from './blob-clients.ts'

/**
 * Tracks which blobs are in use, that is being read or just written. Eviction locks readers out of a blob before it deletes
 * it. That fails for blobs in use, because the disk frees a deleted file only after it is closed.
 */
export class BlobLeases {
  /** Called when the last lease of a blob ends: from then on it may be deleted. */
  onReleased: () => void = () => undefined
  readonly #leases = new Map<string, Set<BlobClients>>()
  readonly #locks = new Map<string, PromiseWithResolvers<void>>()

  /** Takes a lease, after waiting while readers are locked out. If they are not, the lease is taken before this returns. */
  async lease(digest: string, clients = new BlobClients()): Promise<Disposable> {
    for (let lock = this.#locks.get(digest); lock !== undefined; lock = this.#locks.get(digest)) {
      await lock.promise
    }
    this.#leases.set(digest, (this.#leases.get(digest) ?? new Set()).add(clients))
    return once(() => this.#release(digest, clients))
  }

  isLeased(digest: string): boolean {
    return this.#leases.has(digest)
  }

  /** Disconnects the clients of one blob that only slow clients use, and returns its digest. Their leases end shortly after. */
  dropSlowClients(isEvictable: (digest: string) => boolean): string | undefined {
    for (const [digest, leases] of this.#leases) {
      if (![...leases].every(({ areSlow }) => areSlow) || !isEvictable(digest)) continue
      for (const clients of leases) clients.drop()
      return digest
    }
    return undefined
  }

  /** Keeps readers away from a blob until the result is disposed of; undefined if it is in use, or locked already. */
  lockOut(digest: string): Disposable | undefined {
    if (this.#leases.has(digest) || this.#locks.has(digest)) return undefined
    const lock = Promise.withResolvers<void>()
    this.#locks.set(digest, lock)
    return once(() => {
      this.#locks.delete(digest)
      lock.resolve()
    })
  }

  #release(digest: string, clients: BlobClients): void {
    const leases = this.#leases.get(digest)
    leases?.delete(clients)
    if (leases?.size !== 0) return
    this.#leases.delete(digest)
    this.onReleased()
  }
}

function once(action: () => void): Disposable {
  let done = false
  return {
    [Symbol.dispose]: () => {
      if (done) return
      done = true
      action()
    },
  }
}
