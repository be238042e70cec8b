import { z } from 'zod'
import { KeyedMutex } from '../../base/concurrency/keyed-mutex.ts'
import { MirrorError } from '../../base/errors.ts'
import {
  formatItemAddress,
  type ItemAddress,
  type ItemVersion,
  parseFullItemAddress,
  parseItemVersionOrThrow,
} from '../../terraform/protocol/item-address.ts'
import { compareVersionPrecedence, type Version } from '../../terraform/protocol/versions/version.ts'
import { storedSha256Schema } from '../cache/stored-record.ts'
import type { InHouseFileProblemReporter, InHouseReleaseStore } from './releases.ts'

/** The record of an unpublished version. It is written before any deletion, so a crash cannot restore the version. */
export const InHouseVersionTombstone = z.object({
  /** The result of `formatInHouseTombstoneName`. */
  item: z.string().refine((name) => findItem(name) !== undefined),
  /** Milliseconds since 1970. */
  unpublishedAt: z.number(),
  /** The digests of the version's archives, which must still be found after their records are gone. */
  digests: z.array(storedSha256Schema),
})
export type InHouseVersionTombstone = z.infer<typeof InHouseVersionTombstone>

/** Stores one origin's tombstones, atomically and durably. Methods throw `MirrorError` or system errors. */
export interface InHouseTombstoneStore {
  list(): Promise<InHouseVersionTombstone[]>
  put(tombstone: InHouseVersionTombstone): Promise<void>
  delete(tombstone: InHouseVersionTombstone): Promise<void>
}

/** The unpublished versions of one origin, in memory. Methods throw the same errors as the store. */
export class InHouseTombstoneCache {
  readonly #store: InHouseTombstoneStore
  /** So that an older list never replaces a newer one. */
  readonly #serial = new KeyedMutex()
  #known: ReadonlyMap<string, InHouseVersionTombstone> | undefined

  constructor(store: InHouseTombstoneStore) {
    this.#store = store
  }

  /** Keyed by `item`, as of the last `load`. */
  async recent(): Promise<ReadonlyMap<string, InHouseVersionTombstone>> {
    return this.#known ?? (await this.load())
  }

  /** Also finds what other mirrors have written. */
  load(): Promise<ReadonlyMap<string, InHouseVersionTombstone>> {
    return this.#serial.run('', async () => {
      this.#known = new Map((await this.#store.list()).map((each) => [each.item, each]))
      return this.#known
    })
  }

  async put(tombstone: InHouseVersionTombstone): Promise<void> {
    await this.#store.put(tombstone)
    await this.load()
  }

  async delete(tombstone: InHouseVersionTombstone): Promise<void> {
    await this.#store.delete(tombstone)
    await this.load()
  }

  /**
   * Constraints treat `1.2.0` and `1.2.0+2` as equal, so unpublishing either reserves both.
   * @throws MirrorError `VERSION_EXISTS`
   */
  async assertUnused(item: ItemVersion): Promise<void> {
    const address = formatItemAddress(item)
    for (const { item: name, unpublishedAt } of (await this.load()).values()) {
      const [other, version] = name.split(' ') as [string, Version]
      if (other !== address.toLowerCase() || compareVersionPrecedence(version, item.version) !== 0) continue
      const day = new Date(unpublishedAt).toISOString().slice(0, 10)
      const message = `${address} ${version} was unpublished on ${day}, and its number cannot be used again; publish a new version instead`
      throw new MirrorError('VERSION_EXISTS', message, { address, version })
    }
  }
}

/** Lists and deletes in both stores, but adds tombstones only to `store`. */
export function mergeInHouseTombstoneStores(
  store: InHouseTombstoneStore,
  earlier: InHouseTombstoneStore,
): InHouseTombstoneStore {
  return {
    list: async () => (await Promise.all([earlier.list(), store.list()])).flat(),
    put: (tombstone) => store.put(tombstone),
    delete: (tombstone) => earlier.delete(tombstone).then(() => store.delete(tombstone)),
  }
}

/** A store without its unpublished versions, whose files may be read-only, or may have been copied in again. */
export function hideUnpublishedVersions(
  store: InHouseReleaseStore,
  tombstones: InHouseTombstoneCache,
  report?: InHouseFileProblemReporter,
): InHouseReleaseStore {
  const hide = async <T extends { version: Version }>(item: ItemAddress, releases: readonly T[]): Promise<T[]> => {
    const known = await tombstones.recent()
    return releases.filter(({ version }) => {
      const path = formatInHouseTombstoneName({ ...item, version })
      if (!known.has(path)) return true
      const remedy = 'Delete its files, or give them a new version number.'
      report?.({ path, level: 'rejected', text: 'was unpublished', remedy })
      return false
    })
  }
  return {
    providers: async (address) => hide({ kind: 'provider', address }, await store.providers(address)),
    modules: async (address) => hide({ kind: 'module', address }, await store.modules(address)),
    addProvider: (...release) => store.addProvider(...release),
    addModule: (...release) => store.addModule(...release),
  }
}

/** `ADDRESS VERSION`. The address is in lowercase, because an in-house origin serves a module in every spelling. */
export function formatInHouseTombstoneName(item: ItemVersion): string {
  return `${formatItemAddress(item).toLowerCase()} ${item.version}`
}

/**
 * The inverse of `formatInHouseTombstoneName`.
 * @throws MirrorError `INVALID_ADDRESS`, `HOSTILE_INPUT`
 */
export function parseInHouseTombstoneName(name: string): ItemVersion {
  const [address = '', version = ''] = name.split(' ')
  const item = parseFullItemAddress(address)
  return { ...item, version: parseItemVersionOrThrow(item.kind, version) }
}

function findItem(name: string): ItemVersion | undefined {
  try {
    return parseInHouseTombstoneName(name)
  } catch {
    return undefined
  }
}
