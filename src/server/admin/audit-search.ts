import { type AuditCoverage, AuditLogLine, type AuditQuery } from '../../admin-api/audit.ts'
import { redactUrlsInText } from '../../base/redaction.ts'
import { replaceVersionAtSignWithSpace } from '../../terraform/protocol/item-address.ts'
import type { CursorPage } from '../cache/cursor-page.ts'
import { AUDIT_LINES_KEPT_AFTER_TRIM, type AuditLog } from './audit-log.ts'
import type { PaginationOptions } from './operations.ts'
import { createInvalidRequestError } from './request-problems.ts'

const DAY_MS = 86_400_000

type AuditFilters = Omit<AuditQuery, 'cursor' | 'limit'>

/**
 * One page of the audit log, the last written entry first. A page continues at an entry, not at a time or an offset, so
 * new entries, trimming and changes of the clock neither repeat nor skip any.
 * @throws MirrorError `REQUEST_INVALID` if the log lacks the entry `after`; `STORAGE_FAILED`
 */
export async function searchAuditLog(
  { audit, replica }: { readonly audit: AuditLog; readonly replica?: string | undefined },
  { after, limit, ...filters }: AuditFilters & PaginationOptions,
): Promise<CursorPage<AuditLogLine> & { readonly coverage: AuditCoverage }> {
  const matches = createFilter(filters)
  const matchesButForTarget = createFilter({ ...filters, target: undefined })
  const found: AuditLogLine[] = []
  let since: string | null = null
  let count = 0
  let hasDamagedLines = false
  let hasUnsearchedVersions = false
  let hasReachedCursor = false
  const onDamage = () => {
    hasDamagedLines = true
  }
  for await (const stored of audit.read(onDamage)) {
    count += 1
    const line = AuditLogLine.safeParse(stored).data
    if (line === undefined) {
      onDamage()
      continue
    }
    // Older releases wrote some targets without redaction.
    line.target = redactUrlsInText(line.target)
    since ??= line.at
    hasReachedCursor ||= toCursorKey(line) === after
    if (!hasReachedCursor && matches(line)) found.push(line)
    const isTruncated = (line.versionCount ?? 0) > (line.versions?.length ?? 0)
    hasUnsearchedVersions ||= isTruncated && matchesButForTarget(line) && !matches(line)
  }
  if (after !== undefined && !hasReachedCursor) {
    const cause = replica === undefined ? '' : `, or belongs to another replica than ${replica}`
    throw createInvalidRequestError([
      `cursor: its entry was dropped from the audit log${cause}; start again at the first page`,
    ])
  }
  const items = found.slice(-limit).reverse()
  const last = items.at(-1)
  return {
    items,
    next: last && found.length > limit ? toCursorKey(last) : undefined,
    coverage: {
      since,
      mayHaveDropped: count >= AUDIT_LINES_KEPT_AFTER_TRIM,
      hasDamagedLines,
      ...(hasUnsearchedVersions && { hasUnsearchedVersions }),
      ...(replica && { replica }),
    },
  }
}

function toCursorKey({ at, requestId, action }: AuditLogLine): string {
  return `${at} ${requestId} ${action}`
}

function createFilter({ who, action, target, result, since, until }: AuditFilters): (line: AuditLogLine) => boolean {
  const fold = (text?: string | null) => text?.toLowerCase() ?? ''
  const targetPart = replaceVersionAtSignWithSpace(fold(target))
  const first = since === undefined ? Number.NEGATIVE_INFINITY : Date.parse(since)
  const last =
    until === undefined ? Number.POSITIVE_INFINITY : Date.parse(until) + (until.includes('T') ? 0 : DAY_MS - 1)
  return (line) =>
    [line.who, line.identity, line.subject, line.client, line.signer].some((name) => fold(name).includes(fold(who))) &&
    fold(line.action).startsWith(fold(action)) &&
    [line.target, ...(line.versions ?? [])].some((name) => fold(name).includes(targetPart)) &&
    (result === undefined || line.result === result) &&
    Date.parse(line.at) >= first &&
    Date.parse(line.at) <= last
}
