import { existsSync } from 'node:fs'
import { join } from 'node:path'

export const LOCK_SUBDIRECTORY = '.terramirror-files'

/** Where a data or state directory has its `lock`, `reserve` and `inventory.ndjson`. Usually that directory itself. */
export function findLockDirectory(root: string): string {
  const subdirectory = join(root, LOCK_SUBDIRECTORY)
  return existsSync(subdirectory) ? subdirectory : root
}
