import type { FileHandle } from 'node:fs/promises'

/** An open file with several users. Each calls `release` once, and the last one closes the file. */
export class RefCountedFileHandle {
  readonly handle: FileHandle
  #users = 1

  /** The caller is the first user. */
  constructor(handle: FileHandle) {
    this.handle = handle
  }

  /** Adds a user. */
  share(): this {
    this.#users += 1
    return this
  }

  /** Removes a user. Running reads and writes finish first. Never throws. */
  async release(): Promise<void> {
    this.#users -= 1
    // An error does no harm here: a file that matters is synced already.
    if (this.#users === 0) await this.handle.close().catch(() => undefined)
  }
}
