import { rename } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { errnoOf } from './storage-error.ts'

const WINDOWS_WAITS_MS = [10, 30, 100, 300, 1_000]

/**
 * `rename`, which on Windows fails while a reader or a virus scanner has one of the files open. It is tried again for a moment
 * there. Throws plain system errors.
 */
export async function replaceFile(from: string, to: string): Promise<void> {
  for (const waitMs of process.platform === 'win32' ? WINDOWS_WAITS_MS : []) {
    try {
      return await rename(from, to)
    } catch (error) {
      if (!['EPERM', 'EACCES', 'EBUSY'].includes(errnoOf(error) ?? '')) throw error
    }
    await sleep(waitMs)
  }
  await rename(from, to)
}
