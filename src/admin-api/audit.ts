import { z } from 'zod'
import { adminApiTimestampSchema, createPaginatedSchema, paginationQuerySchema } from './common.ts'

export const AUDIT_RESULTS = ['done', 'refused', 'failed'] as const

/** The `client` of an entry that no request caused: a seed, or a change of settings. */
export const LOCAL_AUDIT_CLIENT = 'local'

const dateOrTime = z.union([z.iso.date(), z.iso.datetime({ offset: true })], {
  error: 'expected a date such as 2026-12-01, or a time with its zone such as 2026-12-01T10:00:00Z',
})

/** `GET /audit`. An entry must match all filters. Letter case is ignored. */
export const AuditQuery = paginationQuerySchema.extend({
  who: z.string().max(300).optional().describe('A part of the operator, identity, subject, source address or signer.'),
  action: z
    .string()
    .max(64)
    .optional()
    .describe(
      'The start of the action: `purge` also finds `purgeModule`. Or the words of the console for it, such as `purged`.',
    ),
  target: z.string().max(512).optional().describe('A part of the target, or of one of `versions` and `kept`.'),
  result: z.enum(AUDIT_RESULTS).optional(),
  since: dateOrTime.optional().describe('The earliest date or time. Dates are in UTC.'),
  until: dateOrTime.optional().describe('The latest date or time. A date includes that day.'),
})
export type AuditQuery = z.infer<typeof AuditQuery>

/** One line of the audit log. Also accepts lines written by older releases. */
export const AuditLogLine = z.object({
  at: z.iso.datetime(),
  /** Null if the request had no token with a known holder. */
  who: z.string().nullable(),
  identity: z.string().optional(),
  subject: z.string().optional(),
  /** The source address, `socket` or `local`. */
  client: z.string(),
  action: z.string(),
  target: z.string(),
  options: z.record(z.string(), z.union([z.string(), z.boolean(), z.array(z.string())])).optional(),
  /** What happened to `versions`, such as `added`, `replaced` or `removed`. */
  effect: z.string().optional(),
  /** Up to 200 versions and repositories. */
  versions: z.array(z.string()).optional(),
  /** How many had this effect, including those of further entries. Only the first entry with the effect has it. */
  versionCount: z.int().optional(),
  /** The versions that a purge kept because they are pinned, if it had another effect too. */
  kept: z.array(z.string()).optional(),
  /** True if the operation ended without an error, but changed nothing. */
  unchanged: z.boolean().optional(),
  /** From 2 on: this entry continues the one before it, with more versions or another effect. */
  part: z.int().optional(),
  /** How many items of an import or a job failed. */
  failures: z.int().optional(),
  /** The ID of the job that started or ended. */
  job: z.string().optional(),
  /** Of a complete export. */
  sha256: z.string().optional(),
  /** Who signed an imported export. */
  signer: z.string().optional(),
  /** A sentence for each ban that an import added, changed or lifted. */
  bans: z.array(z.string()).optional(),
  result: z.enum(AUDIT_RESULTS),
  code: z.string().optional(),
  requestId: z.string(),
  /** How many requests without a valid token, or without a role, this line counts. */
  attempts: z.int().optional(),
})
export type AuditLogLine = z.infer<typeof AuditLogLine>

/** What a search of the audit log covers. */
export const AuditCoverage = z.object({
  /** The time of its first entry. Null if it is empty. */
  since: adminApiTimestampSchema.nullable(),
  /** True if entries may be missing, because the log was rotated or has reached its size limit. */
  mayHaveDropped: z.boolean(),
  /** True if lines were skipped because they cannot be read. */
  hasDamagedLines: z.boolean(),
  /** True if the filter `target` left out an entry that names only some of its versions. */
  hasUnsearchedVersions: z.boolean().optional(),
  /** In a fleet, the replica whose log this is. */
  replica: z.string().optional(),
})
export type AuditCoverage = z.infer<typeof AuditCoverage>

export const AuditPage = createPaginatedSchema(AuditLogLine).extend({ coverage: AuditCoverage })

/** Returns the first `max` versions of an entry, followed by a count of the rest. */
export function truncateAuditVersions(
  { versions = [], versionCount = 0 }: Pick<AuditLogLine, 'versions' | 'versionCount'>,
  max?: number,
): string[] {
  const shown = versions.slice(0, max)
  const more = Math.max(versionCount, versions.length) - shown.length
  return more > 0 ? [...shown, `and ${more} more`] : shown
}

/**
 * Lists the caveats to read before concluding from the audit log that something did not happen. Shown by commands and
 * the console.
 */
export function listAuditLogCaveats(coverage: AuditCoverage, formatTime: (time: string) => string): string[] {
  const { since, mayHaveDropped, hasDamagedLines, hasUnsearchedVersions, replica } = coverage
  const extent = since === null ? 'is empty' : `reaches back to ${formatTime(since)}`
  const dropped = mayHaveDropped ? '; entries may be missing, because it was rotated or reached its size limit' : ''
  return [
    replica !== undefined &&
      `this log covers only the replica ${replica}; the entries of all replicas are in the bucket, under audit/`,
    `${replica === undefined ? 'the' : "this replica's"} audit log ${extent}${dropped}`,
    hasDamagedLines && 'damaged lines were skipped; check journals/audit.ndjson in the state directory',
    hasUnsearchedVersions &&
      'the entries of a large or interrupted operation name only some of its versions, so it may have included this target',
  ].filter((line) => typeof line === 'string')
}
