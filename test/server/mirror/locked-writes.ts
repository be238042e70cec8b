import { formatPackageId, type PackageId, type ProviderReleaseId } from '../../../src/server/cache/item-name.ts'
import type { ProviderStore } from '../../../src/server/mirror/providers/provider-store.ts'
import type {
  ProviderArchiveRecord,
  ProviderReleaseRecord,
  ProviderVersionFrozenMarker,
} from '../../../src/server/mirror/providers/release-record.ts'

export async function withVersionLock<Id, Locked extends Disposable>(
  store: { lock(id: Id): Promise<Locked> },
  id: Id,
  write: (version: Locked) => Promise<unknown>,
): Promise<void> {
  using version = await store.lock(id)
  await write(version)
}

/** Single writes, each under the lock of its version. */
export function createLockingWriter(store: ProviderStore) {
  return {
    saveRelease: (id: ProviderReleaseId, release: ProviderReleaseRecord) =>
      withVersionLock(store, id, (version) => version.saveRelease(release)),
    saveFreeze: (id: ProviderReleaseId, { generation, pinnedAt }: ProviderVersionFrozenMarker) =>
      withVersionLock(store, id, (version) => version.freeze(generation, pinnedAt)),
    saveArchive: (id: PackageId, archive: ProviderArchiveRecord) =>
      withVersionLock(store, id, (version) => version.saveArchive(archive)),
    deleteArchive: (id: PackageId) => withVersionLock(store, id, (version) => version.deleteItem(formatPackageId(id))),
    deleteVersion: (id: ProviderReleaseId, options: { forget: boolean }) =>
      withVersionLock(store, id, (version) => version.clear(options)),
  }
}
