import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import type { MetadataCache } from '../../store/metadata-cache.ts'
import type { MovedTag } from '../../upstream/git-repository-store.ts'

const storedSchema = z.array(
  z.object({ tag: z.string(), cached: z.string().optional(), offered: z.string().optional() }),
)

/** The moved release tags of each repository, for a restart after which its host is down. Never rejects. */
export class MovedTagCache {
  readonly #cache: MetadataCache

  constructor(cache: MetadataCache) {
    this.#cache = cache
  }

  async read(repository: string): Promise<MovedTag[]> {
    const stored = storedSchema.safeParse(await this.#cache.get(toKey(repository))).data ?? []
    return stored.map(({ tag, cached, offered }) => ({ tag, cached, offered }))
  }

  async write(repository: string, moved: readonly MovedTag[]): Promise<void> {
    // A busy repository is updated every few seconds, and most have no moved tag.
    if (!isDeepStrictEqual(moved, await this.read(repository))) await this.#cache.set(toKey(repository), moved)
  }
}

function toKey(repository: string): string {
  return `moved tags ${repository}`
}
