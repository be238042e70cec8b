import { html } from 'hono/html'
import { newestFirst } from '../../operations/activity/activity-log.ts'
import type { ActivityRecord, Requests } from '../../operations/activity/activity-record.ts'
import { addressOf, comparableName, parseNameQuery, pathOf } from '../../operations/activity/name-query.ts'
import type { Markup } from '../code-block.ts'
import { breakable, type Content, emptyState, heading, section, table } from '../elements.ts'
import { formatCount, formatMoment } from '../format.ts'
import { recentRequests } from './caller-page.ts'
import { type ConsolePage, type ConsoleVisit, callerLink, consoleLink, readHistory } from './console-visit.ts'
import { itemPage } from './item-page.ts'
import { rejectionTable } from './rejections.ts'
import { findSubject, type NamedSubject } from './subject.ts'
import { NOT_RECORDED } from './usage-page.ts'

const REQUEST_ID = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/
const MAX_TEXT_LENGTH = 1_000
const MAX_ROWS = 20

/** Searches for a request ID, caller or item. Reads only the history and the cache, and queries no origin. */
export async function searchPage(visit: ConsoleVisit): Promise<ConsolePage> {
  const text = (visit.url.searchParams.get('q') ?? '').trim().slice(0, MAX_TEXT_LENGTH)
  const lowercase = text.toLowerCase()
  const [{ history, failure }, cached] = await Promise.all([readHistory(visit), visit.catalog.addresses()])
  const requests = newestFirst([...history.rejections, ...history.fetches, ...history.lists])
  const id = REQUEST_ID.exec(lowercase)?.[0]
  const failed = history.rejections.filter(
    ({ requestId, earlierIds = [] }) => id && [requestId, ...earlierIds].includes(id),
  )
  if (failed.length > 0) return requestPage(visit, id ?? '', failed)

  const { name, path } = parseNameQuery(text)
  const known = [...new Set([...(cached ?? []), ...requests.map(({ item }) => addressOf(item))])].filter(Boolean)
  const isMatch = (address: string) =>
    name !== '' &&
    (pathOf(comparableName(address)).includes(path) || (name.includes('.') && comparableName(address).includes(name)))
  const addresses = known.filter(isMatch).sort((a, b) => a.length - b.length || (a < b ? -1 : 1))
  const callers = findCallers(requests, lowercase)
  const subject = findSubject(visit, text)
  if (subject !== undefined && isUnambiguous(subject, text, { addresses, callers })) return await itemPage(visit)

  const [items, names] = [new Set(addresses), new Set(callers.map(({ name }) => name))]
  const rejections = history.rejections.filter(
    ({ item, caller, project, token }) =>
      items.has(addressOf(item)) ||
      names.has(caller) ||
      names.has(project) ||
      (text !== '' && token?.toLowerCase().includes(lowercase)),
  )
  const [only] = callers.length === 1 ? callers : callers.filter(({ name }) => name.toLowerCase() === lowercase)
  const isEmpty = addresses.length + callers.length + rejections.length === 0
  const main = html`${heading('Search', html`Callers and items that match <strong>${text}</strong>. ${scopeOf(visit)}`)}${failure}
${cached === undefined && html`<p class="note">The mirror is still reading its cache, so items may be missing.</p>`}
${isEmpty && (id === undefined ? nothingMatches() : unknownRequest(id))}
${callers.length > 0 && section('Callers', countOf(callers), callerTable(visit, callers))}
${rejections.length > 0 && section('Rejected requests', '', rejectionTable(visit, rejections, { isDetailed: true }))}
${only && recentRequests(visit, history, only.name)}
${addresses.length > 0 && section('Items', countOf(addresses), itemTable(addresses))}
${subject && !items.has(subject.address) && html`<p class="note">If you mean the ${subject.kind} <a href="${consoleLink('item', { q: text })}">${subject.address}</a>: it is not cached, and no request for it is recorded.</p>`}`
  return { title: `Search for ${text}`, main }
}

interface FoundCaller {
  readonly name: string
  readonly lastAt: number
}

/** The projects, people, tokens and addresses whose names contain a lowercase text, in the order of `requests`. */
function findCallers(requests: readonly Requests[], text: string): FoundCaller[] {
  // People paste the URL of a project too.
  const parts = [text, pathOf(comparableName(text))].filter(Boolean)
  const found = new Map<string, FoundCaller>()
  for (const { caller, project, lastAt } of requests)
    for (const name of [project, caller])
      if (!found.has(name) && parts.some((part) => name.toLowerCase().includes(part))) found.set(name, { name, lastAt })
  return [...found.values()]
}

/**
 * `acme/payments` is a valid address, but could also be a project, part of a module's name, or a provider at another
 * host.
 */
function isUnambiguous(
  { address }: NamedSubject,
  text: string,
  { addresses, callers }: { addresses: readonly string[]; callers: readonly FoundCaller[] },
): boolean {
  const { name, path } = parseNameQuery(text)
  const others = addresses.filter((each) => each !== address)
  const isKnown = others.length < addresses.length
  if (name !== path && (isKnown || text.startsWith('git::'))) return true
  // A full address can be explained even if it is unknown, but `github.com/acme/net` may be a repository or a project.
  if (name !== path)
    return callers.length === 0 && !others.some((each) => `${comparableName(each)}/`.startsWith(`${name}/`))
  const alsoMatches = (each: string) => !path.includes('/') || `${pathOf(comparableName(each))}/`.startsWith(`${path}/`)
  return isKnown && callers.length === 0 && !others.some(alsoMatches)
}

function requestPage(visit: ConsoleVisit, id: string, failed: ActivityRecord['rejections']): ConsolePage {
  const isLatest = failed.every(({ requestId }) => requestId === id)
  const lead = html`<code>${id}</code> ${!isLatest && 'The same request failed again with the same code. Its latest time and message are shown.'}`
  const main = html`${heading('A rejected request', lead)}${rejectionTable(visit, failed, { isDetailed: true })}`
  return { title: `Request ${id}`, main }
}

function scopeOf({ operations }: ConsoleVisit): Content {
  if (!operations.activity.recordsCallers) return NOT_RECORDED
  return operations.replica !== undefined && 'The last minute of other replicas may be missing.'
}

function nothingMatches(): Markup {
  return emptyState(
    'Nothing matches',
    html`<p class="soft">Enter a request ID, a project, a person, a token’s name, an IP address, or a part of an item’s name. A job that did not reach the mirror, or does not trust its certificate, leaves no trace here.</p>`,
  )
}

function unknownRequest(id: string): Markup {
  return emptyState(
    'This request ID is not in the history',
    html`<p class="soft">The history keeps only the IDs of recent requests that clients saw fail. Every request has a line in the log of the mirror or replica that responded: search the log for <code>${id}</code>.</p>`,
  )
}

function countOf({ length }: readonly unknown[]): string {
  return length > MAX_ROWS ? `The first ${MAX_ROWS} of ${formatCount(length, 'result')}` : ''
}

function callerTable({ now }: ConsoleVisit, callers: readonly FoundCaller[]): Markup {
  return table('Callers, the most recent first', callers.slice(0, MAX_ROWS), [
    { title: 'Name', cell: ({ name }) => callerLink(name) },
    { title: 'Last request', style: 'short', cell: ({ lastAt }) => formatMoment(lastAt, now) },
  ])
}

function itemTable(addresses: readonly string[]): Markup {
  return table('Items that are cached, published or requested', addresses.slice(0, MAX_ROWS), [
    { title: 'Address', cell: (q) => html`<a href="${consoleLink('item', { q })}">${breakable(q)}</a>` },
  ])
}
