import type { RecordStore } from '../../store/record-store.ts'
import type { JournalStore } from '../../store/state-store.ts'

/**
 * The records of pin sets that were not JSON. One may be the only trace of its set: after an older release, a crash or
 * a full disk. Methods throw MirrorError `STORAGE_FAILED`.
 */
export class PinSetQuarantine {
  readonly #records: Pick<RecordStore, 'children' | 'delete'>
  readonly #state: Pick<JournalStore, 'journal'>

  /** `records` has the quarantined files under their original keys. */
  constructor(records: Pick<RecordStore, 'children' | 'delete'>, state: Pick<JournalStore, 'journal'>) {
    this.#records = records
    this.#state = state
  }

  /** The quarantined sets that are not among the `recorded` ones, although no operator has deleted them. */
  async listLost(recorded: readonly string[]): Promise<string[]> {
    const names = (await this.#records.children(['pins'])).filter((name) => !recorded.includes(name))
    if (names.length === 0) return []
    const deleted = await this.#findDeleted()
    return names.filter((name) => !deleted.has(name))
  }

  delete(name: string): Promise<void> {
    return this.#records.delete(['pins', name])
  }

  /** Older releases left the quarantined file of a set that they deleted, so only the audit log can tell. */
  async #findDeleted(): Promise<Set<string>> {
    const deleted = new Set<string>()
    await using journal = await this.#state.journal('audit')
    for await (const line of journal.read()) {
      const { action, target, result, options } = Object(line)
      if (result !== 'done') continue
      if (action === 'unpin') deleted.add(target)
      else deleted.delete(action === 'pin' ? target : options?.pin)
    }
    return deleted
  }
}
