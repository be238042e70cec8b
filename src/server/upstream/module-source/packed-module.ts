import { open } from 'node:fs/promises'
import { invalidModuleError } from '../../../terraform/module-archive/invalid-module.ts'
import type { ModuleFileTree } from '../../../terraform/module-archive/module-tree.ts'
import { writeAllBytes } from '../../../terraform/module-archive/spool.ts'
import { type ModuleUnpackParts, type ReceivedModuleArchive, unpackModuleTree } from './unpacked-tree.ts'

/** A module archive that a mirror made, and the revision that its record names. */
export interface MirrorPackedModule extends ReceivedModuleArchive {
  /** A `.tar.gz`. */
  readonly bytes: Iterable<Uint8Array> | AsyncIterable<Uint8Array>
}

/**
 * Opens a module that another mirror packed, with the same checks as an archive from an origin. The caller disposes of
 * the tree.
 * @throws MirrorError `MODULE_INVALID`, `STORAGE_FULL`, `STORAGE_FAILED`; what `bytes` throws
 */
export async function unpackModulePackedByOtherMirror(
  { bytes, ...received }: MirrorPackedModule,
  parts: Pick<ModuleUnpackParts, 'workspaces' | 'limits' | 'isFromMirror'>,
  signal: AbortSignal,
): Promise<ModuleFileTree> {
  const writeTo = async (path: string): Promise<ReceivedModuleArchive> => {
    await using file = await open(path, 'wx', 0o600)
    let size = 0
    for await (const chunk of bytes) {
      size += chunk.length
      if (size > parts.limits.downloadBytes)
        throw invalidModuleError(`it is larger than ${parts.limits.downloadBytes} bytes`)
      await writeAllBytes(file, chunk, size - chunk.length)
    }
    return received
  }
  return await unpackModuleTree(writeTo, { ...parts, declaredFormat: 'tar.gz', stripTopDirectory: false }, signal)
}
