import { readdir } from 'node:fs/promises'
import { join } from 'node:path'

/**
 * Finds a file below `directory` that another program wrote. `isOurs` gets its relative path. A directory that cannot
 * be read counts as such a file. Never rejects.
 */
export async function findForeignFile(
  directory: string,
  isOurs: (file: string) => boolean,
  below = '',
): Promise<string | undefined> {
  const entries = await readdir(join(directory, below), { withFileTypes: true }).catch(() => undefined)
  if (entries === undefined) return join(directory, below)
  for (const entry of entries) {
    const path = join(below, entry.name)
    if (entry.isDirectory()) {
      const found = await findForeignFile(directory, isOurs, path)
      if (found !== undefined) return found
    } else if (!isOurs(path)) return join(directory, path)
  }
  return undefined
}
