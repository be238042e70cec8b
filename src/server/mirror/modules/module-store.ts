import { LRUCache } from 'lru-cache'
import { KeyedMutex } from '../../../base/concurrency/keyed-mutex.ts'
import type { Log } from '../../../base/log.ts'
import {
  formatModuleAddress,
  type ModuleAddress,
  parseModuleAddressIfCanonical,
  parseModuleAddressText,
} from '../../../terraform/protocol/module-address.ts'
import { parseModuleVersion, sortVersions, type Version } from '../../../terraform/protocol/versions/version.ts'
import type { CacheInventory } from '../../cache/inventory/inventory.ts'
import type { VersionWriteLock } from '../../cache/inventory/item-records.ts'
import { formatModuleVersionId, type ModuleVersionId } from '../../cache/item-name.ts'
import { readStoredRecord } from '../../cache/stored-record.ts'
import type { BlobHoldTracker } from '../../store/blob-holds.ts'
import { findRecordKeyVariants } from '../../store/record-key-variants.ts'
import type { RecordKey, RecordStore } from '../../store/record-store.ts'
import { type ItemCacheValidityEpoch, ItemCacheValidityEpochTracker } from '../epochs.ts'
import { listCachedModuleSnapshots, ModuleRecord, toCachedModuleItem } from './module-record.ts'

export interface ModuleStoreParts {
  readonly records: RecordStore
  readonly inventory: CacheInventory
  readonly holds: BlobHoldTracker
  readonly log: Log
}

/** The only way to write the records of a module version. Methods throw MirrorError `STORAGE_*`. */
export interface ModuleVersionWriteLock extends VersionWriteLock {
  /** The result of `findIncludingRemoved` when the lock was acquired. */
  readonly existing: ModuleRecord | undefined
  /** The caller must hold the archive's blob. Deletes the archives that only the previous record needed. */
  save(record: ModuleRecord): Promise<void>
}

/**
 * Stores the records of module versions, with a bounded cache in memory.
 * They are in `modules/HOST/NAMESPACE/NAME/SYSTEM/VERSION`. When an archive is removed, its record moves to
 * `module-pins/…`, because the version must be identical if it is fetched again.
 */
export class ModuleStore {
  /** By address. Every change of a record or of a version list ends the epoch. */
  readonly epochs = new ItemCacheValidityEpochTracker()
  readonly #records: RecordStore
  readonly #parts: ModuleStoreParts
  /** Orders reads and changes of one version, so that a copy in memory is never older than the disk. */
  readonly #locks = new KeyedMutex()
  readonly #versionEpochs = new ItemCacheValidityEpochTracker()
  readonly #cache = new LRUCache<string, ModuleRecord>({ max: 1_000 })

  constructor(parts: ModuleStoreParts) {
    this.#parts = parts
    this.#records = parts.records
  }

  /**
   * The record of a cached version.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async find(id: ModuleVersionId): Promise<ModuleRecord | undefined> {
    const name = formatModuleVersionId(id)
    const known = this.#cache.get(name)
    if (known !== undefined) return known
    return this.#locks.run(caseInsensitiveName(id), async () => {
      const record = await this.read(id)
      if (record !== undefined) this.#cache.set(name, record)
      return record
    })
  }

  /**
   * Like `find`, but keeps no copy in memory: for code that reads many versions.
   * @throws MirrorError `STORAGE_FAILED`
   */
  read(id: ModuleVersionId): Promise<ModuleRecord | undefined> {
    return this.#read(getModuleRecordKey(id))
  }

