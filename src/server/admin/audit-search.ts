import { LRUCache } from 'lru-cache'
import { type AuditCoverage, AuditLogLine, type AuditQuery } from '../../admin-api/audit.ts'
import { redactUrlsInText } from '../../base/redaction.ts'
import { DAY_MS } from '../../base/time-units.ts'
import { replaceVersionAtSignWithSpace } from '../../terraform/protocol/item-address.ts'
import type { CursorPage } from '../cache/cursor-page.ts'
import { stripPlatformFromName } from '../cache/inventory/import-times.ts'
import { AUDIT_INTERRUPTED, type AuditLog } from '../operations/audit/audit-log.ts'
import { chooseAuditVerb } from '../operations/audit/audit-verb.ts'
import type { PaginationOptions } from './operations.ts'
import { createInvalidRequestError } from './request-problems.ts'

type AuditFilters = Omit<AuditQuery, 'cursor' | 'limit'>
type SearchParts = { readonly audit: AuditLog; readonly replica: string | undefined }
type Search = AuditFilters & PaginationOptions
type PositionedLine = { readonly line: AuditLogLine; readonly position: number }
/** `previous` is the cursor of the page before. It is empty if that is the first page, and undefined if this is. */
type PageContext = { readonly previous: string | undefined; readonly coverage: AuditCoverage }
/** `found` has the entries of a page, and one more if there is a next page. */
type SearchResult = PageContext & { readonly found: PositionedLine[] }
type Bookmark = PageContext & { readonly audit: AuditLog; readonly position: number }

/** Where the latest searches stopped, by filters and cursor. Otherwise each page would read the whole log. */
const bookmarks = new LRUCache<string, Bookmark>({ max: 100, ttl: 30_000, ttlAutopurge: true })

/**
 * One page of the audit log, the last written entry first. A page continues at an entry, not at a time or an offset, so
 * new entries, trimming and changes of the clock neither repeat nor skip any.
 * @throws MirrorError `REQUEST_INVALID` if the log lacks the entry `after`; `STORAGE_FAILED`
 */
export async function searchAuditLog(
  parts: SearchParts,
  search: Search,
): Promise<CursorPage<AuditLogLine> & PageContext> {
  const { audit } = parts
  const { after, limit, ...filters } = search
  const keyOf = (cursor?: string) => JSON.stringify([filters, cursor])
  const bookmark = bookmarks.get(keyOf(after))
  bookmarks.delete(keyOf(after))
  const resumed = bookmark?.audit === audit ? await resumeSearch(bookmark, search) : undefined
  const { found, previous, coverage } = resumed ?? (await searchWholeLog(parts, search))
  const items = found.slice(0, limit).map(({ line }) => line)
  const last = found[limit - 1]
  if (last === undefined || found.length <= limit) return { items, next: undefined, previous, coverage }
  const next = toCursorKey(last.line)
  bookmarks.set(keyOf(next), { audit, position: last.position, previous: after ?? '', coverage })
  return { items, next, previous, coverage }
}

/** Reads only as far as the page needs. Undefined if a trim or log rotation has moved the cursor's entry. */
async function resumeSearch(
  { audit, position, ...context }: Bookmark,
  { after, limit, ...filters }: Search,
): Promise<SearchResult | undefined> {
  const matches = createFilter(filters)
  let found: PositionedLine[] | undefined
  for await (const each of readLines(audit, position)) {
    if (found === undefined) {
      if (toCursorKey(each.line) !== after) return undefined
      found = []
    } else if (matches(each.line)) found.push(each)
    if (found.length > limit) break
  }
  return found && { found, ...context }
}

/** The coverage depends on every entry, but only those of the page stay in memory. */
async function searchWholeLog(
  { audit, replica }: SearchParts,
  { after, limit, ...filters }: Search,
): Promise<SearchResult> {
  const matches = createFilter(filters)
  const matchesButForTarget = createFilter({ ...filters, target: undefined })
  /** Undefined until the cursor's entry. */
  let found: PositionedLine[] | undefined = after === undefined ? [] : undefined
  /** The last matches before the cursor's entry, which is the last of the previous page. */
  const before: AuditLogLine[] = []
  let since: string | null = null
  let hasDamagedLines = false
  let hasUnsearchedVersions = false
  /** The versions named so far by the entries of one effect. Its first entry, which has the count, is read last. */
  let named = 0
  const onDamage = () => {
    hasDamagedLines = true
  }
  for await (const { line, position } of readLines(audit, undefined, onDamage)) {
    const isMatch = matches(line)
    if (toCursorKey(line) === after) found = []
    else if (isMatch && found === undefined) before.push(line)
    else if (isMatch && found !== undefined && found.length <= limit) found.push({ line, position })
    if (before.length > limit) before.shift()
    since = line.at
    named += line.versions?.length ?? 0
    // Older releases wrote no further entries, and a trim drops some.
    const isIncomplete = mayLackEffects(line) || (line.versionCount ?? 0) > named
    if (isIncomplete && !isMatch && matchesButForTarget(line)) hasUnsearchedVersions = true
    if (line.versionCount !== undefined) named = 0
  }
  if (found === undefined) throw unknownCursorError(replica)
  const caveats = { ...(hasUnsearchedVersions && { hasUnsearchedVersions }), ...(replica && { replica }) }
  const mayHaveDropped = await audit.mayHaveDropped()
  const previous = after && toPreviousCursor(before.at(-limit))
  return { found, previous, coverage: { since, mayHaveDropped, hasDamagedLines, ...caveats } }
}

function toPreviousCursor(lineBeforePage: AuditLogLine | undefined): string {
  return lineBeforePage === undefined ? '' : toCursorKey(lineBeforePage)
}

function unknownCursorError(replica: string | undefined): Error {
  const cause = replica === undefined ? '' : `, or belongs to another replica than ${replica}`
  return createInvalidRequestError([
    `cursor: its entry was dropped from the audit log${cause}; start again at the first page`,
  ])
}

/** Newest first. */
async function* readLines(audit: AuditLog, from?: number, onDamage?: () => void): AsyncIterable<PositionedLine> {
  for await (const { entry, position } of audit.readBackward(from, onDamage)) {
    const line = AuditLogLine.safeParse(entry).data
    if (line === undefined) onDamage?.()
    // Older releases wrote some targets without redaction.
    else yield { line: { ...line, target: redactUrlsInText(line.target) }, position }
  }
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
    matchesAction(line, fold(action)) &&
    matchesTarget(line) &&
    (result === undefined || line.result === result) &&
    Date.parse(line.at) >= first &&
    Date.parse(line.at) <= last
}

/** Words match only from their start, so that `pin` does not find "Unpinned". */
function matchesAction(line: AuditLogLine, text: string): boolean {
  return fold(line.action).startsWith(text) || ` ${fold(chooseAuditVerb(line))}`.includes(` ${text}`)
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
  return ({ target, versions = [], kept = [] }) =>
    [replaceVersionAtSignWithSpace(text), name].some((part) => fold(target).includes(part)) ||
    [...versions, ...kept]
      .map(fold)
      .some((each) => each.includes(version) || (!each.includes(' ') && each.endsWith(address)))
}

function fold(text?: string | null): string {
  return text?.toLowerCase() ?? ''
}
