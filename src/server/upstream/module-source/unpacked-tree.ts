import { type FileHandle, open } from 'node:fs/promises'
import { join } from 'node:path'
import { MirrorError } from '../../../base/errors.ts'
import type {
  ModuleCommitOrDigest,
  ModuleFileTree,
  ModuleFileTreeEntry,
  ModuleSizeLimits,
} from '../../../terraform/module-archive/module-tree.ts'
import type { UnpackSpoolFileOffset } from '../../../terraform/module-archive/spool.ts'
import {
  type LinkFreeModuleFile,
  type LinkFreeModuleTree,
  resolveModuleTreeLinks,
} from '../../../terraform/module-archive/tree-links.ts'
import { unpackModuleInWorker } from '../../../terraform/module-archive/unpack-thread.ts'
import type { ArchiveFormat } from '../../../terraform/protocol/module-source.ts'
import type { TempWorkspace, TempWorkspaceFactory } from './workspace.ts'

const READ_BYTES = 256 * 1024

export interface ModuleUnpackParts {
  readonly workspaces: TempWorkspaceFactory
  readonly limits: ModuleSizeLimits
  /** The format according to the source. Used only if the first bytes do not identify the format. */
  readonly declaredFormat: ArchiveFormat | undefined
  /** All files are in one top directory, which is left out of their paths. */
  readonly stripTopDirectory: boolean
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
  { workspaces, limits, declaredFormat, stripTopDirectory }: ModuleUnpackParts,
  signal: AbortSignal,
): Promise<ModuleFileTree> {
  await using opened = new AsyncDisposableStack()
  const workspace = opened.use(await workspaces.create())
  return await workspace.run(async () => {
    const path = join(workspace.path, 'archive')
    const spoolPath = join(workspace.path, 'spool')
    const { revision, cutOffError } = await fetchTo(path)
    const { entries, lacksEndMarker } = await unpackModuleInWorker({ path, spoolPath, declaredFormat, limits }, signal)
    if (lacksEndMarker && cutOffError) throw cutOffError()
    const layout = resolveModuleTreeLinks(entries, { limits, stripTopDirectory })
    const spool = opened.use(await open(spoolPath, 'r'))
    return new UnpackedTree(revision, layout, { workspace, spool, resources: opened.move() })
  })
}

interface UnpackedTreeParts {
  readonly workspace: TempWorkspace
  readonly spool: FileHandle
  readonly resources: AsyncDisposableStack
}

class UnpackedTree implements ModuleFileTree {
  readonly revision: ModuleCommitOrDigest
  readonly files: ReadonlyMap<string, ModuleFileTreeEntry>
  readonly notes: readonly string[]
  readonly #parts: UnpackedTreeParts

  constructor(
    revision: ModuleCommitOrDigest,
    layout: LinkFreeModuleTree<UnpackSpoolFileOffset>,
    parts: UnpackedTreeParts,
  ) {
    this.revision = revision
    this.notes = layout.notes
    this.#parts = parts
    this.files = new Map(
      [...layout.files].map(([path, file]) => [path, { ...file, read: () => this.#read(file) }] as const),
    )
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#parts.resources[Symbol.asyncDispose]()
  }

  async *#read({ size, content }: LinkFreeModuleFile<UnpackSpoolFileOffset>): AsyncGenerator<Uint8Array> {
    const { spool, workspace } = this.#parts
    for (let done = 0; done < size; ) {
      const buffer = Buffer.allocUnsafe(Math.min(READ_BYTES, size - done))
      const { bytesRead } = await workspace.run(() => spool.read(buffer, 0, buffer.length, content.offset + done))
      if (bytesRead === 0) {
        throw new MirrorError('STORAGE_FAILED', 'a temporary file became shorter while it was read', {
          operation: 'read',
        })
      }
      yield buffer.subarray(0, bytesRead)
      done += bytesRead
    }
  }
}
