import type { ItemVersion } from '../../../terraform/protocol/item-address.ts'
import type { ModuleAddress } from '../../../terraform/protocol/module-address.ts'
import type { DescribedModule } from '../../../terraform/protocol/module-registry.ts'
import type { Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import type { UseObserver } from '../../cache/inventory/usage.ts'
import { formatModuleName, type ModuleId } from '../../cache/item-name.ts'
import type { OpenBlob } from '../../store/blob-store.ts'
import type { CacheResult, Call } from '../call.ts'
import { ownCall } from '../call.ts'
import type { Sources } from '../upstreams.ts'
import { findVisible, ifVisible, listVisible, type View } from '../view.ts'
import { ifParentLists } from '../visibility/parent-listing.ts'
import type { ModuleArchiveFacts, ModuleArchives, ModulePointer } from './module-archives.ts'
import type { ModuleLists } from './module-lists.ts'
import type { ModuleRecord, ModuleState } from './module-record.ts'

export interface ModulesParts {
  readonly lists: ModuleLists
  readonly archives: ModuleArchives
  readonly usage: UseObserver
  readonly sources: Sources
}

/**
 * The module operations for clients. This is the only class that knows the caller. Each method first checks that the
 * caller may see the version, and otherwise throws like `runIfVisible`. The underlying classes treat all callers alike.
 */
export class Modules {
  readonly #parts: ModulesParts

  constructor(parts: ModulesParts) {
    this.#parts = parts
  }

  /**
   * The versions that a client may choose.
   * @throws the same errors as `ModuleVersionLists.list`
   */
  async listVersions(view: View, address: ModuleAddress, call: Call): Promise<CacheResult<readonly Version[]>> {
    return await listVisible(view, { kind: 'module', address }, call, {
      get: () => this.#parts.lists.list(address, call),
      getVersions: (versions) => versions,
      filter: (_, visible) => [...visible],
    })
  }

  /** The recorded addresses that equal this one except for letter case. Not filtered for any caller. */
  listCaseVariants(address: ModuleAddress): Promise<ModuleAddress[]> {
    return this.#parts.lists.listCaseVariants(address)
  }

  /**
   * The same versions, with the source that the origin names.
   * @throws the same errors as `ModuleVersionLists.list`
   */
  async describeVersions(view: View, address: ModuleAddress, call: Call): Promise<CacheResult<DescribedModule>> {
    return await listVisible(view, { kind: 'module', address }, call, {
      get: () => this.#parts.lists.describe(address, call),
      getVersions: ({ versions }) => versions,
      filter: ({ source }, visible) => ({ source, versions: [...visible] }),
    })
  }

  /**
   * Caches a module version, also in a fleet's bucket, and returns its state.
   * @throws the same errors as `ModuleArchiveCache.get`
   */
  async get(view: View, id: ModuleId, call: Call): Promise<CacheResult<ModuleState>> {
    const result = await this.#ifVisible(view, id, call, () => this.#parts.archives.getShared(id, call))
    this.#parts.usage.touch(formatModuleName(id), 0)
    return result
  }

  /**
   * Where clients get a module version.
   * @throws the same errors as `ModuleArchiveCache.locate`
   */
  async locate(view: View, id: ModuleId, call: Call): Promise<CacheResult<ModulePointer>> {
    const result = await this.#ifVisible(view, id, call, () => this.#parts.archives.locate(id, call))
    // The client fetches the archive next, so it counts as used.
    this.#parts.usage.touch(formatModuleName(id), 0)
    return result
  }

  /**
   * The record of a version if it is cached.
   * @throws the same errors as `ModuleArchiveCache.find`
   */
  async find(view: View, id: ModuleId): Promise<ModuleRecord | undefined> {
    return await findVisible(view, toItemVersion(id), () => this.#parts.archives.find(id))
  }

  /**
   * Opens an archive by its digest. The caller disposes of it.
   * @throws the same errors as `ModuleArchiveCache.open`
   */
  async openArchive(view: View, id: ModuleId, digest: Sha256, call: Call): Promise<CacheResult<OpenBlob>> {
    const result = await this.#ifVisible(view, id, call, () => this.#parts.archives.open(id, digest, call))
    this.#parts.usage.touch(formatModuleName(id))
    return result
  }

  /**
   * Opens the current archive, for clients that received a location without a digest. The caller disposes of it.
   * @throws the same errors as `ModuleArchiveCache.openLatest`
   */
  async openLatestArchive(view: View, id: ModuleId, call: Call): Promise<CacheResult<OpenBlob>> {
    const result = await this.#ifVisible(view, id, call, () => this.#parts.archives.openLatest(id, call))
    this.#parts.usage.touch(formatModuleName(id))
    return result
  }

  /**
   * Returns an archive's digest and size without opening it.
   * @throws the same errors as `ModuleArchiveCache.describe`
   */
  async describeArchive(view: View, id: ModuleId, digest: Sha256): Promise<CacheResult<ModuleArchiveFacts>> {
    return await this.#ifVisible(view, id, undefined, () => this.#parts.archives.describe(id, digest))
  }

  /** Waits until nothing is being fetched from any origin. */
  async idle(): Promise<void> {
    await Promise.all([this.#parts.archives.idle(), this.#parts.lists.idle()])
  }

  #ifVisible<T>(view: View, id: ModuleId, call: Call | undefined, work: () => Promise<CacheResult<T>>) {
    const item = toItemVersion(id)
    return ifVisible(view, item, call, () => ifParentLists(item, call ?? ownCall(), this.#parts, work))
  }
}

function toItemVersion({ address, version }: ModuleId): ItemVersion & { kind: 'module' } {
  return { kind: 'module', address, version }
}
