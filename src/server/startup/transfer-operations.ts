import { unpackTar } from '../../base/files/tar.ts'
import { readLockFile } from '../../terraform/hcl/lock-file.ts'
import type { ItemVersion } from '../../terraform/protocol/item-address.ts'
import type { Operations } from '../admin/operations.ts'
import type { Restoration } from '../operations/maintenance/restoration.ts'
import { Export } from '../operations/transfer/export.ts'
import { Import } from '../operations/transfer/import.ts'
import { damagedTar, MirrorFolderImport } from '../operations/transfer/mirror-folder-import.ts'
import { packFolder, unpackFolder } from '../store/disk/folder-archive.ts'
import type { OperationsParts } from './operations-parts.ts'

/** An export is a tar file with the layout of a data directory. */
export function createExport(
  { access, useCases, inHouse, repositories, pins, blobs, log }: OperationsParts,
  restoration: Restoration,
): Export {
  const { kinds, inventory, hashes } = useCases
  return new Export({
    fleet: useCases.fleet?.stock,
    listPublished: inHouse.listPublished,
    kinds,
    inventory,
    pins,
    blobs,
    restoration,
    repositories,
    hashes,
    findReleaseDate: (id) => access.findReleaseDate(id),
    pack: packFolder,
    log,
  })
}

/** Imports an export, or a directory that `providers mirror` wrote. */
export function createImport({
  access,
  config,
  useCases,
  inHouse,
  repositories,
  blobs,
  view,
  shutdown,
}: OperationsParts): Operations['import'] {
  const { kinds, releases, archives, hashes, inventory } = useCases
  const maxArchiveBytes = config.archives.maxArchiveSize
  const assertImportable = (item: ItemVersion) => inHouse.assertImportable(item)
  const incoming = new Import({
    kinds,
    assertImportable,
    fleet: useCases.fleet,
    repositories,
    noteReleaseDate: (...date) => access.noteReleaseDate(...date),
    unpack: unpackFolder,
  })
  const { pending } = inventory
  const folders = new MirrorFolderImport({
    releases,
    archives,
    hashes,
    blobs,
    pending,
    readLockFile,
    maxArchiveBytes,
    assertImportable,
  })
  return {
    take: (archive, leaving, { layout }) => {
      const signal = AbortSignal.any([leaving, shutdown])
      if (layout === 'export') return incoming.take(view, archive, signal)
      return folders.take(view, unpackTar(archive, damagedTar), signal)
    },
  }
}
