import { open } from 'node:fs/promises'
import type { ZipFile } from 'yauzl'

const ENTRY_SIGNATURE = 0x02014b50

/**
 * True if `zip`, opened from `path` and read to its last entry, has more entries than it declares. Go compares the
 * count modulo 65536 and keeps reading while there are entries, so clients would see files that the mirror did not.
 */
export async function hasUndeclaredZipEntries(zip: ZipFile, path: string): Promise<boolean> {
  await using file = await open(path)
  // Despite its declared type (boolean), this is the offset after the last entry that was read.
  const { buffer, bytesRead } = await file.read(Buffer.alloc(4), 0, 4, Number(zip.readEntryCursor))
  return bytesRead === 4 && buffer.readUInt32LE() === ENTRY_SIGNATURE
}
