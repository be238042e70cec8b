import { open, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { parseLockHolder } from '../../../base/files/lock-holder.ts'
import { LOCK_SUBDIRECTORY } from '../../../base/files/lock-location.ts'
import { fallbackIfFileMissing } from '../../../base/files/storage-error.ts'
import { INCOMPLETE_LOCK_TIMEOUT_MS } from '../../../base/files/take-lock.ts'
import type { DurableDirectoryTree } from './durable-directories.ts'
import { RESERVE_BYTES } from './start-reserve.ts'

const HEAD_BYTES = 4096

/** Whether a mirror wrote the file. These can outlast a failed first start, or the deletion of everything else. */
const IS_OURS = {
  lock: (head: string) => parseLockHolder(head) !== undefined,
  reserve: (_head: string, size: number) => size === RESERVE_BYTES,
  'inventory.ndjson': (head: string) => head.startsWith('{"format":'),
}

/**
 * Makes `findLockDirectory` choose a subdirectory if another program has a file with one of those names. Only for a
 * directory's first use: later on, unexpected content is damage, which the mirror repairs. Throws plain system errors.
 */
export async function avoidNameConflicts(directories: DurableDirectoryTree): Promise<void> {
  for (const [name, isOurs] of Object.entries(IS_OURS)) {
    const found = await inspect(join(directories.root, name))
    if (found === undefined || isOurs(found.head, found.size)) continue
    return await directories.ensure(join(directories.root, LOCK_SUBDIRECTORY))
  }
}

/** Undefined if the file is missing. `head` is empty if it cannot be read. */
async function inspect(file: string): Promise<{ head: string; size: number } | undefined> {
  const readStats = () => fallbackIfFileMissing(stat(file), undefined)
  // A mirror that is starting at the same time has an empty lock for a moment.
  if ((await readStats())?.size === 0) await delay(INCOMPLETE_LOCK_TIMEOUT_MS)
  const stats = await readStats()
  if (stats === undefined) return undefined
  const head = stats.isFile() ? await readHead(file).catch(() => '') : ''
  return { head, size: stats.size }
}

async function readHead(file: string): Promise<string> {
  await using handle = await open(file)
  const { buffer, bytesRead } = await handle.read(Buffer.alloc(HEAD_BYTES))
  return buffer.toString('utf8', 0, bytesRead)
}
