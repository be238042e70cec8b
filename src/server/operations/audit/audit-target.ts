/**
 * The words between the parts of an entry's `target`. Entries of older releases have no fields for those parts, so the
 * console finds them by these words, which must never change.
 */
export const TARGET_WORDS = {
  /** Before the ID of the job that started or ended. */
  job: ': job ',
  /** Before the ID of the job that will update a pin set. */
  pinJob: ': at the end of job ',
  /** Before the query of an export. */
  query: ' with ',
  /** After a version that was unpublished with its checksums. */
  forget: ' with forget',
  /** Before the lines that were removed from the wanted list. */
  wanted: 'wanted: ',
  /** After the size of what a purge removed. */
  bytes: ' bytes',
} as const
