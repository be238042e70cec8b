import type { Dirent } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import { KeyedMutex } from '../../../base/concurrency/keyed-mutex.ts'
import {
  deleteReplaceableFile,
  deleteSpare,
  fsyncDirectory,
  readReplaceableFile,
  withoutSpareSuffix,
} from '../../../base/files/replace-file.ts'
import { fallbackIfFileMissing, withStorageErrors } from '../../../base/files/storage-error.ts'
import { parseJson } from '../../../base/json.ts'
import type { Log } from '../../../base/log.ts'
import type { RecordKey, RecordStore } from '../record-store.ts'
import { moveFileDurably, writeFileDurably } from './atomic-write.ts'
import type { DurableDirectoryTree } from './durable-directories.ts'
import { pruneQuarantine } from './quarantine.ts'
import { decodeRecordName, recordDirectoryPath, recordFilePath } from './record-path.ts'

/**
 * Stores records as JSON files in a data directory: `records/<name>/<name>.json`. A record is next to the directory of
 * its children: `a.json` and `a/b.json`. Writes and deletions of a record run in call order.
 */
export class DiskRecordStore implements RecordStore {
  readonly #directories: DurableDirectoryTree
  readonly #log: Log
  readonly #root: string
  readonly #serial = new KeyedMutex()

  constructor(directories: DurableDirectoryTree, log: Log) {
    this.#directories = directories
    this.#log = log
    this.#root = join(directories.root, 'records')
  }

  async get(key: RecordKey, { keepsDamaged = false } = {}): Promise<unknown> {
    const path = this.#path(key)
    const text = await this.#read(path)
    if (text === undefined) return undefined
    const parsed = parseJson(text)
    if (parsed !== undefined || keepsDamaged) return parsed
    return this.#serial.run(path, () => this.#quarantineUnlessRepaired(path))
  }

  async put(key: RecordKey, document: unknown): Promise<void> {
    const path = this.#path(key)
    const text: string | undefined = JSON.stringify(document, null, 2)
    if (text === undefined) throw new TypeError('a record is a JSON value')
    const write = async () => {
      await writeFileDurably(this.#directories, path, `${text}\n`)
      await deleteSpare(path)
    }
    await this.#serial.run(path, () => withStorageErrors('write', path, write))
  }

  async delete(key: RecordKey): Promise<void> {
    const path = this.#path(key)
    const removeDurably = async () => {
      if (await deleteReplaceableFile(path)) await fsyncDirectory(dirname(path))
    }
    await this.#serial.run(path, () => withStorageErrors('delete', path, removeDurably))
  }

  async children(prefix: RecordKey): Promise<string[]> {
    const directory = prefix.length === 0 ? this.#root : join(this.#root, recordDirectoryPath(prefix))
    const encoded = await listNames(directory, '')
    const names = new Set(encoded.map(decodeRecordName).filter((name) => name !== undefined))
    return [...names].sort()
  }

  #path(key: RecordKey): string {
    return join(this.#root, recordFilePath(key))
  }

  async #read(path: string): Promise<string | undefined> {
    return withStorageErrors('read', path, () => readReplaceableFile(path))
  }

  /** Reads again, because a `put` may have replaced the record since. */
  async #quarantineUnlessRepaired(path: string): Promise<unknown> {
    const text = await this.#read(path)
    if (text === undefined) return undefined
    const parsed = parseJson(text)
    if (parsed !== undefined) return parsed
    const aside = join(this.#directories.quarantine, 'records', relative(this.#root, path))
    try {
      await withStorageErrors('set aside', path, () => moveFileDurably(this.#directories, path, aside))
      await pruneQuarantine(this.#directories.quarantine)
      this.#log.error({ path, aside }, 'a record is not JSON; moved it to the quarantine')
    } catch (error) {
      // This may happen on a full disk. The record still counts as missing, and nothing else has to fail.
      this.#log.error({ path, err: error }, 'a record is not JSON, and could not be moved to the quarantine')
    }
    return undefined
  }
}

/**
 * The encoded names in a directory that lead to a record. `head` is the start of a long name, from parent directories.
 */
async function listNames(directory: string, head: string): Promise<string[]> {
  const names: string[] = []
  for (const entry of await listEntries(directory)) {
    const path = join(directory, entry.name)
    if (isRecordFile(entry)) {
      names.push(head + withoutSpareSuffix(entry.name).slice(0, -'.json'.length))
    } else if (!mayBeDirectory(entry)) {
    } else if (entry.name.endsWith('%')) {
      names.push(...(await listNames(path, head + entry.name.slice(0, -1))))
    } else if (await leadsToRecord(path)) {
      names.push(head + entry.name)
    }
  }
  return names
}

function listEntries(directory: string): Promise<Dirent[]> {
  const list = () => fallbackIfFileMissing(readdir(directory, { withFileTypes: true }), [])
  return withStorageErrors('list', directory, list)
}

/** A symbolic link counts, because `get` follows it. */
function isRecordFile(entry: Dirent): boolean {
  return (entry.isFile() || entry.isSymbolicLink()) && withoutSpareSuffix(entry.name).endsWith('.json')
}

function mayBeDirectory(entry: Dirent): boolean {
  return entry.isDirectory() || entry.isSymbolicLink()
}

/** False for empty directories, which remain after deletions and crashes. */
async function leadsToRecord(directory: string): Promise<boolean> {
  const entries = await listEntries(directory)
  if (entries.some(isRecordFile)) return true
  for (const entry of entries) {
    if (mayBeDirectory(entry) && (await leadsToRecord(join(directory, entry.name)))) return true
  }
  return false
}
