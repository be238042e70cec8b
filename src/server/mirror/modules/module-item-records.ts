import { mapInBatches } from '../../../base/concurrency/map-in-batches.ts'
import type { ItemVersion } from '../../../terraform/protocol/item-address.ts'
import { formatModuleAddress, parseModuleAddressIfCanonical } from '../../../terraform/protocol/module-address.ts'
import { parseModuleVersion } from '../../../terraform/protocol/versions/version.ts'
import type { CachedItem } from '../../cache/inventory/cached-item.ts'
import type {
  CachedFile,
  CachedFilesOfVersion,
  ItemRecordSchemas,
  ItemRecordStore,
  VersionInventoryContents,
} from '../../cache/inventory/item-records.ts'
import { formatModuleVersionId, type ModuleVersionId, parseItemName } from '../../cache/item-name.ts'
import type { RecordKey } from '../../store/record-store.ts'
import { cachedModuleCallsRecordSchema, storedModuleWalksSchema } from './module-calls.ts'
import { listCachedModuleSnapshots, ModuleRecord, toCachedModuleItem } from './module-record.ts'
import type { ModuleStore } from './module-store.ts'

export class ModuleItemRecordStore implements ItemRecordStore, ItemRecordSchemas {
  readonly kind = 'module'
  readonly schemas = { 'modules/*/*/*/*/VERSION': ModuleRecord }
  readonly derivedSchemas = {
    calls: cachedModuleCallsRecordSchema,
    'tofu-calls': cachedModuleCallsRecordSchema,
    walks: storedModuleWalksSchema,
  }
  readonly #moduleStore: ModuleStore

  constructor(moduleStore: ModuleStore) {
    this.#moduleStore = moduleStore
  }

  ownerOf([, hostname = '', namespace = '', name = '', targetSystem = '', versionName = '']: RecordKey) {
    const address = parseModuleAddressIfCanonical({ hostname, namespace, name, targetSystem })
    const version = parseModuleVersion(versionName)
    return address && version && ({ kind: this.kind, address, version } as const)
  }

  async *recorded(): AsyncIterable<VersionInventoryContents> {
    for await (const address of this.#moduleStore.modules()) {
      const versions = await this.#moduleStore.cachedVersions(address)
      yield* mapInBatches(versions, async (version) => {
        const record = await this.#moduleStore.read({ address, version })
        const items =
          record === undefined ? [] : [toCachedModuleItem(formatModuleVersionId({ address, version }), record)]
        return { items, verificationFiles: [] }
      })
    }
  }

  async readItem(name: string): Promise<CachedItem | undefined> {
    const id = parseItemName(name)
    if (id?.kind !== 'module') return undefined
    const record = await this.#moduleStore.read(id)
    return record && toCachedModuleItem(name, record)
  }

  lock(id: ItemVersion & ModuleVersionId) {
    return this.#moduleStore.lock(id)
  }

  async *files(prefix: string): AsyncIterable<CachedFilesOfVersion> {
    for await (const address of this.#moduleStore.modules()) {
      const moduleName = formatModuleAddress(address)
      if (!moduleName.startsWith(prefix) && !prefix.startsWith(moduleName)) continue
      for (const version of await this.#moduleStore.cachedVersions(address)) {
        const name = formatModuleVersionId({ address, version })
        if (name.startsWith(prefix)) yield { name, files: () => this.#listFiles(name, { address, version }) }
      }
    }
  }

  async #listFiles(name: string, { address, version }: ModuleVersionId): Promise<CachedFile[]> {
    const record = await this.#moduleStore.read({ address, version })
    if (record === undefined) return []
    const id = { kind: 'module', address, version } as const
    const item = toCachedModuleItem(name, record)
    return listCachedModuleSnapshots(record).map(({ digest }, index) => {
      return { digest, use: { kind: 'item', item, id }, isRequired: index === 0 }
    })
  }
}