  /**
   * The record of a version that is or was cached. Its files must not change, even if its archive is gone.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async findIncludingRemoved(id: ModuleVersionId): Promise<ModuleRecord | undefined> {
    return (await this.find(id)) ?? (await this.#read(formerKey(id)))
  }

  /**
   * Like `findIncludingRemoved`, but ignores the case of the address, as most registries do.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async findCaseVariant(id: ModuleVersionId): Promise<ModuleRecord | undefined> {
    for (const variantKey of await this.#findCaseVariantKeys(id.address)) {
      const record = await this.#read([...variantKey, id.version])
      if (record !== undefined) return record
    }
    return undefined
  }

  /**
   * The addresses with records that equal this one except for letter case.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async listCaseVariants(address: ModuleAddress): Promise<ModuleAddress[]> {
    const names = (await this.#findCaseVariantKeys(address)).map((key) => key.slice(1).join('/'))
    return Array.from(new Set(names), (name) => parseModuleAddressText(name))
  }

  /**
   * The cached versions of a module, ascending.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async cachedVersions(address: ModuleAddress): Promise<Version[]> {
    return toVersions(await this.#records.children(moduleKey(address)))
  }

  /**
   * The versions of a module that are or were cached, ascending.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async recordedVersions(address: ModuleAddress): Promise<Version[]> {
    const cached = await this.#records.children(moduleKey(address))
    return toVersions(new Set([...cached, ...(await this.#records.children(formerModuleKey(address)))]))
  }

  /**
   * Every module with a cached version.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async *modules(): AsyncIterable<ModuleAddress> {
    for (const hostname of await this.#records.children(['modules'])) {
      for (const namespace of await this.#records.children(['modules', hostname])) {
        for (const name of await this.#records.children(['modules', hostname, namespace])) {
          for (const targetSystem of await this.#records.children(['modules', hostname, namespace, name])) {
            const address = parseModuleAddressIfCanonical({ hostname, namespace, name, targetSystem })
            if (address !== undefined) yield address
          }
        }
      }
    }
  }

  /** Ends when the version is forgotten. Files that were fetched before that must not be recorded. */
  epochOf(id: ModuleVersionId): ItemCacheValidityEpoch {
    return this.#versionEpochs.of(caseInsensitiveName(id))
  }

  /** Waits for exclusive write access to a version. `find` also blocks until the caller disposes of the result. */
  async lock(id: ModuleVersionId): Promise<ModuleVersionWriteLock> {
    const { records, inventory, holds } = this.#parts
    const name = formatModuleVersionId(id)
    using stack = new DisposableStack()
    stack.use(await this.#locks.lock(caseInsensitiveName(id)))
    let cached = this.#cache.peek(name) ?? (await this.read(id))
    const existing = cached ?? (await this.#read(formerKey(id)))
    const lock = stack.move()
    const endEpoch = () => this.epochs.end(formatModuleAddress(id.address))
    const write = async (next: ModuleRecord | undefined) => {
      const change = inventory.change(name, async () => {
        if (lock.disposed) throw new Error(`${name} is no longer locked`)
        // A failed write may still have reached the disk.
        this.#cache.delete(name)
        if (cached && !next) await records.put(formerKey(id), { ...cached, earlier: [] })
        await (next ? records.put(getModuleRecordKey(id), next) : records.delete(getModuleRecordKey(id)))
        this.#cache.set(name, next)
        cached = next
        return next && toCachedModuleItem(name, next)
      })
      await change.finally(endEpoch)
    }
    return {
      existing,
      get items() {
        return cached ? [toCachedModuleItem(name, cached)] : []
      },
      async save(record) {
        const replaced = listCachedModuleSnapshots(cached)
        await write(record)
        for (const { digest } of replaced) await holds.deleteIfUnused(digest, { despiteReaders: true })
      },
      deleteItem: () => write(undefined),
      clear: async ({ forget }) => {
        if (!forget) return false
        this.#versionEpochs.end(caseInsensitiveName(id))
        await write(undefined)
        await records.delete(formerKey(id)).finally(endEpoch)
        return existing !== undefined
      },
      [Symbol.dispose]: () => lock.dispose(),
    }
  }

  async #findCaseVariantKeys(address: ModuleAddress): Promise<RecordKey[]> {
    const find = (key: RecordKey) =>
      findRecordKeyVariants(this.#records, key, { fixed: 2, fold: (name) => name.toLowerCase() })
    return [...(await find(moduleKey(address))), ...(await find(formerModuleKey(address)))]
  }

  #read(key: RecordKey): Promise<ModuleRecord | undefined> {
    return readStoredRecord(this.#parts, key, ModuleRecord)
  }
}

function caseInsensitiveName(id: ModuleVersionId): string {
  return formatModuleVersionId(id).toLowerCase()
}

function toVersions(names: Iterable<string>): Version[] {
  return sortVersions(Array.from(names, parseModuleVersion).filter((version) => version !== undefined))
}

export function getModuleRecordKey({ address, version }: ModuleVersionId): RecordKey {
  return [...moduleKey(address), version]
}

function moduleKey({ hostname, namespace, name, targetSystem }: ModuleAddress): RecordKey {
  return ['modules', hostname, namespace, name, targetSystem]
}

function formerKey({ address, version }: ModuleVersionId): RecordKey {
  return [...formerModuleKey(address), version]
}

function formerModuleKey(address: ModuleAddress): RecordKey {
  return ['module-pins', ...moduleKey(address).slice(1)]
}
