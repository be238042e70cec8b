import type { Log } from '../../../base/log.ts'
import { formatRepositoryAddress, type RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import type { ItemUsageTracker } from '../../cache/inventory/item-usage-tracker.ts'
import type { CacheEvictionObserver } from '../../cache/observer.ts'
import type { PinSetStore } from '../../cache/pins/pin-set-store.ts'
import type { OnlyCopyLookup } from '../../cache/space/eviction-order.ts'
import type { PinnedCopySource } from '../../cache/space/pinned-copy-evictor.ts'
import type {
  GitRepositoryStore,
  RepositoryHealthRecorder,
  StoredGitRepository,
} from '../../upstream/git-repository-store.ts'

export interface RepositoryDiskSpaceTrackerParts {
  readonly gitStore: Pick<GitRepositoryStore, 'list' | 'touch' | 'delete'>
  readonly pins: Pick<PinSetStore, 'isPinned'>
  readonly onlyCopies: OnlyCopyLookup<NamedRepositoryCopy>
  readonly usage: Pick<ItemUsageTracker, 'of' | 'forget'>
  readonly health: Pick<RepositoryHealthRecorder, 'repositoryRemoved'>
  readonly observer: Pick<CacheEvictionObserver, 'evicted'>
  /** Called with the disk space of all copies, in bytes, after every change. */
  readonly onChange: (bytes: number) => void
  readonly now: () => number
  readonly log: Log
}

export interface NamedRepositoryCopy extends StoredGitRepository {
  readonly name: string
}

/** The disk space of git repositories. Each is evicted as a whole, the least recently used one first. */
export class RepositoryDiskSpaceTracker {
  readonly #parts: RepositoryDiskSpaceTrackerParts
  readonly #known = new Map<string, NamedRepositoryCopy>()
  /** How many requests and fetches use a copy now. */
  readonly #uses = new Map<string, number>()
  readonly #deleting = new Map<string, Promise<unknown>>()
  #loading: Promise<void> | undefined
  #evicting: Promise<number> | undefined

  constructor(parts: RepositoryDiskSpaceTrackerParts) {
    this.#parts = parts
  }

  get isBusy(): boolean {
    return this.#uses.size > 0
  }

  /** The bytes of pinned repositories and of known only copies. */
  get keptBytes(): number {
    const { pins, onlyCopies } = this.#parts
    const kept = [...this.#known.values()].filter((copy) => pins.isPinned(copy.name) || onlyCopies.peek(copy))
    return kept.reduce((sum, { bytes }) => sum + bytes, 0)
  }

  /** Adds up the copies of earlier processes, once. Never rejects. */
  load(): Promise<void> {
    this.#loading ??= this.#load()
    return this.#loading
  }

  /** The copies whose names start with `prefix`, ignoring case, sorted. A trailing space selects an exact name. */
  async list(prefix = ''): Promise<NamedRepositoryCopy[]> {
    await this.load()
    const start = prefix.toLowerCase()
    const copies = [...this.#known.values()].filter(({ name }) => `${name} `.toLowerCase().startsWith(start))
    return copies.sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  /** The copy of a repository, if it is cached. */
  async find(address: RepositoryAddress): Promise<NamedRepositoryCopy | undefined> {
    await this.load()
    return this.#known.get(formatRepositoryAddress(address))
  }

  /** Runs work that needs a copy, which is not evicted meanwhile. */
  async use<T>(address: RepositoryAddress, work: () => Promise<T>): Promise<T> {
    const name = formatRepositoryAddress(address)
    this.#uses.set(name, (this.#uses.get(name) ?? 0) + 1)
    try {
      await this.#deleting.get(name)
      return await work()
    } finally {
      const left = (this.#uses.get(name) ?? 1) - 1
      if (left > 0) this.#uses.set(name, left)
      else this.#uses.delete(name)
    }
  }

  /** Measures a copy after it was fetched. */
  async measure(address: RepositoryAddress): Promise<void> {
    const name = formatRepositoryAddress(address)
    const copy = await this.#parts.gitStore.touch(address)
    if (copy === undefined) this.#forget(address)
    else this.#known.set(name, { ...copy, name, usedAt: this.#parts.now() })
    this.#report()
  }

  /** Deletes a copy, even if it is pinned or in use. Returns the freed bytes. */
  async delete(address: RepositoryAddress): Promise<number> {
    const name = formatRepositoryAddress(address)
    const deleted = this.#parts.gitStore.delete(address)
    this.#deleting.set(name, Promise.allSettled([deleted]))
    await deleted.finally(() => this.#deleting.delete(name))
    const bytes = this.#known.get(name)?.bytes ?? 0
    this.#forget(address)
    this.#parts.usage.forget(name)
    this.#report()
    return bytes
  }

  /**
   * Deletes the least recently used copy that is neither pinned nor an only copy, unless it was used since
   * `usedBefore`. Returns the freed bytes. Concurrent calls share one eviction, because they have the same cause.
   */
  async evict({ usedBefore = Number.POSITIVE_INFINITY } = {}): Promise<number> {
    this.#evicting ??= this.#evictOldest(usedBefore).finally(() => {
      this.#evicting = undefined
    })
    return await this.#evicting
  }

  /** The pinned copies, for a replica. `isInBucket` throws MirrorError `BUCKET_*`. */
  async listPinnedCopies(isInBucket: (address: RepositoryAddress) => Promise<boolean>): ReturnType<PinnedCopySource> {
    await this.load()
    const pinned = this.#listUnused().filter(({ copy }) => this.#parts.pins.isPinned(copy.name))
    const copies = pinned.map(({ copy, usedAt }) => ({
      size: copy.bytes,
      usedAt,
      isInBucket: () => isInBucket(copy.address),
      evict: async () => (this.#isUntouched(copy) ? await this.#evict(copy, usedAt) : 0),
    }))
    return { copies, isBusy: this.isBusy }
  }

  async #evictOldest(usedBefore: number): Promise<number> {
    const { pins, onlyCopies } = this.#parts
    for (const { copy, usedAt } of this.#listUnused()) {
      if (usedAt >= usedBefore) break
      if (pins.isPinned(copy.name)) continue
      if (onlyCopies.peek(copy) ?? (await this.#mayBeOnlyCopy(copy))) continue
      // The check may have waited.
      if (this.#isUntouched(copy) && !pins.isPinned(copy.name)) return await this.#evict(copy, usedAt)
    }
    return 0
  }

  async #mayBeOnlyCopy(copy: NamedRepositoryCopy): Promise<boolean> {
    const { onlyCopies, log } = this.#parts
    try {
      return await onlyCopies.check(copy)
    } catch (error) {
      log.warn({ items: [copy.name], err: error }, 'could not evict')
      return true
    }
  }

  /** False after a fetch, which may have added what the bucket lacks, or found that the host denies the repository. */
  #isUntouched(copy: NamedRepositoryCopy): boolean {
    return !this.#uses.has(copy.name) && this.#known.get(copy.name) === copy
  }

  /** Least recently used first. A copy's own time is that of its last fetch, and not every use causes one. */
  #listUnused(): { readonly copy: NamedRepositoryCopy; readonly usedAt: number }[] {
    return [...this.#known.values()]
      .filter(({ name }) => !this.#uses.has(name))
      .map((copy) => ({ copy, usedAt: Math.max(copy.usedAt, this.#parts.usage.of(copy.name).lastUsedAt ?? 0) }))
      .sort((a, b) => a.usedAt - b.usedAt)
  }

  async #evict({ address, name }: NamedRepositoryCopy, usedAt: number): Promise<number> {
    const { observer, log } = this.#parts
    const bytes = await this.delete(address)
    observer.evicted({ reason: 'unused', bytes })
    log.info({ items: [name], bytes, usedAt: new Date(usedAt).toISOString() }, 'evicted to make space')
    return bytes
  }

  async #load(): Promise<void> {
    try {
      for await (const copy of this.#parts.gitStore.list()) {
        const name = formatRepositoryAddress(copy.address)
        if (!this.#known.has(name)) this.#known.set(name, { ...copy, name })
      }
    } catch (error) {
      this.#parts.log.warn({ err: error }, 'could not measure the git repositories')
    }
    this.#report()
  }

  #forget(address: RepositoryAddress): void {
    this.#known.delete(formatRepositoryAddress(address))
    this.#parts.health.repositoryRemoved(address)
  }

  #report(): void {
    this.#parts.onChange([...this.#known.values()].reduce((sum, { bytes }) => sum + bytes, 0))
  }
}
