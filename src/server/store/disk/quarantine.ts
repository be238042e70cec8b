import { readdir, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'

/** Limits of the quarantine. More damaged files would not help to find the cause, but fill the disk. */
const MAX_FILES = 100
const MAX_BYTES = 1_000_000_000

/** Deletes the oldest files beyond the limits, but never the newest one. Ignores files that cannot be deleted. */
export async function pruneQuarantine(
  directory: string,
  { maxFiles = MAX_FILES, maxBytes = MAX_BYTES }: { maxFiles?: number; maxBytes?: number } = {},
): Promise<void> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true }).catch(() => [])
  const files: { path: string; size: number; at: number }[] = []
  for (const entry of entries) {
    if (!entry.isFile()) continue
    const path = join(entry.parentPath, entry.name)
    const stats = await stat(path).catch(() => undefined)
    // The rename into the quarantine sets this time; the modification time is older.
    if (stats !== undefined) files.push({ path, size: stats.size, at: stats.ctimeMs })
  }
  files.sort((a, b) => b.at - a.at)
  let bytes = 0
  for (const [index, { path, size }] of files.entries()) {
    bytes += size
    if (index > 0 && (index >= maxFiles || bytes > maxBytes)) await rm(path, { force: true }).catch(() => undefined)
  }
}
