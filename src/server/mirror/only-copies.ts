import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { KeyedMutex } from '../../base/concurrency/keyed-mutex.ts'
import { isMirrorError, isMissingRefError } from '../../base/errors.ts'
import { getOrCompute } from '../../base/get-or-compute.ts'
import type { Log } from '../../base/log.ts'
import { type ItemAddress, parseFullItemAddress } from '../../terraform/protocol/item-address.ts'
import { formatPlatform } from '../../terraform/protocol/platform.ts'
import { findMirroredProgramByHost } from '../../terraform/protocol/programs.ts'
import { hasGitSourcePrefix } from '../../terraform/protocol/repository-address.ts'
import type { Version } from '../../terraform/protocol/versions/version.ts'
import type { CachedItem } from '../cache/inventory/cached-item.ts'
import { formatReleaseId, type ProviderReleaseId, parseItemName, toPackageId } from '../cache/item-name.ts'
import type { EvictableItem, OnlyCopyLookup } from '../cache/space/eviction-order.ts'
import type { MetadataCache } from '../store/metadata-cache.ts'
import type { RecordKey } from '../store/record-store.ts'
import type { ProviderReleaseRecord } from './providers/release-record.ts'
import { hasStoredAbsence } from './repositories/last-update-tracker.ts'
import type { AllowedUpstreamSources } from './upstreams.ts'
import type { CachedVersionListState, OriginListResponse, OriginVersionList } from './version-list-cache.ts'

/**
 * Why versions of one provider or module cannot be fetched again. The key is `VERSION` if the list lacks it, and
 * `VERSION DIGEST` if its files are gone. It is a separate record, because 1.0 drops unknown keys when it rewrites one.
 * A git repository has only the key `repository`.
 */
export const OnlyCopyMarks = z.record(z.string(), z.string())
export type OnlyCopyMarks = z.infer<typeof OnlyCopyMarks>

/** The data directory, or the bucket of a fleet. */
export interface OnlyCopyStore {
  read(key: RecordKey): Promise<OnlyCopyMarks | undefined>
  /** `change` returns undefined to leave the record as it is. */
  update(key: RecordKey, change: (marks?: OnlyCopyMarks) => Promise<OnlyCopyMarks | undefined>): Promise<void>
  versions(item: ItemAddress): Promise<readonly string[]>
  release(id: ProviderReleaseId): Promise<ProviderReleaseRecord | undefined>
}

export interface OnlyCopyTrackerParts {
  readonly store: OnlyCopyStore
  /** In a fleet, the tracker of this replica's directory. It gets the same observations, and needs no bucket. */
  readonly local: OnlyCopyTracker | undefined
  readonly sources: AllowedUpstreamSources
  readonly peekList: (item: ItemAddress) => Promise<CachedVersionListState<OriginVersionList>>
  readonly metadata: MetadataCache
  readonly log: Log
}

/** Remembers which cached items their origins no longer have. It never queries an origin, and observing never fails. */
export class OnlyCopyTracker implements OnlyCopyLookup<EvictableItem> {
  readonly #parts: OnlyCopyTrackerParts
  readonly #serial = new KeyedMutex()
  /** What `check` has found since the origin last responded, by address. */
  readonly #known = new Map<string, WeakMap<EvictableItem, boolean>>()

  constructor(parts: OnlyCopyTrackerParts) {
    this.#parts = parts
  }

  peek(item: EvictableItem): boolean | undefined {
    return this.#known.get(addressOf(item.name))?.get(item)
  }

  async check(item: EvictableItem): Promise<boolean> {
    const known = getOrCompute(this.#known, addressOf(item.name), () => new WeakMap())
    const isOnlyCopy = 'digest' in item ? await this.#readArchive(item) : await this.#readRepository(item.name)
    known.set(item, isOnlyCopy)
    return isOnlyCopy
  }

  async observeList(address: string, response: OriginListResponse): Promise<void> {
    const item = parseFullItemAddress(address)
    const listed = this.#listedVersions(item, response)
    if (listed === undefined) return
    await this.#parts.local?.observeList(address, response)
    await this.#change(address, async (marks) => {
      for (const version of await this.#parts.store.versions(item)) marks[version] = 'withdrawn'
      for (const version of listed) delete marks[version]
    })
  }

