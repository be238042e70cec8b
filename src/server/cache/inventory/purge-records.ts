import { z } from 'zod'
import type { Log } from '../../../base/log.ts'
import type { RecordKey, RecordStore } from '../../store/record-store.ts'
import { readStoredRecord } from '../stored-record.ts'
import { stripPlatformFromName } from './import-times.ts'

const DIRECTORY = 'purges'

const PurgeRecord = z.object({ items: z.array(z.string()) })

interface PurgeRecordStoreParts {
  readonly records: RecordStore
  readonly log: Log
}

/**
 * Remembers the items whose last removal was an operator's purge, in one record for each version. That says nothing
 * about whether an item is cached now. Methods take the names of items and never reject, because a purge must work on a
 * full disk.
 */
export class PurgeRecordStore {
  readonly #parts: PurgeRecordStoreParts
  /** The records that were read or written. */
  readonly #itemsByVersion = new Map<string, Set<string>>()

  constructor(parts: PurgeRecordStoreParts) {
    this.#parts = parts
  }

  /**
   * True if a data directory has such records.
   * @throws MirrorError `STORAGE_FAILED`
   */
  static async existsIn(records: RecordStore): Promise<boolean> {
    return (await records.children([DIRECTORY])).length > 0
  }

  /** Reads the record of the item's version. Returns false if it is missing or unreadable. */
  async load(name: string): Promise<boolean> {
    const version = stripPlatformFromName(name)
    if (this.#itemsByVersion.has(version)) return true
    const record = await readStoredRecord(this.#parts, toKey(version), PurgeRecord).catch((err: unknown) =>
      this.#parts.log.warn({ err, item: name }, 'could not read whether an item was purged, so it may count as lost'),
    )
    // A change during the read is newer.
    if (record && !this.#itemsByVersion.has(version)) this.#itemsByVersion.set(version, new Set(record.items))
    return this.#itemsByVersion.has(version)
  }

  /** Knows of an earlier process's purge only after `load`. */
  has(name: string): boolean {
    return this.#itemsByVersion.get(stripPlatformFromName(name))?.has(name) ?? false
  }

  async set(name: string, { isPurged }: { isPurged: boolean }): Promise<void> {
    const { records, log } = this.#parts
    await this.load(name)
    if (!isPurged && !this.has(name)) return
    const version = stripPlatformFromName(name)
    const items = this.#itemsByVersion.get(version) ?? new Set()
    if (isPurged) items.add(name)
    else items.delete(name)
    this.#itemsByVersion.set(version, items)
    // An empty record stays, because it overrules an earlier purge in the audit log.
    await records
      .put(toKey(version), { items: [...items] })
      .catch((err: unknown) => log.warn({ err, item: name, isPurged }, 'could not record whether an item was purged'))
  }
}

function toKey(version: string): RecordKey {
  return [DIRECTORY, ...version.split(/[/ ]/)]
}
