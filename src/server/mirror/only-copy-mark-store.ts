import { KeyedMutex } from '../../base/concurrency/keyed-mutex.ts'
import type { Log } from '../../base/log.ts'
import { readStoredRecord } from '../cache/stored-record.ts'
import type { RecordKey, RecordStore } from '../store/record-store.ts'
import { OnlyCopyMarks, type OnlyCopyStore } from './only-copies.ts'

const RETRY_MS = 5_000

export interface OnlyCopyMarkStoreParts {
  readonly records: RecordStore
  readonly shutdown: AbortSignal
  readonly log: Log
}

/**
 * The marks in the data directory. A full disk rejects a mark just when eviction needs it, and the origin may not be
 * queried again. So a mark counts from memory until it is written.
 */
export class OnlyCopyMarkStore implements Pick<OnlyCopyStore, 'read' | 'update'> {
  readonly #parts: OnlyCopyMarkStoreParts
  readonly #serial = new KeyedMutex()
  readonly #unsaved = new Map<string, { readonly key: RecordKey; readonly marks: OnlyCopyMarks }>()
  #retry: NodeJS.Timeout | undefined

  constructor(parts: OnlyCopyMarkStoreParts) {
    this.#parts = parts
  }

  async read(key: RecordKey): Promise<OnlyCopyMarks | undefined> {
    return this.#unsaved.get(key.join('/'))?.marks ?? (await readStoredRecord(this.#parts, key, OnlyCopyMarks))
  }

  /** @throws MirrorError `STORAGE_*`; after a failed write, the marks count nevertheless */
  async update(key: RecordKey, change: Parameters<OnlyCopyStore['update']>[1]): Promise<void> {
    const marks = await change(await this.read(key))
    if (marks === undefined) return
    this.#unsaved.set(key.join('/'), { key, marks })
    await this.#save(key.join('/'))
  }

  /** Tries again to write the unsaved marks. Never rejects, because `update` has reported the failure. */
  async flush(): Promise<void> {
    clearTimeout(this.#retry)
    this.#retry = undefined
    for (const path of [...this.#unsaved.keys()]) await this.#save(path).catch(() => undefined)
  }

  async #save(path: string): Promise<void> {
    const { records, shutdown } = this.#parts
    using _lock = await this.#serial.lock(path)
    const unsaved = this.#unsaved.get(path)
    if (unsaved === undefined) return
    try {
      await records.put(unsaved.key, unsaved.marks)
    } catch (error) {
      this.#retry ??= setTimeout(() => shutdown.aborted || void this.flush(), RETRY_MS).unref()
      throw error
    }
    if (this.#unsaved.get(path) === unsaved) this.#unsaved.delete(path)
  }
}