  /** Records what became of the archives of the version `name`. Without a cause, the origin has them. */
  async observeFiles(
    name: string,
    archives: readonly { digest: string }[],
    cause?: 'withdrawn' | 'replaced',
  ): Promise<void> {
    const [address = '', version] = name.split(' ')
    await this.#parts.local?.observeFiles(name, archives, cause)
    await this.#change(address, async (marks) => {
      for (const key of Object.keys(marks)) if (key.startsWith(`${version} `)) delete marks[key]
      if (cause !== undefined) for (const { digest } of archives) marks[`${version} ${digest}`] = cause
    })
  }

  /** Records how a git host has a cached repository. `changed`: it has moved or deleted a cached release tag. */
  async observeRepository(name: string, atHost: 'complete' | 'changed' | 'denied'): Promise<void> {
    if (this.#isSidecar) return
    await this.#parts.local?.observeRepository(name, atHost)
    await this.#change(name, async (marks) => {
      if (atHost === 'complete') delete marks.repository
      else marks.repository = atHost
    })
  }

  /** True if `observeFiles` last found these archives replaced, also before a restart or at another replica. */
  async isReplaced(name: string, archives: readonly { digest: string }[]): Promise<boolean> {
    if (archives.length === 0) return false
    const { store, log } = this.#parts
    const [address = '', version] = name.split(' ')
    try {
      const marks = await store.read(toKey(address))
      return archives.every(({ digest }) => marks?.[`${version} ${digest}`] === 'replaced')
    } catch (err) {
      log.warn({ address, err }, 'could not read which versions an origin has replaced')
      return false
    }
  }

  /**
   * Like `isReplaced`, for a release that only other replicas have recorded.
   * @throws MirrorError `STORAGE_FAILED`, `BUCKET_*`
   */
  async isSharedReleaseReplaced(id: ProviderReleaseId): Promise<boolean> {
    const release = await this.#parts.store.release(id)
    return await this.isReplaced(formatReleaseId(id), Object.values(release?.platforms ?? {}))
  }

  /**
   * True if the origin's list lacks this cached version. A list from before `listedSince` may predate the release, so
   * the marks decide then. They cannot always decide, because a fleet writes them in the background.
   */
  async isWithdrawn(address: string, version: Version, { listedSince }: { listedSince: number }): Promise<boolean> {
    const { store, peekList, log } = this.#parts
    const item = parseFullItemAddress(address)
    if (!this.#hasConclusiveLists(item)) return false
    try {
      const { found } = await peekList(item)
      const listed = found && found.at >= listedSince ? this.#listedVersions(item, found) : undefined
      if (listed !== undefined) return !listed.includes(version)
      return (await store.read(toKey(address)))?.[version] === 'withdrawn'
    } catch (err) {
      log.warn({ address, err }, 'could not read which versions an origin has withdrawn')
      return false
    }
  }

  async #readArchive({ name, digest, cachedAt }: CachedItem): Promise<boolean> {
    const { store, peekList } = this.#parts
    const id = parseItemName(name)
    if (id === undefined) return false
    const packageId = toPackageId(id)
    const published = packageId && (await store.release(packageId))?.platforms[formatPlatform(packageId.platform)]
    if (published && 'lockFile' in published.authentication) return true
    const marks = await store.read(toKey(addressOf(name)))
    if (marks !== undefined && (id.version in marks || `${id.version} ${digest}` in marks)) return true
    // 1.0 wrote no marks, and a write can fail, but the last list shows what the mirror has noticed.
    const { found } = await peekList(id)
    const listed = found && found.at >= cachedAt ? this.#listedVersions(id, found) : undefined
    return listed?.includes(id.version) === false
  }

  async #readRepository(name: string): Promise<boolean> {
    if (this.#isSidecar) return false
    const { store, metadata } = this.#parts
    const marks = await store.read(toKey(name))
    // 2.0 wrote no marks for repositories, but it stored a 404.
    return marks === undefined ? await hasStoredAbsence(metadata, name) : 'repository' in marks
  }

  /** A sidecar gets all repositories from its parent, which also denies them to ban them. */
  get #isSidecar(): boolean {
    return this.#parts.sources.parentOf !== undefined
  }

  /** Programs need no list, and a parent also hides versions to ban them. */
  #hasConclusiveLists({ address: { hostname } }: ItemAddress): boolean {
    return !findMirroredProgramByHost(hostname) && !this.#parts.sources.parentOf?.(hostname)
  }

  /** Undefined if the response proves nothing. */
  #listedVersions(item: ItemAddress, response: OriginListResponse): string[] | undefined {
    if (!this.#hasConclusiveLists(item)) return undefined
    if ('absent' in response) return response.absent.is('PROVIDER_NOT_FOUND', 'MODULE_NOT_FOUND') ? [] : undefined
    return response.list.isStale ? undefined : response.list.versions.map(({ version }) => version)
  }

  async #change(address: string, edit: (marks: OnlyCopyMarks) => Promise<void>): Promise<void> {
    const { store, log } = this.#parts
    const change = async (before: OnlyCopyMarks = {}) => {
      const marks = { ...before }
      await edit(marks)
      return isDeepStrictEqual(marks, before) ? undefined : marks
    }
    await this.#serial
      .run(address, () => store.update(toKey(address), change))
      .catch((err: unknown) => log.warn({ address, err }, 'could not record which versions an origin still has'))
    this.#known.delete(address)
  }
}

/** True if an origin says that the files of a version are gone. A 404 from service discovery is an outage. */
export function isWithdrawalError(error: unknown): boolean {
  if (isMissingRefError(error)) return true
  if (!isMirrorError(error)) return false
  if (error.is('CHECKSUMS_INVALID')) return isWithdrawalError(error.cause)
  if (!error.is('VERSION_NOT_FOUND', 'UPSTREAM_STATUS')) return false
  return error.fields.upstreamStatus === 404 && !error.fields.upstreamUrl?.includes('/.well-known/')
}

function addressOf(name: string): string {
  return hasGitSourcePrefix(name) ? name : name.slice(0, name.indexOf(' '))
}

function toKey(address: string): RecordKey {
  return ['only-copies', ...address.replace('https://', '').split('/')]
}
