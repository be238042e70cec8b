import { formatPackageName, type PackageId, type ReleaseId } from '../../../src/server/cache/item-name.ts'
import type { CachedProviders } from '../../../src/server/mirror/providers/cached-providers.ts'
import type { ArchiveRecord, FreezeRecord, Release } from '../../../src/server/mirror/providers/release-record.ts'

export async function withLock<Id, Locked extends Disposable>(
  store: { lock(id: Id): Promise<Locked> },
  id: Id,
  write: (version: Locked) => Promise<unknown>,
): Promise<void> {
  using version = await store.lock(id)
  await write(version)
}

/** Single writes, each under the lock of its version. */
export function writeTo(store: CachedProviders) {
  return {
    saveRelease: (id: ReleaseId, release: Release) => withLock(store, id, (version) => version.saveRelease(release)),
    saveFreeze: (id: ReleaseId, { generation, pinnedAt }: FreezeRecord) =>
      withLock(store, id, (version) => version.freeze(generation, pinnedAt)),
    saveArchive: (id: PackageId, archive: ArchiveRecord) =>
      withLock(store, id, (version) => version.saveArchive(archive)),
    deleteArchive: (id: PackageId) => withLock(store, id, (version) => version.deleteItem(formatPackageName(id))),
    deleteVersion: (id: ReleaseId, options: { forget: boolean }) =>
      withLock(store, id, (version) => version.clear(options)),
  }
}
