import { LRUCache } from 'lru-cache'
import { SerialByKey } from '../../../base/concurrency/serial-by-key.ts'
import type { Log } from '../../../base/log.ts'
import {
  findModuleAddress,
  type ModuleAddress,
  parseModuleAddressText,
} from '../../../terraform/protocol/module-address.ts'
import { parseModuleVersion, sortVersions, type Version } from '../../../terraform/protocol/versions/version.ts'
import type { Inventory } from '../../cache/inventory/inventory.ts'
import { formatModuleName, type ModuleId } from '../../cache/item-name.ts'
import { readStoredRecord } from '../../cache/stored-record.ts'
import { findSpellings } from '../../store/record-spellings.ts'
import type { RecordKey, RecordStore } from '../../store/record-store.ts'
import { ModuleRecord, moduleItem } from './module-record.ts'

/**
 * What is recorded of module versions, with a bounded number of copies in memory.
 *
 * On disk: `modules/HOST/NAMESPACE/NAME/SYSTEM/VERSION`. When an archive is removed, its record moves to `module-pins/…`: if
 * the version is fetched again, it must be the same.
 */
export class CachedModules {
  readonly #records: RecordStore
  readonly #inventory: Inventory
  readonly #log: Log
  /** Orders reads and changes of one version, so that a copy in memory is never older than the disk. */
  readonly #serial = new SerialByKey()
  readonly #known = new LRUCache<string, ModuleRecord>({ max: 1_000 })

  /** Reports changes of items to `inventory`. */
  constructor(records: RecordStore, inventory: Inventory, log: Log) {
    this.#records = records
    this.#inventory = inventory
    this.#log = log
  }

  /** The record of a cached version. @throws MirrorError `STORAGE_FAILED` */
  async find(id: ModuleId): Promise<ModuleRecord | undefined> {
    const name = formatModuleName(id)
    const known = this.#known.get(name)
    if (known !== undefined) return known
    return this.#serial.run(name, async () => {
      const record = await this.read(id)
      if (record !== undefined) this.#known.set(name, record)
      return record
    })
  }

  /** As `find`, but keeps no copy in memory: for code that reads many versions. @throws MirrorError `STORAGE_FAILED` */
  read(id: ModuleId): Promise<ModuleRecord | undefined> {
    return this.#read(recordKey(id))
  }

  /**
   * The record of a version that is cached, or was cached before: its files may not change, even if its archive is gone.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async recall(id: ModuleId): Promise<ModuleRecord | undefined> {
    return (await this.find(id)) ?? (await this.#read(formerKey(id)))
  }

  /**
   * As `recall`, for an address that differs from this one only in letter case. Most registries serve one module under both.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async recallOtherSpelling(id: ModuleId): Promise<ModuleRecord | undefined> {
    for (const spelled of await this.#spelledKeys(id.address)) {
      const record = await this.#read([...spelled, id.version])
      if (record !== undefined) return record
    }
    return undefined
  }

  /** The addresses with records that equal this one except for letter case. @throws MirrorError `STORAGE_FAILED` */
  async spellings(address: ModuleAddress): Promise<ModuleAddress[]> {
    const names = (await this.#spelledKeys(address)).map((key) => key.slice(1).join('/'))
    return Array.from(new Set(names), (name) => parseModuleAddressText(name))
  }

  /** The cached versions of a module, ascending. @throws MirrorError `STORAGE_FAILED` */
  async cachedVersions(address: ModuleAddress): Promise<Version[]> {
    return toVersions(await this.#records.children(moduleKey(address)))
  }

  /** The versions of a module that `recall` finds, ascending. @throws MirrorError `STORAGE_FAILED` */
  async recordedVersions(address: ModuleAddress): Promise<Version[]> {
    const cached = await this.#records.children(moduleKey(address))
    return toVersions(new Set([...cached, ...(await this.#records.children(formerModuleKey(address)))]))
  }

  /** Every module with a cached version. @throws MirrorError `STORAGE_FAILED` */
  async *modules(): AsyncIterable<ModuleAddress> {
    for (const hostname of await this.#records.children(['modules'])) {
      for (const namespace of await this.#records.children(['modules', hostname])) {
        for (const name of await this.#records.children(['modules', hostname, namespace])) {
          for (const targetSystem of await this.#records.children(['modules', hostname, namespace, name])) {
            const address = findModuleAddress({ hostname, namespace, name, targetSystem })
            if (address !== undefined) yield address
          }
        }
      }
    }
  }

  /** @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED` */
  async save(id: ModuleId, record: ModuleRecord): Promise<void> {
    await this.#change(id, async () => {
      await this.#records.put(recordKey(id), record)
      this.#known.set(formatModuleName(id), record)
      return record
    })
  }

  /**
   * Deletes the record of a cached version, if there is one; `recall` still finds it. Its blobs stay: see `ItemRemoval`.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  async delete(id: ModuleId): Promise<void> {
    await this.#change(id, async () => {
      const record = await this.read(id)
      if (record !== undefined) await this.#records.put(formerKey(id), { ...record, earlier: [] })
      await this.#records.delete(recordKey(id))
      return undefined
    })
  }

  /** As `delete`, but `recall` finds nothing: the version may come back with other files. @throws MirrorError `STORAGE_FAILED` */
  async forget(id: ModuleId): Promise<void> {
    await this.#change(id, async () => {
      await this.#records.delete(recordKey(id))
      await this.#records.delete(formerKey(id))
      return undefined
    })
  }

  async #spelledKeys(address: ModuleAddress): Promise<RecordKey[]> {
    const find = (key: RecordKey) => findSpellings(this.#records, key, { fixed: 2, fold: (name) => name.toLowerCase() })
    return [...(await find(moduleKey(address))), ...(await find(formerModuleKey(address)))]
  }

  #read(key: RecordKey): Promise<ModuleRecord | undefined> {
    return readStoredRecord({ records: this.#records, log: this.#log }, key, ModuleRecord)
  }

  #change(id: ModuleId, write: () => Promise<ModuleRecord | undefined>): Promise<void> {
    const name = formatModuleName(id)
    return this.#serial.run(name, () =>
      this.#inventory.change(name, async () => {
        // If the write fails, it may have reached the disk all the same.
        this.#known.delete(name)
        const record = await write()
        return record && moduleItem(name, record)
      }),
    )
  }
}

function toVersions(names: Iterable<string>): Version[] {
  return sortVersions(Array.from(names, parseModuleVersion).filter((version) => version !== undefined))
}

/** Where the record of a cached version is. */
export function recordKey({ address, version }: ModuleId): RecordKey {
  return [...moduleKey(address), version]
}

function moduleKey({ hostname, namespace, name, targetSystem }: ModuleAddress): RecordKey {
  return ['modules', hostname, namespace, name, targetSystem]
}

function formerKey({ address, version }: ModuleId): RecordKey {
  return [...formerModuleKey(address), version]
}

function formerModuleKey(address: ModuleAddress): RecordKey {
  return ['module-pins', ...moduleKey(address).slice(1)]
}
