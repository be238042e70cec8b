import { readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { MirrorError } from '../../../base/errors.ts'
import {
  deleteReplaceableFile,
  fsyncDirectory,
  restoreSpare,
  withoutSpareSuffix,
} from '../../../base/files/replace-file.ts'
import { fallbackIfFileMissing, withStorageErrors } from '../../../base/files/storage-error.ts'
import type { Log } from '../../../base/log.ts'
import type { JournalDurability, PositionedEntry, SeekableJournal } from '../journal.ts'
import { assertStateStoreJournalName, isStateStoreJournalName } from '../state-store.ts'
import { DiskJournal } from './disk-journal.ts'
import type { DurableDirectoryTree } from './durable-directories.ts'

const EXTENSION = '.ndjson'

interface Opened {
  readonly journal: Promise<DiskJournal>
  shares: number
}

/** The journals in a directory, as `NAME.ndjson`. Each file has one writer, even if several callers have it open. */
export class DiskJournalStore {
  readonly #directories: DurableDirectoryTree
  readonly #directory: string
  readonly #log: Log
  readonly #open = new Map<string, Opened>()

  /** `directory` is an absolute path below the root of `directories`. */
  constructor(directories: DurableDirectoryTree, directory: string, log: Log) {
    this.#directories = directories
    this.#directory = directory
    this.#log = log
  }

  /**
   * Implements `InstanceStateStore.journal`.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async open(name: string): Promise<SeekableJournal> {
    assertStateStoreJournalName(name)
    const opened = this.#open.get(name) ?? this.#begin(name)
    opened.shares += 1
    try {
      return new JournalHandle(await opened.journal, () => this.#release(name, opened))
    } catch (error) {
      await this.#release(name, opened)
      throw error
    }
  }

  /**
   * Implements `InstanceStateStore.journals`.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async list(): Promise<string[]> {
    const entries = await withStorageErrors('list', this.#directory, () =>
      fallbackIfFileMissing(readdir(this.#directory, { withFileTypes: true }), []),
    )
    const files = new Set(entries.filter((entry) => entry.isFile()).map((entry) => withoutSpareSuffix(entry.name)))
    const names: string[] = []
    for (const file of files) {
      const name = file.slice(0, -EXTENSION.length)
      if (!file.endsWith(EXTENSION) || !isStateStoreJournalName(name)) continue
      const stats = await withStorageErrors('read', this.#path(name), async () => {
        await restoreSpare(this.#path(name))
        return await fallbackIfFileMissing(stat(this.#path(name)), undefined)
      })
      if (stats !== undefined && stats.size > 0) names.push(name)
    }
    return names.sort()
  }

  /**
   * Implements `InstanceStateStore.deleteJournal`.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async delete(name: string): Promise<void> {
    assertStateStoreJournalName(name)
    if (this.#open.has(name)) throw new Error(`the journal ${name} is open`)
    await withStorageErrors('delete', this.#path(name), async () => {
      if (await deleteReplaceableFile(this.#path(name))) await fsyncDirectory(this.#directory)
    })
  }

  /** Closes all journals. Callers that still have one open can no longer append. */
  async close(): Promise<void> {
    for (const [name, { journal }] of this.#open) {
      this.#open.delete(name)
      await (await journal.catch(() => undefined))?.[Symbol.asyncDispose]()
    }
  }

  #begin(name: string): Opened {
    const journal = DiskJournal.open({ directories: this.#directories, path: this.#path(name), log: this.#log })
    const opened = { journal, shares: 0 }
    this.#open.set(name, opened)
    return opened
  }

  async #release(name: string, opened: Opened): Promise<void> {
    opened.shares -= 1
    const journal = await opened.journal.catch(() => undefined)
    await journal?.idle()
    // Other callers still have it open, or have opened it meanwhile.
    if (opened.shares > 0 || this.#open.get(name) !== opened) return
    this.#open.delete(name)
    await journal?.[Symbol.asyncDispose]()
  }

  #path(name: string): string {
    return join(this.#directory, `${name}${EXTENSION}`)
  }
}

/** One caller's handle of a shared journal. */
class JournalHandle implements SeekableJournal {
  readonly #journal: DiskJournal
  #release: (() => Promise<void>) | undefined

  constructor(journal: DiskJournal, release: () => Promise<void>) {
    this.#journal = journal
    this.#release = release
  }

  async append(entry: unknown, durability?: JournalDurability): Promise<void> {
    this.#assertOpen()
    await this.#journal.append(entry, durability)
  }

  read(onDamage?: () => void): AsyncIterable<unknown> {
    return this.#journal.read(onDamage)
  }

  readBackward(from?: number, onDamage?: () => void): AsyncIterable<PositionedEntry> {
    return this.#journal.readBackward(from, onDamage)
  }

  async retain(keep: (entry: unknown) => boolean): Promise<void> {
    this.#assertOpen()
    await this.#journal.retain(keep)
  }

  async replace(entries: Iterable<unknown>): Promise<void> {
    this.#assertOpen()
    await this.#journal.replace(entries)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const release = this.#release
    this.#release = undefined
    await release?.()
  }

  #assertOpen(): void {
    if (this.#release !== undefined) return
    throw new MirrorError('STORAGE_FAILED', 'Cannot write this journal: it is closed.', { operation: 'write' })
  }
}
