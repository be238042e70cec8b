import type { AuditLogLine } from '../../../admin-api/audit.ts'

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

const TARGET = new RegExp(
  `^(.*?)(?:(${TARGET_WORDS.forget})|${TARGET_WORDS.query}(\\w+=\\S*))?` +
    `(?:(?:${TARGET_WORDS.job}|${TARGET_WORDS.pinJob})(\\S+))?$`,
  's',
)

/** Takes the job and the options from the target only if the entry has no fields for them. */
export function readAuditTarget(line: AuditLogLine) {
  const [, subject = '', forget, query, job] = TARGET.exec(line.target) ?? []
  const options = forget ? { forget: true } : Object.fromEntries(new URLSearchParams(query))
  return { subject, job: line.job ?? job, options: line.options ?? options }
}
