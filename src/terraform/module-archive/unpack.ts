import { open } from 'node:fs/promises'
import type { ArchiveFormat } from '../protocol/module-source.ts'
import { detectFormat, HEAD_BYTES } from './archive-format.ts'
import { Spool, type SpoolPlace, type UnpackLimits } from './spool.ts'
import { invalidModule, type SourceEntry } from './tree-layout.ts'
import { unpackTar } from './unpack-tar.ts'
import { unpackZip } from './unpack-zip.ts'

/** One archive to unpack. Plain values only, because it is sent to a thread. */
export interface UnpackJob {
  /** The archive. */
  readonly path: string
  /** The path of the new file that receives the contents of all files. */
  readonly spoolPath: string
  /** The format that the source declares. Used only if the first bytes do not identify the format. */
  readonly stated: ArchiveFormat | undefined
  readonly limits: UnpackLimits
}

/**
 * Unpacks an archive of any format that clients support into the spool file. Names and links are returned unchanged,
 * for `flattenModuleTree` to check.
 * @throws MirrorError `MODULE_INVALID`
 */
export async function unpackArchive({
  path,
  spoolPath,
  stated,
  limits,
}: UnpackJob): Promise<SourceEntry<SpoolPlace>[]> {
  await using archive = await open(path, 'r')
  const head = Buffer.alloc(HEAD_BYTES)
  await archive.read(head, 0, HEAD_BYTES, 0)
  const format = detectFormat(head, stated)
  if (format === undefined) throw invalidModule('the download is not an archive (zip, or plain or compressed tar)')
  await using file = await open(spoolPath, 'wx', 0o600)
  const spool = new Spool(file, { limits, packedBytes: (await archive.stat()).size })
  return format === 'zip' ? await unpackZip(path, { spool, limits }) : await unpackTar(path, format, { spool, limits })
}
