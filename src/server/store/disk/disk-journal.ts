import type { FileHandle } from 'node:fs/promises'
import { ConcurrencyLimit } from '../../../base/concurrency/concurrency-limit.ts'
import { MirrorError } from '../../../base/errors.ts'
import { deleteSpare, replaceOpenFile } from '../../../base/files/replace-file.ts'
import { withStorageErrors } from '../../../base/files/storage-error.ts'
import { parseJson } from '../../../base/json.ts'
import type { Log } from '../../../base/log.ts'
import type { JournalDurability, PositionedEntry, SeekableJournal } from '../journal.ts'
import type { DurableDirectoryTree } from './durable-directories.ts'
import { isFileAtPath, openJournalFileToRead, openJournalFileToWrite } from './journal-file.ts'
import { CHUNK_BYTES, findEnd, readLines, readLinesBackward } from './journal-lines.ts'
import { TempFile } from './temp-file.ts'

/** The file as it was at one moment. Later writes do not change its first `size` bytes. */
interface Snapshot {
  /** Undefined if there is no file yet. */
  readonly handle: FileHandle | undefined
  readonly size: number
}

interface PendingEntry {
  readonly line: Buffer
  readonly durability: JournalDurability
  readonly settled: PromiseWithResolvers<void>
}

export interface DiskJournalOptions {
  readonly directories: DurableDirectoryTree
  /** Absolute, below `directories.root`. Created with the first entry. */
  readonly path: string
  readonly log: Log
}

/**
 * A journal in a text file, with one JSON value per line. An incomplete last line, left by a crash or a full disk, is
 * truncated before the next write. If another program rotates the file, the journal continues in the file at its path.
 */
export class DiskJournal implements SeekableJournal {
  readonly #directories: DurableDirectoryTree
  readonly #path: string
  readonly #log: Log
  /** Length of all complete lines when the file was last used, in bytes. */
  #size: number
  /** True if a failed write may have left lines after `#size`. */
  #hasFailedWrite = false
  #handle: FileHandle | undefined
  /** Entries for the next write; undefined if none is queued. */
  #batch: PendingEntry[] | undefined
  readonly #queue = new ConcurrencyLimit(1)
  #closed = false

  private constructor({ directories, path, log }: DiskJournalOptions, size: number) {
    this.#directories = directories
    this.#path = path
    this.#log = log
    this.#size = size
  }

  /**
   * Opens the journal, and cleans up after a killed replacement. Creates no file yet.
   * @throws MirrorError `STORAGE_FAILED`
   */
  static async open(options: DiskJournalOptions): Promise<DiskJournal> {
    const size = await withStorageErrors('read', options.path, async () => {
      await using handle = await openJournalFileToRead(options.path)
      await deleteSpare(options.path)
      return handle === undefined ? 0 : await findEnd(handle)
    })
    return new DiskJournal(options, size)
  }

  append(entry: unknown, durability: JournalDurability = 'durable'): Promise<void> {
    const text: string | undefined = JSON.stringify(entry)
    if (text === undefined) throw new TypeError('an entry of a journal is a JSON value')
    const settled = Promise.withResolvers<void>()
    const waiting = { line: Buffer.from(`${text}\n`), durability, settled }
    if (this.#batch === undefined) this.#beginBatch([waiting])
    else this.#batch.push(waiting)
    return settled.promise
  }

  async *read(onDamage?: () => void): AsyncIterable<unknown> {
    const snapshot = await this.#queue.run(() => this.#openSnapshot())
    for await (const { entry } of this.#readEntries(snapshot, readLines, onDamage)) yield entry
  }

  async *readBackward(from = Number.POSITIVE_INFINITY, onDamage?: () => void): AsyncIterable<PositionedEntry> {
    const { handle, size } = await this.#queue.run(() => this.#openSnapshot())
    yield* this.#readEntries({ handle, size: Math.min(from, size) }, readLinesBackward, onDamage)
  }

  replace(entries: Iterable<unknown> | AsyncIterable<unknown>): Promise<void> {
    // Entries that are appended from now on come after these.
    this.#batch = undefined
    return this.#queue.run(() => withStorageErrors('write', this.#path, () => this.#replace(entries)))
  }

  retain(keep: (entry: unknown) => boolean): Promise<void> {
    return this.replace(this.#readKept(keep))
  }

  /** Waits for earlier operations. */
  async idle(): Promise<void> {
    await this.#queue.run(() => Promise.resolve())
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#closed) return
    await this.#queue.run(async () => {
      this.#closed = true
      await this.#closeFile()
    })
  }

  /** Only within `#queue`. */
  #openSnapshot(): Promise<Snapshot> {
    return withStorageErrors('read', this.#path, async () => {
      const handle = await openJournalFileToRead(this.#path)
      if (handle === undefined) return { handle, size: 0 }
      try {
        return { handle, size: await this.#findValidSize(handle, (await handle.stat()).size) }
      } catch (error) {
        await handle.close()
        throw error
      }
    })
  }

  /** The length of the lines that count, in a file that another program may have changed. */
  async #findValidSize(handle: FileHandle, fileSize: number): Promise<number> {
    const endsWithFailedWrite = this.#hasFailedWrite && fileSize > this.#size
    return fileSize === this.#size || endsWithFailedWrite ? this.#size : await findEnd(handle)
  }

