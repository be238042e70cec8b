import { randomUUID } from 'node:crypto'
import { ConcurrencyLimit } from '../../../base/concurrency/concurrency-limit.ts'
import { isMirrorError, MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { BanList, extractBanRules, hasBans, selectNewestBanLists } from '../../policy/ban-list.ts'
import type { Policy } from '../../policy/policy.ts'
import type { RecordStore } from '../../store/record-store.ts'

const STAMP_KEY = ['last-export']

/** The lists share a record with a list of omitted items, and every release rejects a record of more than 4 MB. */
const MAX_BYTES = 1_000_000
const TOO_LARGE =
  'nothing was exported, because the bans take more than 1 MB. Combine the entries of "policy" into patterns, or shorten their reasons. If most were imported, stop the mirror, delete records/bans in its data directory, and import the newest exports again'

/** The ID of a mirror or fleet, and the time of its last export. */
export const ExportStamp = BanList.pick({ mirror: true, exportedAt: true })
export type ExportStamp = Pick<BanList, 'mirror' | 'exportedAt'>

/** Replaces the fleet's stamp, which is undefined before its first export. */
export type SharedExportStampUpdater = (next: (last: ExportStamp | undefined) => ExportStamp) => Promise<ExportStamp>

export interface BanExporterParts {
  /** A reload changes it in place. */
  readonly config: { readonly policy?: Omit<Policy, 'name'> | undefined }
  /** Undefined at an online mirror. */
  readonly imported: { readonly lists: readonly BanList[] } | undefined
  /** Those of the state directory. */
  readonly records: RecordStore
  /** Undefined without other replicas. */
  readonly updateSharedStamp: SharedExportStampUpdater | undefined
  readonly now: () => number
  readonly log: Log
}

/** Provides the bans that an export carries: this mirror's own, and those that it has imported. */
export class BanExporter {
  readonly #parts: BanExporterParts
  readonly #oneAtATime = new ConcurrencyLimit(1)

  constructor(parts: BanExporterParts) {
    this.#parts = parts
  }

  /** @throws MirrorError `CONFIGURATION`; `STORAGE_*` or `BUCKET_*` if there are bans, and no ID can be stored */
  async list(): Promise<BanList[]> {
    const own = await this.#oneAtATime.run(() => this.#createOwnList())
    const lists = selectNewestBanLists([own, ...(this.#parts.imported?.lists ?? [])])
    if (Buffer.byteLength(JSON.stringify({ lists }, null, 2)) <= MAX_BYTES) return lists
    throw new MirrorError('CONFIGURATION', TOO_LARGE, { key: 'policy' })
  }

  async #createOwnList(): Promise<BanList> {
    const { config, records, updateSharedStamp, log } = this.#parts
    const rules = extractBanRules(config.policy)
    const stored = ExportStamp.safeParse(await records.get(STAMP_KEY)).data
    let stamp = this.#advance(stored)
    let isKept = stored !== undefined
    try {
      if (updateSharedStamp !== undefined) {
        stamp = await updateSharedStamp((shared) => this.#advance(shared ?? stored))
        isKept = true
      }
      await records.put(STAMP_KEY, stamp)
    } catch (err) {
      // An export must work on a full disk and without the bucket. But no export could lift the bans of a lost ID.
      const wouldLoseBans = !isKept && hasBans(rules)
      if (wouldLoseBans || !isMirrorError(err)) throw err
      log.warn({ err }, 'could not record the time of an export')
    }
    return { ...stamp, ...rules }
  }

  /** The time always grows, so that a clock that was set back cannot keep a ban from crossing. */
  #advance(last: ExportStamp | undefined): ExportStamp {
    const earliest = last === undefined ? 0 : Date.parse(last.exportedAt) + 1
    const exportedAt = new Date(Math.max(this.#parts.now(), earliest)).toISOString()
    return { mirror: last?.mirror ?? randomUUID(), exportedAt }
  }
}
