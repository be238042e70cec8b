import { open, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { MirrorError } from '../../../base/errors.ts'
import { parseLockHolder } from '../../../base/files/lock-holder.ts'
import { fallbackIfFileMissing } from '../../../base/files/storage-error.ts'
import type { DataOrStateDirectorySetting } from './root-directory.ts'
import { RESERVE_BYTES } from './start-reserve.ts'

const HEAD_BYTES = 4096

/** Whether a mirror wrote the file. These can outlast a failed first start, or the deletion of everything else. */
const IS_OURS = {
  lock: (head: string) => parseLockHolder(head) !== undefined,
  reserve: (_head: string, size: number) => size === RESERVE_BYTES,
  'inventory.ndjson': (head: string) => head.startsWith('{"format":'),
}

/**
 * Checks a directory before its first use, because the mirror overwrites and deletes the files with these `names`.
 * Later on, unexpected content means damage instead, which the mirror repairs.
 * @throws MirrorError `CONFIGURATION` if another program wrote one of them; plain system errors
 */
export async function assertNoNameConflicts(
  { name: label, key, path }: DataOrStateDirectorySetting,
  names: readonly (keyof typeof IS_OURS)[],
): Promise<void> {
  for (const name of names) {
    const file = join(path, name)
    const stats = await fallbackIfFileMissing(stat(file), undefined)
    if (!stats?.isFile() || stats.size === 0) continue
    const head = await fallbackIfFileMissing(readHead(file), undefined)
    if (head === undefined || IS_OURS[name](head, stats.size)) continue
    const message = `Cannot use ${label} ${path}: the mirror would overwrite ${file}, which it did not write. Move that file, or choose another ${key}.`
    throw new MirrorError('CONFIGURATION', message, { key })
  }
}

async function readHead(file: string): Promise<string> {
  await using handle = await open(file)
  const { buffer, bytesRead } = await handle.read(Buffer.alloc(HEAD_BYTES))
  return buffer.toString('utf8', 0, bytesRead)
}
