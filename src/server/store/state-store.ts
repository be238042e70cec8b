import { MirrorError } from '../../base/errors.ts'
import type { Journal, SeekableJournal } from './journal.ts'
import type { RecordStore } from './record-store.ts'

/** Stores the state of this instance, which is never shared. One conformance suite tests every implementation. */
export interface InstanceStateStore extends JournalStore<SeekableJournal> {
  readonly records: RecordStore
}

/** Journals by name. */
export interface JournalStore<Kind extends Journal = Journal> {
  /**
   * Opens or creates a journal. Callers that have it open see the same entries, and each disposes of its own handle. A
   * name has up to 100 characters of `a-z0-9._-`, and starts with a letter or digit.
   * @throws MirrorError `STORAGE_FAILED`
   */
  journal(name: string): Promise<Kind>
  /**
   * The names of all journals that have entries, sorted.
   * @throws MirrorError `STORAGE_FAILED`
   */
  journals(): Promise<string[]>
  /**
   * Deletes a journal, if it exists. It must not be open.
   * @throws MirrorError `STORAGE_FAILED`
   */
  deleteJournal(name: string): Promise<void>
}

/**
 * Asserts that `name` is a valid journal name.
 * @throws MirrorError `STORAGE_FAILED`
 */
export function assertStateStoreJournalName(name: string): void {
  if (isStateStoreJournalName(name)) return
  const reason = 'the name of a journal has up to 100 characters of a-z0-9._-'
  throw new MirrorError('STORAGE_FAILED', `Cannot use ${JSON.stringify(name.slice(0, 100))}: ${reason}.`, {
    operation: 'name a journal',
  })
}

/** True for a valid journal name. */
export function isStateStoreJournalName(name: string): boolean {
  return /^[a-z0-9][a-z0-9._-]{0,99}$/.test(name)
}
