import { LRUCache } from 'lru-cache'
import {
  comparablePath,
  formatRepositoryAddress,
  isPublicGitHost,
  type RepositoryAddress,
} from '../../../terraform/protocol/repository-address.ts'
import type { RepositoryUpdatesParts } from './repository-updates.ts'

/** Long enough for the requests of one clone. */
const REMEMBER_MS = 10_000

type SpellingsParts = Pick<RepositoryUpdatesParts, 'space' | 'tags' | 'source' | 'isAllowed'> & {
  readonly isCaseSensitive: (host: string) => boolean
}

/**
 * Gives all spellings of a repository the one that was stored first, so that they share its copy and its release tags. Names
 * are not folded to lowercase: a host may know only the original spelling, and stored names stay valid.
 */
export class Spellings {
  readonly #parts: SpellingsParts
  readonly #recent = new LRUCache<string, string>({ max: 1_000, ttl: REMEMBER_MS })

  constructor(parts: SpellingsParts) {
    this.#parts = parts
  }

  /**
   * A spelling that is stored itself stays as it is. `isLookup` is for callers that store nothing, and so need not wait for the
   * bucket. @throws MirrorError `STORAGE_FAILED`, `BUCKET_*`
   */
  async resolve(address: RepositoryAddress, { isLookup = false } = {}): Promise<RepositoryAddress> {
    const { space, isAllowed, isCaseSensitive } = this.#parts
    const { host } = address
    if (isPublicGitHost(host) || isCaseSensitive(host)) return address
    if ((await space.find(address)) !== undefined || !isAllowed(address)) return address
    const name = formatRepositoryAddress(address)
    const recent = this.#recent.get(name)
    if (recent !== undefined) return { host, path: recent }
    const [first, ...others] = await this.#findStored(address, isLookup)
    if (first === undefined || [first, ...others].includes(address.path)) return address
    this.#recent.set(name, first)
    return { host, path: first }
  }

  async #findStored(address: RepositoryAddress, isLookup: boolean): Promise<string[]> {
    const { space, tags, source } = this.#parts
    const copies = await space.list(`git::https://${address.host}/`)
    const wanted = comparablePath(address.path)
    const isSame = (path: string): boolean => comparablePath(path) === wanted
    const local = [...copies.map((copy) => copy.address.path), ...(await tags.spellings(address))].filter(isSame)
    // A spelling that is wrongly taken for a new repository gets a second set of release tags.
    const shared = (await source.listShared?.(address.host, { isRequired: local.length === 0 && !isLookup })) ?? []
    return [...local, ...shared.filter(isSame)]
  }
}
