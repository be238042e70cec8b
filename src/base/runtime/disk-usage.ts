import { lstat, readdir } from 'node:fs/promises'
import { join } from 'node:path'

/** The unit of `blocks` in a file's status, whatever the block size of the file system. */
export const STAT_BLOCK_BYTES = 512

/** The bytes that everything below a directory takes on disk. Files that come or go meanwhile may or may not count. */
export async function measureDiskUsage(directory: string): Promise<number> {
  let sum = 0
  for (const entry of await readdir(directory, { withFileTypes: true }).catch(() => [])) {
    const path = join(directory, entry.name)
    sum += ((await lstat(path).catch(() => undefined))?.blocks ?? 0) * STAT_BLOCK_BYTES
    if (entry.isDirectory()) sum += await measureDiskUsage(path)
  }
  return sum
}
