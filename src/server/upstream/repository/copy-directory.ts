import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { withoutSpareSuffix } from '../../../base/files/replace-file.ts'
import { fallbackIfFileMissing, withStorageErrors } from '../../../base/files/storage-error.ts'
import { LAST_IMPORT_FILE } from './last-import.ts'
import { REFS_DATE_FILE } from './refs-date.ts'

/** What git and the mirror put at the top of a copy. Other repositories have more, such as `hooks`. */
const OWN_NAMES = new Set([
  ...['HEAD', 'FETCH_HEAD', 'config', 'info', 'objects', 'packed-refs', 'refs', 'shallow'],
  ...[LAST_IMPORT_FILE, REFS_DATE_FILE],
])
const TEMPORARY_SUFFIX = /\.(?:lock|new)$/

/**
 * True if the directory is neither one of our copies nor a remnant of one. A git server may keep its repositories in
 * the same place: Gitea's are in `data/git` too.
 * @throws MirrorError `STORAGE_FAILED`
 */
export async function isForeignDirectory(directory: string): Promise<boolean> {
  const names: string[] = await withStorageErrors('list', directory, () =>
    fallbackIfFileMissing(readdir(directory), []),
  )
  if (names.includes(REFS_DATE_FILE) || names.includes(LAST_IMPORT_FILE)) return false
  // Copies from older releases have neither file.
  return names.some((name) => !OWN_NAMES.has(withoutSpareSuffix(name).replace(TEMPORARY_SUFFIX, '')))
}

/** The relative paths of our copies below a directory, including incomplete ones. Leaves out what cannot be read. */
export async function findRepositories(directory: string, below = ''): Promise<string[]> {
  const entries = await readdir(join(directory, below), { withFileTypes: true }).catch(() => [])
  const visit = async (path: string): Promise<string[]> => {
    if (!path.endsWith('.git')) return await findRepositories(directory, path)
    return (await isForeignDirectory(join(directory, path)).catch(() => true)) ? [] : [path]
  }
  const found = entries.filter((entry) => entry.isDirectory()).map(({ name }) => visit(join(below, name)))
  return (await Promise.all(found)).flat()
}
