import { LRUCache } from 'lru-cache'
import {
  decodeAndCaseFoldRepositoryPath,
  formatRepositoryAddress,
  isPublicGitHost,
  type RepositoryAddress,
} from '../../../terraform/protocol/repository-address.ts'
import type { RepositoryUpdaterParts } from './repository-updater.ts'

/** Long enough for the requests of one clone. */
const CACHE_TTL_MS = 10_000

type RepositoryCaseResolverParts = Pick<RepositoryUpdaterParts, 'space' | 'tags' | 'source' | 'isAllowed'> & {
  readonly isCaseSensitive: (host: string) => boolean
}

/**
 * Maps all case variants of a repository's name to the one that was stored first, so that they share its copy and
 * release tags. Names are not lowercased, because a host may accept only the original, and stored names must stay
 * valid.
 */
export class RepositoryCaseResolver {
  readonly #parts: RepositoryCaseResolverParts
  readonly #recent = new LRUCache<string, string>({ max: 1_000, ttl: CACHE_TTL_MS })

  constructor(parts: RepositoryCaseResolverParts) {
    this.#parts = parts
  }

  /**
   * A variant that is itself stored is returned unchanged. `isLookup` is for callers that store nothing, and so need
   * not wait for the bucket.
   * @throws MirrorError `STORAGE_FAILED`, `BUCKET_*`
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
    const wanted = decodeAndCaseFoldRepositoryPath(address.path)
    const isSame = (path: string): boolean => decodeAndCaseFoldRepositoryPath(path) === wanted
    const local = [...copies.map((copy) => copy.address.path), ...(await tags.listCaseVariants(address))].filter(isSame)
    // A variant that is mistaken for a new repository would get a second set of release tags.
    const shared = (await source.listShared?.(address.host, { isRequired: local.length === 0 && !isLookup })) ?? []
    return [...local, ...shared.filter(isSame)]
  }
}
