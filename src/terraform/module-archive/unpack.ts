import { open } from 'node:fs/promises'
import { isMirrorError } from '../../base/errors.ts'
import type { ArchiveFormat } from '../protocol/module-source.ts'
import { detectArchiveFormat, FORMAT_DETECTION_BYTES } from './archive-format.ts'
import { decodeEntryNames } from './entry-names.ts'
import { invalidModuleError } from './invalid-module.ts'
import { type ModuleUnpackLimits, UnpackSpoolFile } from './spool.ts'
import { type UnpackedModuleArchive, unpackModuleTar } from './unpack-tar.ts'
import { unpackModuleZip } from './unpack-zip.ts'

/** One archive to unpack. Plain values only, because it is sent to a thread. */
export interface ModuleArchiveUnpackTask {
  /** The archive. */
  readonly path: string
  /** The path of the new file that receives the contents of all files. */
  readonly spoolPath: string
  /** The format that the source declares. Used only if the first bytes do not identify the format. */
  readonly declaredFormat: ArchiveFormat | undefined
  readonly limits: ModuleUnpackLimits
}

/**
 * Unpacks an archive of any format that clients support into the spool file. Names and links are only decoded,
 * for `resolveModuleTreeLinks` to check.
 * @throws MirrorError `MODULE_INVALID`; system errors from the disk
 */
export async function unpackModuleArchive({
  path,
  spoolPath,
  declaredFormat,
  limits,
}: ModuleArchiveUnpackTask): Promise<UnpackedModuleArchive> {
  await using archive = await open(path, 'r')
  const head = Buffer.alloc(FORMAT_DETECTION_BYTES)
  await archive.read(head, 0, FORMAT_DETECTION_BYTES, 0)
  const format = detectArchiveFormat(head, declaredFormat)
  if (format === undefined) throw invalidModuleError('the download is not an archive (zip, or plain or compressed tar)')
  await using file = await open(spoolPath, 'wx', 0o600)
  const spool = new UnpackSpoolFile(file, { limits, packedBytes: (await archive.stat()).size })
  try {
    const unpacked: UnpackedModuleArchive =
      format === 'zip'
        ? { entries: await unpackModuleZip(path, { spool, limits }), lacksEndMarker: false, notes: [] }
        : await unpackModuleTar(path, format, { spool, limits })
    const { entries, notes } = decodeEntryNames(unpacked.entries)
    return { ...unpacked, entries, notes: [...unpacked.notes, ...notes] }
  } catch (error) {
    const isFromDisk = error instanceof Error && 'syscall' in error
    if (isMirrorError(error) || isFromDisk) throw error
    // The decoders' own messages about damaged archives are not helpful.
    throw invalidModuleError(`its archive (${format}) is damaged`, error)
  }
}
