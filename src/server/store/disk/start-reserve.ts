import { randomBytes } from 'node:crypto'
import { open, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { getErrnoCode } from '../../../base/files/storage-error.ts'

/** Enough for the lock, a renewed certificate and some lines in journals. */
export const RESERVE_BYTES = 256 * 1024

/**
 * Reserves disk space for the next start, in the file `reserve`. Without it, a process could not lock its directory on
 * a full disk. It could then neither serve its cache nor make room by eviction or a purge.
 */
export class StartupDiskReserve {
  readonly #file: string
  readonly #expendable: readonly string[]

  /** `expendable`: other files of `directory` that may be lost. They are deleted if the reserve is not enough. */
  constructor(directory: string, expendable: readonly string[] = []) {
    this.#file = join(directory, 'reserve')
    this.#expendable = expendable.map((name) => join(directory, name))
  }

  /**
   * Runs `start`. While the disk is full, it deletes one file after the other and tries again.
   * @throws what `start` throws
   */
  async use<T>(start: () => Promise<T>): Promise<T> {
    for (const file of [this.#file, ...this.#expendable]) {
      try {
        return await start()
      } catch (error) {
        if (!['ENOSPC', 'EDQUOT'].includes(getErrnoCode(error) ?? '')) throw error
        await rm(file, { force: true })
      }
    }
    return await start()
  }

  /** Creates the reserve, or as much of it as fits. Never rejects. */
  async allocate(): Promise<void> {
    try {
      await using file = await open(this.#file, 'a', 0o600)
      const { size } = await file.stat()
      // Random bytes, because some file systems compress.
      if (size < RESERVE_BYTES) await file.appendFile(randomBytes(RESERVE_BYTES - size))
    } catch {
      // On a full disk, the reserve is smaller.
    }
  }
}
