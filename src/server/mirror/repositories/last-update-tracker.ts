import { isDeepStrictEqual } from 'node:util'
import { LRUCache } from 'lru-cache'
import { z } from 'zod'
import type { MirrorError } from '../../../base/errors.ts'
import { maxEntries } from '../../../base/max-entries.ts'
import type { MetadataCache } from '../../store/metadata-cache.ts'
import type { MovedTag, RepositoryUpdateResult } from '../../upstream/git-repository-store.ts'
import { deserializeMirrorError, serializeMirrorError } from '../stored-error.ts'

export const storedMovedTagsSchema = z.array(
  z
    .object({ tag: z.string(), cached: z.string().optional(), offered: z.string().optional() })
    .transform(({ tag, cached, offered }): MovedTag => ({ tag, cached, offered })),
)
const storedAbsenceSchema = z.object({ at: z.number(), error: z.unknown() })

/** The last update of a repository. */
export interface LastRepositoryUpdate {
  /** Milliseconds since 1970, or 0 if that is not known. */
  readonly at: number
  /** As of the last update that succeeded. */
  readonly moved: readonly MovedTag[]
  /** Release tags that are still served, although the origin has deleted them. */
  readonly deleted: readonly MovedTag[]
  readonly overruled: readonly string[]
  readonly failure?: MirrorError | undefined
  /** The update failed, or it came from a mirror whose own copy is stale. */
  readonly isStale?: boolean | undefined
}

/**
 * The last update of each repository. Moved and deleted tags, and that a host no longer has a cached repository,
 * outlive a restart. Other failures do not, because a restart often comes with their fix. Never rejects.
 */
export class LastUpdateTracker {
  readonly #cache: MetadataCache
  readonly #last = new LRUCache<string, LastRepositoryUpdate>(maxEntries(10_000))

  constructor(cache: MetadataCache) {
    this.#cache = cache
  }

  /** Only from this process. */
  peek(repository: string): LastRepositoryUpdate | undefined {
    return this.#last.get(repository)
  }

  /** From this process, or else what an earlier one has left. */
  async read(repository: string): Promise<LastRepositoryUpdate> {
    return this.peek(repository) ?? (await this.#readStored(repository))
  }

  async succeeded(
    repository: string,
    { moved, deleted = [], overruled, isStale }: RepositoryUpdateResult,
    at: number,
  ): Promise<void> {
    const before = this.peek(repository)
    this.#last.set(repository, { at, moved, deleted, overruled, isStale })
    await this.#storeTags(toMovedKey(repository), moved)
    await this.#storeTags(toDeletedKey(repository), deleted)
    if (before === undefined || before.failure !== undefined) await this.#clearAbsence(repository)
  }

  async failed(
    repository: string,
    { failure, isCached }: { failure: MirrorError | undefined; isCached: boolean },
    at: number,
  ): Promise<void> {
    const before = await this.read(repository)
    this.#last.set(repository, { ...before, at, failure, isStale: true })
    const isNewlyAbsent = isCached && failure?.is('MODULE_NOT_FOUND') && !before.failure?.is('MODULE_NOT_FOUND')
    if (isNewlyAbsent) await this.#cache.set(toAbsenceKey(repository), { at, error: serializeMirrorError(failure) })
  }

  async forget(repository: string, { keepsMoved }: { keepsMoved: boolean }): Promise<void> {
    this.#last.delete(repository)
    if (!keepsMoved) await this.#storeTags(toMovedKey(repository), [])
    await this.#storeTags(toDeletedKey(repository), [])
    await this.#clearAbsence(repository)
  }

  async #readStored(repository: string): Promise<LastRepositoryUpdate> {
    const moved = await this.#readTags(toMovedKey(repository))
    const deleted = await this.#readTags(toDeletedKey(repository))
    const absence = storedAbsenceSchema.safeParse(await this.#cache.get(toAbsenceKey(repository))).data
    return { at: absence?.at ?? 0, moved, deleted, overruled: [], failure: deserializeMirrorError(absence?.error) }
  }

  async #readTags(key: string): Promise<MovedTag[]> {
    return storedMovedTagsSchema.safeParse(await this.#cache.get(key)).data ?? []
  }

  async #storeTags(key: string, tags: readonly MovedTag[]): Promise<void> {
    // A busy repository is updated every few seconds, and most have no moved tag.
    if (!isDeepStrictEqual(tags, await this.#readTags(key))) await this.#cache.set(key, tags)
  }

  async #clearAbsence(repository: string): Promise<void> {
    if (await hasStoredAbsence(this.#cache, repository)) await this.#cache.delete(toAbsenceKey(repository))
  }
}

/** True from a host's 404 for a cached repository until an update succeeds. */
export async function hasStoredAbsence(cache: MetadataCache, repository: string): Promise<boolean> {
  return (await cache.get(toAbsenceKey(repository))) !== undefined
}

function toMovedKey(repository: string): string {
  return `moved tags ${repository}`
}

function toDeletedKey(repository: string): string {
  return `deleted tags ${repository}`
}

function toAbsenceKey(repository: string): string {
  return `absent ${repository}`
}
