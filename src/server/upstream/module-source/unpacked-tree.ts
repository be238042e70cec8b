import { type FileHandle, open } from 'node:fs/promises'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { MirrorError } from '../../../base/errors.ts'
import { getOrCompute } from '../../../base/get-or-compute.ts'
import type {
  ModuleCommitOrDigest,
  ModuleFileTree,
  ModuleFileTreeEntry,
  ModuleSizeLimits,
} from '../../../terraform/module-archive/module-tree.ts'
import { resolveModuleTreeLinks } from '../../../terraform/module-archive/tree-links.ts'
import { unpackModuleInWorker } from '../../../terraform/module-archive/unpack-thread.ts'
import type { ArchiveFormat } from '../../../terraform/protocol/module-source.ts'
import type { TempWorkspace, TempWorkspaceFactory } from '../workspace.ts'

const READ_BYTES = 256 * 1024

export interface ModuleUnpackParts {
  readonly workspaces: TempWorkspaceFactory
  readonly limits: ModuleSizeLimits
  /** The format according to the source. Used only if the first bytes do not identify the format. */
  readonly declaredFormat: ArchiveFormat | undefined
  /** All files are in one top directory, which is left out of their paths. */
  readonly stripTopDirectory: boolean
  /** The archive is from a parent or a seed. If it is as mirrors pack it, it is unpacked only when a file is read. */
  readonly isFromMirror: boolean
}

export interface ReceivedModuleArchive {
  readonly revision: ModuleCommitOrDigest
  /** Creates the error for a plain tar without an end marker. Undefined if a length or a checksum shows it is whole. */
  readonly cutOffError?: (() => MirrorError) | undefined
}

/**
 * Unpacks the archive that `fetchTo` writes to the given path. The caller disposes of the tree.
 * @throws MirrorError `MODULE_INVALID`, `STORAGE_FULL`, `STORAGE_FAILED`; what `fetchTo` throws; its `cutOffError`
 */
export async function unpackModuleTree(
  fetchTo: (path: string) => Promise<ReceivedModuleArchive>,
  { workspaces, limits, declaredFormat, stripTopDirectory, isFromMirror }: ModuleUnpackParts,
  signal: AbortSignal,
): Promise<ModuleFileTree> {
  await using opened = new AsyncDisposableStack()
  const workspace = opened.use(await workspaces.create())
  return await workspace.run(async () => {
    const path = join(workspace.path, 'archive')
    const spoolPath = join(workspace.path, 'spool')
    const { revision, cutOffError } = await fetchTo(path)
    const scanned = isFromMirror ? await scan(path, limits, signal) : undefined
    const unpack = () => unpackModuleInWorker({ path, spoolPath, declaredFormat, limits }, signal)
    const { entries, lacksEndMarker, notes } = scanned ?? (await unpack())
    if (lacksEndMarker && cutOffError) throw cutOffError()
    const layout = resolveModuleTreeLinks(entries, { limits, stripTopDirectory })

    const archive = opened.use(new LazyFile(workspace, () => open(path, 'r')))
    const spool = opened.use(
      new LazyFile(workspace, async () => {
        if (scanned) await unpack()
        return await open(spoolPath, 'r')
      }),
    )
    const files = new Map<string, ModuleFileTreeEntry>()
    // A link has the same entry as its target, which is how publishing recognizes a link to the state.
    const entriesByFile = new Map<object, ModuleFileTreeEntry>()
    for (const [name, file] of layout.files) {
      const { size, executable, content } = file
      const createEntry = (): ModuleFileTreeEntry => ({
        size,
        executable,
        read: () => spool.read(content.offset, size),
      })
      files.set(name, getOrCompute(entriesByFile, file, createEntry))
    }
    // False if a name was normalized, left out, repeated or out of order.
    const hasSamePaths = isDeepStrictEqual(
      [...files.keys()],
      entries.map((entry) => entry.path),
    )
    const packed =
      scanned && hasSamePaths ? { tarDigest: scanned.tarDigest, read: () => archive.read(0, scanned.size) } : undefined
    const resources = opened.move()
    return {
      revision,
      files,
      notes: [...notes, ...layout.notes],
      directoryLinks: layout.directoryLinks,
      packed,
      [Symbol.asyncDispose]: () => resources.disposeAsync(),
    }
  })
}

async function scan(path: string, limits: ModuleSizeLimits, signal: AbortSignal) {
  // Only a sidecar loads this code.
  const { scanPackedModule } = await import('../../../terraform/module-archive/scan-packed.ts')
  return await scanPackedModule(path, limits, signal)
}

/** A file in a workspace that is opened when it is first read. */
class LazyFile implements AsyncDisposable {
  readonly #workspace: TempWorkspace
  readonly #open: () => Promise<FileHandle>
  #opening: Promise<FileHandle> | undefined

  constructor(workspace: TempWorkspace, openFile: () => Promise<FileHandle>) {
    this.#workspace = workspace
    this.#open = openFile
  }

  async *read(offset: number, size: number): AsyncGenerator<Uint8Array> {
    this.#opening ??= this.#workspace.run(this.#open)
    const file = await this.#opening
    for (let done = 0; done < size; ) {
      const buffer = Buffer.allocUnsafe(Math.min(READ_BYTES, size - done))
      const { bytesRead } = await this.#workspace.run(() => file.read(buffer, 0, buffer.length, offset + done))
      if (bytesRead === 0) {
        throw new MirrorError('STORAGE_FAILED', 'a temporary file became shorter while it was read', {
          operation: 'read',
        })
      }
      yield buffer.subarray(0, bytesRead)
      done += bytesRead
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const file = await this.#opening?.catch(() => undefined)
    await file?.close()
  }
}
