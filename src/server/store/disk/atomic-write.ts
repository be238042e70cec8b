import { dirname } from 'node:path'
import { fsyncDirectory, replaceFile } from '../../../base/files/replace-file.ts'
import type { DurableDirectoryTree } from './durable-directories.ts'
import { TempFile } from './temp-file.ts'

/**
 * Writes or replaces a file atomically and durably: after a crash, either the old or the new content is complete.
 * Creates parent directories. Throws plain system errors, which the stores convert.
 */
export async function writeFileDurably(
  directories: DurableDirectoryTree,
  path: string,
  content: string,
): Promise<void> {
  await using temp = await TempFile.open(directories)
  await temp.write(Buffer.from(content))
  await temp.publish(path, directories.modes.file)
}

/** Renames a file durably, and replaces an existing one. Creates parent directories. Throws plain system errors. */
export async function moveFileDurably(directories: DurableDirectoryTree, from: string, to: string): Promise<void> {
  await directories.within(dirname(to), () => replaceFile(from, to))
  await fsyncDirectory(dirname(to))
  await fsyncDirectory(dirname(from))
}