  /** Closes the snapshot. */
  async *#readEntries(
    { handle, size }: Snapshot,
    split: typeof readLines,
    onDamage?: () => void,
  ): AsyncIterable<PositionedEntry> {
    if (handle === undefined) return
    let damaged = 0
    try {
      for await (const { text, end } of split(handle, this.#path, size)) {
        const entry = parseJson(text)
        if (entry === undefined) damaged += 1
        else yield { entry, position: end }
      }
    } finally {
      await handle.close()
      if (damaged > 0) onDamage?.()
      if (damaged > 0) this.#log.error({ path: this.#path, lines: damaged }, 'skipped damaged lines in a journal')
    }
  }

  /** For `replace`, which `read` would wait for. */
  async *#readKept(keep: (entry: unknown) => boolean): AsyncIterable<unknown> {
    for await (const { entry } of this.#readEntries(await this.#openSnapshot(), readLines)) if (keep(entry)) yield entry
  }

  #beginBatch(batch: PendingEntry[]): void {
    this.#batch = batch
    void this.#queue.run(async () => {
      // Entries that are appended in the same tick share one write and one sync.
      await Promise.resolve()
      if (this.#batch === batch) this.#batch = undefined
      await this.#writeBatch(batch)
    })
  }

  /** Never rejects: errors go to the callers of `append`. */
  async #writeBatch(batch: readonly PendingEntry[]): Promise<void> {
    try {
      await withStorageErrors('write', this.#path, () => this.#write(batch))
      for (const { settled } of batch) settled.resolve()
    } catch (error) {
      for (const { settled } of batch) settled.reject(error)
    }
  }

  async #write(batch: readonly PendingEntry[]): Promise<void> {
    const [first, second] = batch
    // The request of a job can have 43 MB, so a single line is not copied.
    const bytes =
      first !== undefined && second === undefined ? first.line : Buffer.concat(batch.map(({ line }) => line))
    const isDurable = batch.some(({ durability }) => durability === 'durable')
    const { wasRotated } = await this.#writeBytes(bytes, isDurable)
    // A file that was renamed during the write may have been compressed without these lines. Having them in both files
    // is better than having them in neither.
    if (wasRotated) await this.#writeBytes(bytes, isDurable)
  }

  async #writeBytes(bytes: Buffer, isDurable: boolean): Promise<{ readonly wasRotated: boolean }> {
    const handle = await this.#open()
    try {
      for (let done = 0; done < bytes.length; ) {
        const { bytesWritten } = await handle.write(bytes, done, bytes.length - done, this.#size + done)
        done += bytesWritten
      }
      // Checked before the slow sync, because a later rotation takes the lines along.
      const wasRotated = !(await isFileAtPath(handle, this.#path))
      if (isDurable) await handle.datasync()
      this.#size += bytes.length
      return { wasRotated }
    } catch (error) {
      this.#hasFailedWrite = true
      await this.#closeFile()
      // If this fails, the next write tries again.
      await this.#open().catch(() => undefined)
      throw error
    }
  }

  /** Opens the file that is at the path now, and cuts it off after its last complete line. */
  async #open(): Promise<FileHandle> {
    if (this.#closed) {
      throw new MirrorError('STORAGE_FAILED', `Cannot write ${this.#path}: it is closed.`, { operation: 'write' })
    }
    if (this.#handle !== undefined && !(await isFileAtPath(this.#handle, this.#path))) await this.#closeFile()
    this.#handle ??= await openJournalFileToWrite(this.#directories, this.#path)
    const { size } = await this.#handle.stat()
    this.#size = await this.#findValidSize(this.#handle, size)
    if (size > this.#size) await this.#handle.truncate(this.#size)
    this.#hasFailedWrite = false
    return this.#handle
  }

  async #closeFile(): Promise<void> {
    // An error does no harm here: everything durable is synced already.
    await this.#handle?.close().catch(() => undefined)
    this.#handle = undefined
  }

  async #replace(entries: Iterable<unknown> | AsyncIterable<unknown>): Promise<void> {
    if (this.#closed) await this.#open()
    await using temp = await TempFile.open(this.#directories)
    for await (const chunk of toChunks(entries)) await temp.write(chunk)
    const size = temp.size
    await this.#closeFile()
    // A search or a log shipper may still be reading the old file.
    await temp.publish(this.#path, this.#directories.modes.file, replaceOpenFile)
    this.#size = size
    this.#hasFailedWrite = false
  }
}

async function* toChunks(entries: Iterable<unknown> | AsyncIterable<unknown>): AsyncIterable<Buffer> {
  let text = ''
  for await (const entry of entries) {
    text += `${JSON.stringify(entry)}\n`
    if (text.length < CHUNK_BYTES) continue
    yield Buffer.from(text)
    text = ''
  }
  if (text !== '') yield Buffer.from(text)
}
