import { lstat, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { fallbackIfFileMissing } from '../../../base/files/storage-error.ts'
import { isSha256Hex } from '../digest.ts'
import { parseRecordFilePath } from './record-path.ts'

/** Limits of the quarantine. More damaged files would not help to find the cause, but fill the disk. */
const MAX_FILES = 100
const MAX_BYTES = 1_000_000_000

interface QuarantinedFile {
  readonly path: string
  readonly size: number
  readonly quarantinedAt: number
}

/** Deletes the oldest files beyond the limits, but never the newest one. Ignores files that cannot be deleted. */
export async function pruneQuarantine(
  directory: string,
  { maxFiles = MAX_FILES, maxBytes = MAX_BYTES }: { maxFiles?: number; maxBytes?: number } = {},
): Promise<void> {
  const files = await listQuarantine(directory).catch(() => [])
  files.sort((a, b) => b.quarantinedAt - a.quarantinedAt)
  let bytes = 0
  for (const [index, { path, size }] of files.entries()) {
    bytes += size
    if (index > 0 && (index >= maxFiles || bytes > maxBytes)) await rm(path, { force: true }).catch(() => undefined)
  }
}

/** The number and size of the damaged blobs and records. Throws plain system errors. */
export async function measureQuarantine(directory: string): Promise<{ files: number; bytes: number }> {
  const files = await listQuarantine(directory)
  return { files: files.length, bytes: files.reduce((sum, { size }) => sum + size, 0) }
}

/** Leaves out the files of other programs, and does not open their directories. */
async function listQuarantine(directory: string): Promise<QuarantinedFile[]> {
  const blobs = await fallbackIfFileMissing(readdir(directory), [])
  const records = await fallbackIfFileMissing(readdir(join(directory, 'records'), { recursive: true }), [])
  const paths = [
    ...blobs.filter(isSha256Hex).map((name) => join(directory, name)),
    ...records.filter((file) => parseRecordFilePath(file)).map((file) => join(directory, 'records', file)),
  ]
  const files: QuarantinedFile[] = []
  for (const path of paths) {
    const stats = await fallbackIfFileMissing(lstat(path), undefined)
    // The rename into the quarantine sets this time; the modification time is older.
    if (stats?.isFile()) files.push({ path, size: stats.size, quarantinedAt: stats.ctimeMs })
  }
  return files
}
