/**
 * Stores small JSON entries durably and in order. Independent of Terraform.
 * One conformance suite tests every implementation.
 */

/** What an entry survives once `append` resolves. `durable`: a power failure. `written`: only a process crash. */
export type JournalDurability = 'durable' | 'written'

/** Entries in order. The opener disposes of it, which waits for unfinished writes. */
export interface Journal extends AsyncDisposable {
  /**
   * Adds an entry at the end. Concurrent calls keep their order and share one sync. After a failure, the journal has
   * all earlier entries, but not this entry.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  append(entry: unknown, durability?: JournalDurability): Promise<void>
  /**
   * Yields all entries whose `append` has resolved, in order. An incomplete last entry, left by a crash, is ignored.
   * Damaged entries are logged, skipped, and reported to `onDamage`.
   * @throws MirrorError `STORAGE_FAILED`
   */
  read(onDamage?: () => void): AsyncIterable<unknown>
  /**
   * Replaces all earlier entries, atomically and durably. Entries that are appended meanwhile follow the new ones.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`; then the journal is unchanged
   */
  replace(entries: Iterable<unknown>): Promise<void>
}

/** An entry and its place in a journal. */
export interface PositionedEntry {
  readonly entry: unknown
  /** Opaque. After `replace`, `retain` or log rotation, it may stand for another entry. */
  readonly position: number
}

/** A journal that may be too large to hold in memory. */
export interface SeekableJournal extends Journal {
  /**
   * Like `read`, in reverse order. Starts with the entry at `from`, or with the last entry.
   * @throws MirrorError `STORAGE_FAILED`
   */
  readBackward(from?: number, onDamage?: () => void): AsyncIterable<PositionedEntry>
  /**
   * Like `replace`, with the entries that `keep` accepts. Calls it once for each entry, in order.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`; then the journal is unchanged
   */
  retain(keep: (entry: unknown) => boolean): Promise<void>
}
