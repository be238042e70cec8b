import { createHash, randomUUID } from 'node:crypto'
import { EventEmitter } from 'node:events'
import { readdir, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import {
  type KeyvStorageCapability,
  type KeyvStorageEntry,
  type KeyvStorageGetResult,
  keyvStorageCapability,
} from 'keyv'
import { z } from 'zod'
import { deleteReplaceableFile, readReplaceableFile, replaceFile } from '../../../base/files/replace-file.ts'
import { fallbackIfFileMissing } from '../../../base/files/storage-error.ts'
import { parseJson } from '../../../base/json.ts'
import type { MetadataStorageAdapter } from '../keyv-metadata-cache.ts'
import type { DurableDirectoryTree } from './durable-directories.ts'

const ENTRY_FILE = /^([0-9a-f]{2})[/\\]\1[0-9a-f]{62}\.json$/

const Entry = z.object({ key: z.string(), value: z.any(), expires: z.number().optional() })
type Entry = z.infer<typeof Entry>

/**
 * A Keyv storage adapter with one JSON file per key: `metadata/ab/<sha256 of the key>.json`. Writes are atomic but not
 * synced, and a file damaged by a power failure counts as a miss. Needs `serialization: false`. Throws plain system
 * errors, which Keyv turns into `error` events.
 */
export class KeyvFileAdapter extends EventEmitter implements MetadataStorageAdapter {
  /** Part of the name of every file; Keyv sets it. */
  namespace?: string | undefined
  readonly #directories: DurableDirectoryTree
  readonly #root: string

  constructor(directories: DurableDirectoryTree) {
    super()
    this.#directories = directories
    this.#root = join(directories.root, 'metadata')
  }

  /** Tells Keyv that `set` expects an absolute expiry time. */
  get capabilities(): KeyvStorageCapability {
    return keyvStorageCapability(this)
  }

  async get<Value>(key: string): Promise<KeyvStorageGetResult<Value>> {
    const entry = await this.#read(this.#path(key))
    return entry?.key === key ? entry.value : undefined
  }

  async set(key: string, value: unknown, expires?: number): Promise<boolean> {
    const path = this.#path(key)
    const temp = join(this.#directories.tmp, randomUUID())
    const text = JSON.stringify({ key, value, expires })
    try {
      await this.#directories.within(this.#directories.tmp, () => writeFile(temp, text, { flag: 'wx', mode: 0o640 }))
      await this.#directories.within(dirname(path), () => replaceFile(temp, path))
    } catch (error) {
      await rm(temp, { force: true }).catch(() => undefined)
      throw error
    }
    return true
  }

  async has(key: string): Promise<boolean> {
    return (await this.get(key)) !== undefined
  }

  async delete(key: string): Promise<boolean> {
    return await deleteReplaceableFile(this.#path(key))
  }

  async clear(): Promise<void> {
    for (const file of await fallbackIfFileMissing(readdir(this.#root, { recursive: true }), [])) {
      if (ENTRY_FILE.test(file)) await rm(join(this.#root, file), { force: true })
    }
  }

  getMany<Value>(keys: string[]): Promise<KeyvStorageGetResult<Value | undefined>[]> {
    return Promise.all(keys.map((key) => this.get<Value | undefined>(key)))
  }

  setMany<Value>(entries: KeyvStorageEntry<Value>[]): Promise<boolean[]> {
    return Promise.all(entries.map((entry) => this.set(entry.key, entry.value, entry.expires)))
  }

  hasMany(keys: string[]): Promise<boolean[]> {
    return Promise.all(keys.map((key) => this.has(key)))
  }

  deleteMany(keys: string[]): Promise<boolean[]> {
    return Promise.all(keys.map((key) => this.delete(key)))
  }

  async #read(path: string): Promise<Entry | undefined> {
    const text = await readReplaceableFile(path)
    if (text === undefined) return undefined
    const entry = Entry.safeParse(parseJson(text))
    if (!entry.success || (entry.data.expires ?? Number.POSITIVE_INFINITY) <= Date.now()) return undefined
    return entry.data
  }

  #path(key: string): string {
    const hex = createHash('sha256')
      .update(`${this.namespace ?? ''}\0${key}`)
      .digest('hex')
    return join(this.#root, hex.slice(0, 2), `${hex}.json`)
  }
}
