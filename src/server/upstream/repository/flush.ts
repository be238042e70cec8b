import { open, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { fsyncDirectory } from '../../../base/files/replace-file.ts'
import { fallbackIfFileMissing } from '../../../base/files/storage-error.ts'

/**
 * Makes a bare repository survive a power failure. Git flushes its packs, but never `HEAD`, `config` or a directory,
 * and before version 2.36 it cannot flush refs.
 * @throws plain system errors
 */
export async function flushRepository(repository: string): Promise<void> {
  const packs = join(repository, 'objects/pack')
  const flushTree = async (directory: string): Promise<void> => {
    const entries = directory === packs ? [] : await readdir(directory, { withFileTypes: true })
    for (const entry of entries) {
      const path = join(directory, entry.name)
      // A repack may remove loose objects meanwhile.
      await fallbackIfFileMissing(entry.isDirectory() ? flushTree(path) : flushFile(path), undefined)
    }
    await fsyncDirectory(directory)
  }
  await flushTree(repository)
}

async function flushFile(path: string): Promise<void> {
  // Loose objects are read-only, and Windows can flush only a file that is open for writing.
  if (process.platform === 'win32') return
  await using handle = await open(path, 'r')
  await handle.sync()
}
