import { LRUCache } from 'lru-cache'
import { type AuditCoverage, AuditLogLine, type AuditQuery } from '../../admin-api/audit.ts'
import { redactUrlsInText } from '../../base/redaction.ts'
import { replaceVersionAtSignWithSpace } from '../../terraform/protocol/item-address.ts'
import type { CursorPage } from '../cache/cursor-page.ts'
import { stripPlatformFromName } from '../cache/inventory/import-times.ts'
import { AUDIT_INTERRUPTED, type AuditLog } from '../operations/audit/audit-log.ts'
import type { PaginationOptions } from './operations.ts'
import { createInvalidRequestError } from './request-problems.ts'

const DAY_MS = 86_400_000

type AuditFilters = Omit<AuditQuery, 'cursor' | 'limit'>
type SearchParts = { readonly audit: AuditLog; readonly replica?: string | undefined }
type SearchResult = { readonly audit: AuditLog; readonly found: AuditLogLine[]; readonly coverage: AuditCoverage }

/** What is left of the latest searches, by filters and cursor. Otherwise each page would read the whole log. */
const unfinished = new LRUCache<string, SearchResult>({ max: 2, ttl: 30_000, ttlAutopurge: true })

/**
 * One page of the audit log, the last written entry first. A page continues at an entry, not at a time or an offset, so
 * new entries, trimming and changes of the clock neither repeat nor skip any.
 * @throws MirrorError `REQUEST_INVALID` if the log lacks the entry `after`; `STORAGE_FAILED`
 */
export async function searchAuditLog(
  parts: SearchParts,
  { after, limit, ...filters }: AuditFilters & PaginationOptions,
): Promise<CursorPage<AuditLogLine> & { readonly coverage: AuditCoverage }> {
  const keyOf = (cursor?: string) => JSON.stringify([filters, cursor])
  const rest = unfinished.get(keyOf(after))
  unfinished.delete(keyOf(after))
  const result = rest?.audit === parts.audit ? rest : await readMatches(parts, filters, after)
  const items = result.found.splice(-limit).reverse()
  const last = items.at(-1)
  const next = last && result.found.length > 0 ? toCursorKey(last) : undefined
  if (next !== undefined) unfinished.set(keyOf(next), result)
  return { items, next, coverage: result.coverage }
}

/** The matching entries that were written before the entry `after`, oldest first. */
async function readMatches(
  { audit, replica }: SearchParts,
  filters: AuditFilters,
  after?: string,
): Promise<SearchResult> {
  const matches = createFilter(filters)
  const matchesButForTarget = createFilter({ ...filters, target: undefined })
  const found: AuditLogLine[] = []
  let since: string | null = null
  let hasDamagedLines = false
  /** Versions that entries count and do not name. Older releases wrote no further entries, and a trim drops some. */
  let unnamed = 0
  let isCounting = false
  let hasReachedCursor = false
  const onDamage = () => {
    hasDamagedLines = true
  }
  for await (const stored of audit.read(onDamage)) {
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
    if (mayLackEffects(line) && matchesButForTarget(line) && !matches(line)) unnamed += 1
    if (line.versionCount !== undefined) isCounting = matchesButForTarget(line) && !matches(line)
    if (isCounting) unnamed += (line.versionCount ?? 0) - (line.versions?.length ?? 0)
  }
  if (after !== undefined && !hasReachedCursor) {
    const cause = replica === undefined ? '' : `, or belongs to another replica than ${replica}`
    throw createInvalidRequestError([
      `cursor: its entry was dropped from the audit log${cause}; start again at the first page`,
    ])
  }
  const caveats = { ...(unnamed > 0 && { hasUnsearchedVersions: true }), ...(replica && { replica }) }
  return { audit, found, coverage: { since, mayHaveDropped: audit.mayHaveDropped, hasDamagedLines, ...caveats } }
}

/** After a crash, only the target is known, which for these actions names no item. */
function mayLackEffects({ action, code, versions }: AuditLogLine): boolean {
  return code === AUDIT_INTERRUPTED.code && !versions && /^(?:import|export|purgeUnpinned|purgeSeed)/.test(action)
}

function toCursorKey({ at, requestId, action, part }: AuditLogLine): string {
  return `${at} ${requestId} ${action}${part ?? ''}`
}

function createFilter({ who, action, target, result, since, until }: AuditFilters): (line: AuditLogLine) => boolean {
  const matchesTarget = createTargetFilter(fold(target))
  const first = since === undefined ? Number.NEGATIVE_INFINITY : Date.parse(since)
  const last =
    until === undefined ? Number.POSITIVE_INFINITY : Date.parse(until) + (until.includes('T') ? 0 : DAY_MS - 1)
  return (line) =>
    [line.who, line.identity, line.subject, line.client, line.signer].some((name) => fold(name).includes(fold(who))) &&
    fold(line.action).startsWith(fold(action)) &&
    matchesTarget(line) &&
    (result === undefined || line.result === result) &&
    Date.parse(line.at) >= first &&
    Date.parse(line.at) <= last
}

/** Accepts the spellings that commands take. An entry about a whole repository is about each of its refs too. */
function createTargetFilter(text: string): (line: AuditLogLine) => boolean {
  const name = replaceVersionAtSignWithSpace(
    text
      .replace(/(?<=\w)\.git(?:[@ ]|$)/, ' ')
      .replace(/(?:\.git)?\?ref=/, ' ')
      .trimEnd(),
  )
  const version = stripPlatformFromName(name)
  const [address = ''] = name.split(' ')
  return ({ target, versions = [] }) =>
    [replaceVersionAtSignWithSpace(text), name].some((part) => fold(target).includes(part)) ||
    versions.map(fold).some((each) => each.includes(version) || (!each.includes(' ') && each.endsWith(address)))
}

function fold(text?: string | null): string {
  return text?.toLowerCase() ?? ''
}
