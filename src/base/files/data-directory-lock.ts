import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { fallbackIfFileMissing } from './storage-error.ts'
import { createLock, DIRECTORY_LABELS, readLock, type TakeLockOptions, takeLock } from './take-lock.ts'
import { touchFile } from './touch-file.ts'

const HEARTBEAT_MS = 10_000

export interface DataDirectoryLockOptions extends TakeLockOptions {
  /** Called once if another process takes over the directory. Then this process must stop writing. */
  readonly onLost?: (() => void) | undefined
  /** 10,000 if not given. */
  readonly heartbeatMs?: number
}

/**
 * Locks a data directory or state directory for a single writer. The file `lock` names that process. If the process has
 * ended on this machine, the lock is free immediately. If it runs on another machine (on a shared volume), or the lock
 * was copied with the directory, the lock is free when its heartbeat, the file's mtime, is older than 45 seconds. So
 * the clocks of these machines must agree within that time.
 */
export class DataDirectoryLock implements AsyncDisposable {
  readonly #file: string
  readonly #text: string
  readonly #options: DataDirectoryLockOptions
  readonly #timer: NodeJS.Timeout
  #beat: Promise<void> | undefined
  #ended = false

  private constructor(file: string, text: string, options: DataDirectoryLockOptions) {
    this.#file = file
    this.#text = text
    this.#options = options
    this.#timer = setInterval(() => this.#startBeat(), options.heartbeatMs ?? HEARTBEAT_MS).unref()
  }

  /**
   * Takes the lock. The caller disposes of it to release it.
   * @throws the errors of `takeLock`
   */
  static async acquire(options: DataDirectoryLockOptions): Promise<DataDirectoryLock> {
    const file = join(options.directory, 'lock')
    return new DataDirectoryLock(file, await takeLock(file, options), options)
  }

  /** Deletes the lock if it is still ours. */
  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#ended) return
    this.#end()
    await this.#beat
    if ((await readLock(this.#file))?.text === this.#text) await rm(this.#file, { force: true })
  }

  get #label(): string {
    return DIRECTORY_LABELS[this.#options.key]
  }

  #end(): void {
    this.#ended = true
    clearInterval(this.#timer)
  }

  #startBeat(): void {
    this.#beat ??= this.#heartbeat()
      .catch((error: unknown) => this.#options.log.warn({ err: error }, `cannot renew the lock of the ${this.#label}`))
      .finally(() => {
        this.#beat = undefined
      })
  }

  async #heartbeat(): Promise<void> {
    if ((await this.#renew()) || this.#ended) return
    // The file was only deleted, not taken over.
    if (await createLock(this.#file, this.#text)) {
      this.#options.log.warn({ lock: this.#file }, `the lock of the ${this.#label} was missing; wrote it again`)
      return
    }
    this.#end()
    const holder = (await readLock(this.#file))?.text
    this.#options.log.fatal({ lock: this.#file, holder }, `another process has taken the ${this.#label}`)
    this.#options.onLost?.()
  }

  /** False if the lock is not ours now. */
  async #renew(): Promise<boolean> {
    if ((await readLock(this.#file))?.text !== this.#text) return false
    await fallbackIfFileMissing(touchFile(this.#file), undefined)
    return true
  }
}
