import { createReadStream } from 'node:fs'
import { join, posix } from 'node:path'
import { text } from 'node:stream/consumers'
import { toStorageError } from '../../../../base/files/storage-error.ts'
import { getTerraformFileKind } from '../../../../terraform/hcl/file-names.ts'
import { classifyLfsPointers } from '../../../../terraform/hcl/lfs-pointers.ts'
import {
  listPublishedDirectories,
  MAX_MODULE_HCL_FILE_BYTES,
  MAX_MODULE_HCL_TOTAL_BYTES,
} from '../../../../terraform/hcl/module-configuration.ts'
import { listNeededPointers } from '../../../../terraform/hcl/needed-pointers.ts'
import {
  createInMemorySourceFileSystem,
  joinSourceTreePath,
  SourceTree,
} from '../../../../terraform/hcl/source-tree.ts'
import type {
  ModuleFileTree,
  ModuleFileTreeEntry,
  ModuleSizeLimits,
} from '../../../../terraform/module-archive/module-tree.ts'
import { invalidModuleError } from '../../../../terraform/module-archive/tree-links.ts'
import { invalidUpstreamResponseError } from '../../http/upstream-errors.ts'
import type { TempWorkspace } from '../../workspace.ts'
import type { CheckoutPointer } from './checkout-pointers.ts'
import { LfsClient, type LfsClientParts, type LfsDownload } from './lfs-client.ts'
import { findLfsEndpoint } from './lfs-endpoint.ts'

const INVALID_SETTINGS =
  "it needs files from Git LFS, but git cannot parse its .lfsconfig; ask the module's authors to fix that file"

type ModuleFiles = ModuleFileTree['files']

export interface LfsFilesParts extends LfsClientParts {
  /** The module's directory in the repository. */
  readonly subfolder: string
  readonly limits: ModuleSizeLimits
  /** Holds the objects while the files are in use. */
  readonly workspace: TempWorkspace
}

/**
 * Replaces the pointers that the module may read with their objects. Only the files and `subfolder` decide which.
 * @throws MirrorError `MODULE_INVALID`, `CHECKSUM_MISMATCH`, `UPSTREAM_*`, `STORAGE_*`; the reason of the signal
 */
export async function replaceNeededPointers(
  files: ModuleFiles,
  pointers: readonly CheckoutPointer[],
  parts: LfsFilesParts,
): Promise<ModuleFiles> {
  if (pointers.length === 0) return files
  const replaced = new Map(files)
  const downloaded = new Set<string>()
  const remaining = new Set(pointers)
  // A configuration file can be in Git LFS itself, and then name further files.
  for (let hasNewConfiguration = true; hasNewConfiguration; ) {
    const needed = await selectNeeded(replaced, [...remaining], parts.subfolder)
    for (const pointer of needed) {
      remaining.delete(pointer)
      const executable = files.get(pointer.path)?.executable === true
      replaced.set(pointer.path, toTreeEntry(toDownload(pointer, parts.workspace), executable))
    }
    assertWithinLimit(replaced, parts.limits)
    await download(needed, downloaded, parts)
    hasNewConfiguration = needed.some(({ path }) => isConfiguration(path))
  }
  return replaced
}

async function selectNeeded(
  files: ModuleFiles,
  candidates: readonly CheckoutPointer[],
  subfolder: string,
): Promise<CheckoutPointer[]> {
  const texts = await readConfiguration(files)
  const tree = new SourceTree(createInMemorySourceFileSystem(texts))
  const pointers = await classifyLfsPointers(
    candidates.map(({ path }) => path),
    texts.values(),
  )
  const directories = listPublishedDirectories(joinSourceTreePath('', subfolder), texts.keys())
  const needed = new Set((await listNeededPointers({ tree, pointers }, directories)).map(({ path }) => path))
  return candidates.filter(({ path }) => needed.has(path))
}

function isConfiguration(path: string): boolean {
  return getTerraformFileKind(posix.basename(path)) !== undefined
}

/** The text is undefined for a file that is too large. */
async function readConfiguration(files: ModuleFiles): Promise<Map<string, string | undefined>> {
  const texts = new Map<string, string | undefined>()
  let total = 0
  for (const [path, { size, read }] of files) {
    if (!isConfiguration(path)) continue
    const fits = size <= MAX_MODULE_HCL_FILE_BYTES && total + size <= MAX_MODULE_HCL_TOTAL_BYTES
    if (fits) total += size
    texts.set(path, fits ? await text(read()) : undefined)
  }
  return texts
}

/** Pointers that disagree on an object's size get different files, so that the wrong one fails. */
function toDownload({ path, object, server }: CheckoutPointer, workspace: TempWorkspace): LfsDownload {
  const { oid, size, hasExtension } = object
  if (hasExtension) {
    const remedy = "ask the module's authors to commit the file without one"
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
function assertWithinLimit(files: ModuleFiles, { unpackedBytes }: ModuleSizeLimits): void {
  const total = [...files.values()].reduce((sum, { size }) => sum + size, 0)
  if (total <= unpackedBytes) return
  const remedy =
    'raise archives.maxArchiveSize, or ask its authors to leave files out with lfs.fetchexclude in .lfsconfig'
  throw invalidModuleError(`with those in Git LFS, its files have more than ${unpackedBytes} bytes; ${remedy}`)
}

/** Downloads each object once. `downloaded` collects their files in the workspace. */
async function download(
  pointers: readonly CheckoutPointer[],
  downloaded: Set<string>,
  parts: LfsFilesParts,
): Promise<void> {
  const { workspace } = parts
  for (const [{ source, url, hasInvalidSettings }, group] of Map.groupBy(pointers, ({ server }) => server)) {
    const downloads: LfsDownload[] = []
    for (const each of group.map((pointer) => toDownload(pointer, workspace))) {
      if (each.size > 0 && !downloaded.has(each.file)) downloads.push(each)
      downloaded.add(each.file)
    }
    if (downloads.length === 0) continue
    if (hasInvalidSettings) throw invalidUpstreamResponseError(source.url, INVALID_SETTINGS)
    await workspace.run(() => new LfsClient(findLfsEndpoint(source, url), parts).download(downloads))
  }
}
