import { randomUUID } from 'node:crypto'
import { open, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { fsyncDirectory, replaceFile } from '../../../base/files/replace-file.ts'
import { ignoreUnsupportedChmod } from '../../../base/runtime/file-mode.ts'
import type { DurableDirectoryTree } from './durable-directories.ts'
import { RefCountedFileHandle } from './ref-counted-file-handle.ts'

/**
 * An unfinished file in `tmp/`, until `publish` renames it. Disposing of an unpublished file deletes it. After a crash,
 * the file is either complete at its destination, or in `tmp/`, where the next start deletes it. Throws plain system
 * errors, which the stores convert.
 */
export class TempFile implements AsyncDisposable {
  readonly path: string
  readonly #directories: DurableDirectoryTree
  #file: RefCountedFileHandle | undefined
  #size = 0

  private constructor(directories: DurableDirectoryTree, path: string, file: RefCountedFileHandle) {
    this.#directories = directories
    this.path = path
    this.#file = file
  }

  /** Creates an empty file. The caller disposes of it. */
  static async open(directories: DurableDirectoryTree): Promise<TempFile> {
    const path = join(directories.tmp, randomUUID())
    const handle = await directories.within(directories.tmp, () => open(path, 'wx+', 0o600))
    return new TempFile(directories, path, new RefCountedFileHandle(handle))
  }

  /** The size of the file, in bytes. */
  get size(): number {
    return this.#size
  }

  /** Appends all of `bytes`. Calls must not overlap. */
  async write(bytes: Uint8Array): Promise<void> {
    const { handle } = this.#open()
    for (let done = 0; done < bytes.length; ) {
      const { bytesWritten } = await handle.write(bytes, done, bytes.length - done, this.#size)
      done += bytesWritten
      this.#size += bytesWritten
    }
  }

  /** Syncs the bytes so far, so that `publish` has less to do. An error means that bytes may be lost. */
  async sync(): Promise<void> {
    await this.#open().handle.datasync()
  }

  /** Returns a handle that stays open until the reader releases it, even if the file is published or deleted. */
  share(): RefCountedFileHandle {
    return this.#open().share()
  }

  /** Syncs the content, then renames the file durably, over any existing file. */
  async publish(destination: string, mode: number, replace = replaceFile): Promise<void> {
    const { handle } = this.#open()
    const directory = dirname(destination)
    await handle.chmod(mode).catch(ignoreUnsupportedChmod)
    await handle.sync()
    await this.#directories.within(directory, () => replace(this.path, destination))
    await fsyncDirectory(directory)
    await this.#close()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#file === undefined) return
    await this.#close()
    // If this fails, the next start deletes the file.
    await rm(this.path, { force: true }).catch(() => undefined)
  }

  #open(): RefCountedFileHandle {
    if (this.#file === undefined) throw new Error('the temporary file is closed')
    return this.#file
  }

  async #close(): Promise<void> {
    const file = this.#file
    this.#file = undefined
    await file?.release()
  }
}
