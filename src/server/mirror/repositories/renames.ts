import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import type { Log } from '../../../base/log.ts'
import type { RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import { readStoredRecord } from '../../cache/stored-record.ts'
import type { RecordStore } from '../../store/record-store.ts'
import { getRepositoryRecordKey } from './frozen-tags.ts'

const KIND = 'git-renames'

/** The address that the origin of a repository redirects to. */
export const renamedRepositoryAddressSchema = z.object({ host: z.string(), path: z.string() })
const renameRecordSchema = z.object({ format: z.literal(1), to: renamedRepositoryAddressSchema })

/** The new addresses of repositories that were renamed at their origins. Methods throw MirrorError `STORAGE_*`. */
export class RepositoryRenameStore {
  readonly #parts: { readonly records: RecordStore; readonly log: Log }

  constructor(records: RecordStore, log: Log) {
    this.#parts = { records, log }
  }

  async read(address: RepositoryAddress): Promise<RepositoryAddress | undefined> {
    return (await readStoredRecord(this.#parts, getRepositoryRecordKey(address, KIND), renameRecordSchema))?.to
  }

  /** Without `to`, the repository has its own address again. */
  async write(address: RepositoryAddress, to: RepositoryAddress | undefined): Promise<void> {
    if (isDeepStrictEqual(to, await this.read(address))) return
    const key = getRepositoryRecordKey(address, KIND)
    await (to === undefined ? this.#parts.records.delete(key) : this.#parts.records.put(key, { format: 1, to }))
  }
}
