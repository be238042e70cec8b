import { createReadStream } from 'node:fs'
import { join } from 'node:path'
import { toStorageError } from '../../../../base/files/storage-error.ts'
import { invalidModuleError } from '../../../../terraform/module-archive/invalid-module.ts'
import type {
  ModuleFileTree,
  ModuleFileTreeEntry,
  ModuleSizeLimits,
} from '../../../../terraform/module-archive/module-tree.ts'
import { invalidUpstreamResponseError } from '../../http/upstream-errors.ts'
import type { TempWorkspace } from '../../workspace.ts'
import type { CheckoutPointer } from './checkout-pointers.ts'
import { LfsClient, type LfsClientParts, type LfsDownload } from './lfs-client.ts'
import { findLfsEndpoint } from './lfs-endpoint.ts'

const INVALID_SETTINGS =
  "it has files in Git LFS, but git cannot parse its .lfsconfig; ask the module's authors to fix that file"
const INVALID_SERVER =
  "its .lfsconfig names a Git LFS server without an https or ssh URL; ask the module's authors to fix that"

type ModuleFiles = ModuleFileTree['files']

export interface LfsFilesParts extends LfsClientParts {
  readonly limits: ModuleSizeLimits
  /** Holds the objects while the files are in use. */
  readonly workspace: TempWorkspace
}

/**
 * Replaces the pointers with their objects.
 * @throws MirrorError `MODULE_INVALID`, `CHECKSUM_MISMATCH`, `UPSTREAM_*`, `STORAGE_*`; the reason of the signal
 */
export async function replaceLfsPointers(
  files: ModuleFiles,
  pointers: readonly CheckoutPointer[],
  parts: LfsFilesParts,
): Promise<ModuleFiles> {
  const replaced = new Map(files)
  for (const pointer of pointers) {
    const executable = files.get(pointer.path)?.executable === true
    replaced.set(pointer.path, toTreeEntry(toDownload(pointer, parts), executable))
  }
  assertWithinLimit(replaced, parts)
  await download(pointers, parts)
  return replaced
}

/** Pointers that disagree on an object's size get different files, so that the wrong one fails. */
function toDownload({ path, object, server }: CheckoutPointer, { workspace, lastResort }: LfsFilesParts): LfsDownload {
  const { oid, size, hasExtension } = object
  if (hasExtension) {
    const remedy = `ask the module's authors to commit the file without one; ${lastResort}`
    throw invalidUpstreamResponseError(
      server.source.url,
      `${JSON.stringify(path)} needs a Git LFS extension, which the mirror does not run; ${remedy}`,
    )
  }
  return { oid, size, name: path, file: join(workspace.path, `lfs-${oid}-${size}`) }
}

function toTreeEntry({ size, file }: LfsDownload, executable: boolean): ModuleFileTreeEntry {
  async function* read(): AsyncGenerator<Uint8Array> {
    try {
      if (size > 0) yield* createReadStream(file)
    } catch (error) {
      throw toStorageError('read', file, error)
    }
  }
  return { size, executable, read }
}

/** Runs before a download, with the sizes that the pointers state. */
function assertWithinLimit(files: ModuleFiles, { limits: { unpackedBytes }, lastResort }: LfsFilesParts): void {
  const total = [...files.values()].reduce((sum, { size }) => sum + size, 0)
  if (total <= unpackedBytes) return
  const remedy = `raise archives.maxArchiveSize, or ${lastResort}`
  throw invalidModuleError(`with those in Git LFS, its files have more than ${unpackedBytes} bytes; ${remedy}`)
}

/** Downloads each object once. */
async function download(pointers: readonly CheckoutPointer[], parts: LfsFilesParts): Promise<void> {
  const { workspace, lastResort } = parts
  const downloaded = new Set<string>()
  for (const [{ source, url, hasInvalidSettings }, group] of Map.groupBy(pointers, ({ server }) => server)) {
    const downloads: LfsDownload[] = []
    for (const each of group.map((pointer) => toDownload(pointer, parts))) {
      if (each.size > 0 && !downloaded.has(each.file)) downloads.push(each)
      downloaded.add(each.file)
    }
    if (downloads.length === 0) continue
    if (hasInvalidSettings) throw invalidUpstreamResponseError(source.url, `${INVALID_SETTINGS}; ${lastResort}`)
    const endpoint = findLfsEndpoint(source, url)
    if (endpoint === undefined) throw invalidUpstreamResponseError(source.url, `${INVALID_SERVER}; ${lastResort}`)
    await workspace.run(() => new LfsClient(endpoint, parts).download(downloads))
  }
}
