import { dirname } from 'node:path'
import { replaceFile } from '../../../base/files/replace-file.ts'
import { type DurableFolders, syncFolder } from './durable-folders.ts'
import { TempFile } from './temp-file.ts'

/**
 * Writes or replaces a file atomically and durably: after a crash, either the old or the new content is complete. Creates
 * parent directories. Throws plain system errors, which the stores convert.
 */
export async function writeAtomic(folders: DurableFolders, path: string, content: string): Promise<void> {
  await using temp = await TempFile.open(folders)
  await temp.write(Buffer.from(content))
  await temp.publish(path, folders.modes.file)
}

/** Renames a file durably, and replaces an existing one. Creates parent directories. Throws plain system errors. */
export async function moveDurably(folders: DurableFolders, from: string, to: string): Promise<void> {
  await folders.within(dirname(to), () => replaceFile(from, to))
  await syncFolder(dirname(to))
  await syncFolder(dirname(from))
}
