import { randomBytes } from 'node:crypto'
import { chmod, mkdir, readdir, readFile, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { getErrorMessage, MirrorError } from '../errors.ts'
import { ignoreUnsupportedChmod } from '../runtime/file-mode.ts'
import { fsyncDirectory, writeDurably } from './replace-file.ts'
import { getErrnoCode } from './storage-error.ts'

/** What `write` appends to the name of a file until that is complete. */
const TEMPORARY_SUFFIX = /\.[0-9a-f]{12}\.tmp$/

/** Readable by the owner only, or by everyone. */
export type FileMode = 0o600 | 0o644

export interface AtomicWriteDirectoryOptions {
  /** Whether only its owner can open the directory, or everyone. */
  readonly mode: 0o700 | 0o755
  /** Describes the contents in error messages, such as `the TLS keys are`. */
  readonly content: string
}

/** A directory whose files change atomically. Only one process uses it. */
export class AtomicWriteDirectory {
  readonly path: string
  readonly #mode: number
  readonly #content: string

  constructor(path: string, { mode, content }: AtomicWriteDirectoryOptions) {
    this.path = path
    this.#mode = mode
    this.#content = content
  }

  /**
   * Creates the directory if needed, and deletes temporary files left by a crash. Sets its mode, unless another program
   * has files there. `ownNames` matches the names of our entries.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async prepare(ownNames: RegExp): Promise<void> {
    await this.#withStorageErrors(`prepare ${this.path}`, async () => {
      await mkdir(this.path, { recursive: true, mode: this.#mode })
      // A parent without read permission cannot be synced.
      await fsyncDirectory(dirname(this.path)).catch(() => undefined)
      const names = await readdir(this.path)
      const own = names.filter((name) => ownNames.test(name.replace(TEMPORARY_SUFFIX, '')))
      if (own.length === names.length) await chmod(this.path, this.#mode).catch(ignoreUnsupportedChmod)
      for (const name of own) if (TEMPORARY_SUFFIX.test(name)) await rm(this.file(name), { force: true })
    })
  }

  file(name: string): string {
    return join(this.path, name)
  }

  /**
   * Undefined if there is no such file.
   * @throws MirrorError `STORAGE_FAILED`
   */
  read(name: string): Promise<string | undefined> {
    return this.#withStorageErrors(`read ${this.file(name)}`, () =>
      readFile(this.file(name), 'utf8').catch((error: unknown) => {
        if (getErrnoCode(error) === 'ENOENT') return undefined
        throw error
      }),
    )
  }

  /**
   * Replaces a file atomically and durably. `mode` ignores the umask. If the text is unchanged, only the mode is set.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  async write(name: string, text: string, mode: FileMode): Promise<void> {
    const path = this.file(name)
    const partial = `${path}.${randomBytes(6).toString('hex')}.tmp`
    const isCurrent = (await this.read(name)) === text
    await this.#withStorageErrors(`write ${path}`, () =>
      isCurrent ? chmod(path, mode).catch(ignoreUnsupportedChmod) : writeDurably(path, text, { mode, partial }),
    )
  }

  #withStorageErrors<T>(operation: string, work: () => Promise<T>): Promise<T> {
    return work().catch((error: unknown) => {
      const code = getErrnoCode(error) ?? getErrorMessage(error)
      const isFull = code === 'ENOSPC' || code === 'EDQUOT'
      const message = `cannot ${operation} (${code}); ${this.#content} kept there`
      throw new MirrorError(isFull ? 'STORAGE_FULL' : 'STORAGE_FAILED', message, { operation }, error)
    })
  }
}
