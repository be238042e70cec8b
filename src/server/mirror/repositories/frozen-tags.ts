import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import type { Log } from '../../../base/log.ts'
import {
  decodeAndCaseFoldRepositoryPath,
  type RepositoryAddress,
} from '../../../terraform/protocol/repository-address.ts'
import { readStoredRecord } from '../../cache/stored-record.ts'
import { findRecordKeyVariants } from '../../store/record-key-variants.ts'
import type { RecordKey, RecordStore } from '../../store/record-store.ts'
import type { ReleaseTagCommits } from '../../upstream/git-repository-store.ts'

const tagsRecordSchema = z.object({ format: z.literal(1), releases: z.record(z.string(), z.string()) })

/**
 * The first commit of each release tag of a repository. The record outlives the copy. All methods throw `MirrorError`
 * `STORAGE_*`.
 */
export class FrozenTagStore {
  readonly #parts: { readonly records: RecordStore; readonly log: Log }

  constructor(records: RecordStore, log: Log) {
    this.#parts = { records, log }
  }

  async read(address: RepositoryAddress): Promise<ReleaseTagCommits> {
    const record = await readStoredRecord(this.#parts, getRepositoryRecordKey(address), tagsRecordSchema)
    return new Map(Object.entries(record?.releases ?? {}))
  }

  /** The paths that have frozen tags and differ from this one at most in letter case. */
  async listCaseVariants(address: RepositoryAddress): Promise<string[]> {
    const paths: string[] = []
    for (const key of await findRecordKeyVariants(this.#parts.records, getRepositoryRecordKey(address), {
      fixed: 2,
      fold: decodeAndCaseFoldRepositoryPath,
    })) {
      const path = key.slice(2).join('/')
      if ((await this.read({ ...address, path })).size > 0) paths.push(path)
    }
    return paths
  }

  /** Replaces the tags of a repository, if they differ. */
  async write(address: RepositoryAddress, releases: ReleaseTagCommits): Promise<void> {
    if (isDeepStrictEqual(releases, await this.read(address))) return
    await this.#parts.records.put(getRepositoryRecordKey(address), {
      format: 1,
      releases: Object.fromEntries(releases),
    })
  }

  async forget(address: RepositoryAddress): Promise<void> {
    await this.#parts.records.delete(getRepositoryRecordKey(address))
  }
}

export function getRepositoryRecordKey({ host, path }: RepositoryAddress, kind = 'git'): RecordKey {
  return [kind, host, ...path.split('/')]
}
