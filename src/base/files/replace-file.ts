import { chmod, rename, rm, writeFile } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { getErrnoCode } from './storage-error.ts'

const WINDOWS_WAITS_MS = [10, 30, 100, 300, 1_000]

/**
 * `rename`, with brief retries on Windows, where it fails while a reader or a virus scanner has either file open.
 * @throws plain system errors
 */
export async function renameWithWindowsRetries(from: string, to: string): Promise<void> {
  for (const waitMs of process.platform === 'win32' ? WINDOWS_WAITS_MS : []) {
    try {
      return await rename(from, to)
    } catch (error) {
      if (!['EPERM', 'EACCES', 'EBUSY'].includes(getErrnoCode(error) ?? '')) throw error
    }
    await sleep(waitMs)
  }
  await rename(from, to)
}

/**
 * Writes a file so that readers see the old or the new content, never a part. `mode` ignores the umask. Concurrent
 * writers each need their own `partial` path. With the default path, the next write cleans up after a killed one.
 * @throws plain system errors, and any error of `content`
 */
export async function writeAtomically(
  path: string,
  content: string | AsyncIterable<Uint8Array>,
  { mode, partial = `${path}.partial` }: { mode?: number; partial?: string } = {},
): Promise<void> {
  try {
    await writeFile(partial, content, { mode, flush: true })
    if (mode !== undefined) await chmod(partial, mode)
    await renameWithWindowsRetries(partial, path)
  } finally {
    await rm(partial, { force: true })
  }
}
