import { hash } from 'node:crypto'
import { z } from 'zod'
import type { Log } from '../../../base/log.ts'
import type { Journal } from '../../store/journal.ts'
import type { RecordStore } from '../../store/record-store.ts'

const KEY = ['first-audit-line']
const StoredDigest = z.object({ sha256: z.string() })

interface FirstAuditLineParts {
  readonly journal: Journal
  readonly records: RecordStore
  readonly log: Log
}

/**
 * Remembers the line with which the audit log began. A log that no longer starts with that line has been rotated,
 * whether or not the mirror was running.
 */
export class FirstAuditLine {
  readonly #parts: FirstAuditLineParts
  /** Undefined until the log has had a line. */
  #sha256: string | undefined
  #isSaved: boolean

  private constructor(parts: FirstAuditLineParts, sha256: string | undefined) {
    this.#parts = parts
    this.#sha256 = sha256
    this.#isSaved = sha256 !== undefined
  }

  /** @throws MirrorError `STORAGE_FAILED` */
  static async open(parts: FirstAuditLineParts): Promise<FirstAuditLine> {
    const stored = StoredDigest.safeParse(await parts.records.get(KEY)).data
    const first = new FirstAuditLine(parts, stored?.sha256)
    if (stored === undefined) await first.remember(await readFirstLine(parts.journal))
    return first
  }

  /** Takes `line` as the first line, unless the log has had one. Never rejects: the next call tries again to save. */
  async remember(line: unknown): Promise<void> {
    if (this.#isSaved || line === undefined) return
    const { records, log } = this.#parts
    this.#sha256 ??= digest(line)
    try {
      await records.put(KEY, { sha256: this.#sha256 })
      this.#isSaved = true
    } catch (err) {
      log.warn({ err }, 'could not save where the audit log begins; after a restart, a search may miss a rotation')
    }
  }

  /** @throws MirrorError `STORAGE_FAILED` */
  async isMissing(): Promise<boolean> {
    if (this.#sha256 === undefined) return false
    const line = await readFirstLine(this.#parts.journal)
    return line === undefined || digest(line) !== this.#sha256
  }
}

async function readFirstLine(journal: Journal): Promise<unknown> {
  for await (const line of journal.read()) return line
  return undefined
}

function digest(line: unknown): string {
  return hash('sha256', JSON.stringify(line))
}
