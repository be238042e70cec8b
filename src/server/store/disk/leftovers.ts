import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { isRandomUuid } from '../../../base/random-uuid.ts'
import { isTempWorkspaceName } from './workspaces.ts'

/**
 * Deletes the unfinished files and workspaces of earlier processes, and returns their number. Other programs may use
 * `tmp` too, so the rest stays. Throws plain system errors.
 */
export async function removeLeftovers(tmp: string): Promise<number> {
  const entries = await readdir(tmp, { withFileTypes: true })
  const files = entries.filter((entry) => entry.isFile() && isRandomUuid(entry.name))
  const workspaces = entries.filter((entry) => entry.isDirectory() && isTempWorkspaceName(entry.name))
  for (const { name } of [...files, ...workspaces]) await rm(join(tmp, name), { recursive: true, force: true })
  return files.length + workspaces.length
}
