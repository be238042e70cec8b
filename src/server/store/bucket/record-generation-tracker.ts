import { LRUCache } from 'lru-cache'
import { KeyedMutex } from '../../../base/concurrency/keyed-mutex.ts'
import type { Log } from '../../../base/log.ts'
import { maxEntries } from '../../../base/max-entries.ts'
import type { RecordKey, RecordStore } from '../record-store.ts'

/** The newest generation of each bucket record that this replica has seen. Persisted in the state directory. */
export class BucketRecordGenerationTracker {
  readonly #state: RecordStore
  readonly #log: Log
  readonly #recent = new LRUCache<string, number>(maxEntries(10_000))
  readonly #serial = new KeyedMutex()

  constructor(state: RecordStore, log: Log) {
    this.#state = state
    this.#log = log
  }

  /**
   * 0 for a record that was never seen.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async get(key: RecordKey): Promise<number> {
    const known = this.#recent.get(key.join('\0')) ?? (await this.#state.get(['generations', ...key]))
    return typeof known === 'number' ? known : 0
  }

  /** Like `get`, but reads no file. It is 0 unless this process has recently seen a new generation. */
  getRecent(key: RecordKey): number {
    return this.#recent.get(key.join('\0')) ?? 0
  }

  /**
   * Does nothing if a newer generation is known. On a full disk, it updates only memory.
   * @throws MirrorError `STORAGE_FAILED`
   */
  raise(key: RecordKey, generation: number): Promise<void> {
    const name = key.join('\0')
    return this.#serial.run(name, async () => {
      if (generation <= (await this.get(key))) return
      this.#recent.set(name, generation)
      await this.#state.put(['generations', ...key], generation).catch((err: unknown) => {
        this.#log.warn({ record: key.join('/'), err }, 'could not save the generation of a shared record')
      })
    })
  }
}
