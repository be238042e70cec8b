import { REQUEST_ID_PATTERN } from '../../../admin-api/explain.ts'
import { redactSecrets } from '../../../base/redaction.ts'
import type { ActivityHistory } from '../../operations/activity/activity-history.ts'
import { listRequestIds } from '../../operations/explain/explain-request.ts'
import { getAddressFromItemName } from '../../operations/names/name-query.ts'
import {
  type ClientErrorVocabulary,
  formatClientError,
  looksLikeClientError,
  parseClientErrors,
} from './client-error.ts'
import { parseConsoleItemId } from './console-item.ts'
import { type ConsolePageContext, readConsoleActivityOrEmpty } from './console-page.ts'
import { MAX_EXPLAINED_ERRORS } from './error-search.ts'

/** A name, an email address or the URL of a project. It has no room for a password or a query. */
const PLAIN_NAME = /^(?:[\p{L}\p{N}_./@ -]{0,100}|https?:\/\/[\w./-]{1,100})$/u
const TOKEN_LIKE = /[\w-]{28}/
const MAX_NAME_LENGTH = 200
/** Of a whole CI log, only the part around its last error is read. */
const MAX_READ_LENGTH = 50_000
const MAX_LENGTH_AFTER_ERROR = 10_000
const MAX_REQUEST_IDS = 8

/**
 * The query for what someone has sent from the search box. A pasted error can contain a token, and browsers and
 * proxies record URLs. So anything but a name is reduced to what identifies its request.
 */
export async function toSearchQuery(context: ConsolePageContext, sent: string): Promise<string> {
  const lastError = sent.lastIndexOf('Error: ')
  const end = lastError < 0 ? sent.length : lastError + MAX_LENGTH_AFTER_ERROR
  const text = redactSecrets(sent.slice(0, end).trim().slice(-MAX_READ_LENGTH), '-')
  if (PLAIN_NAME.test(text) && !TOKEN_LIKE.test(text) && !looksLikeClientError(text)) return text
  const [{ history }, cached] = await Promise.all([readConsoleActivityOrEmpty(context), context.catalog.addresses()])
  const known = listKnownAddresses(history, cached)
  if (text.length <= MAX_NAME_LENGTH && isPartOfName(text, history, known)) return text
  const item = parseConsoleItemId(context, text)
  if (item !== undefined) return [item.address, item.version ?? item.ref].join(' ').trim()
  return reduceToClues(text, history, await readVocabulary(context, known))
}

function isPartOfName(text: string, history: ActivityHistory, addresses: readonly string[]): boolean {
  const { rejections, fetches, lists } = history
  const callers = [...rejections, ...fetches, ...lists].flatMap(({ caller, project }) => [caller, project])
  const names = [...addresses, ...callers, ...rejections.map(({ token = '' }) => token)]
  const part = text.toLowerCase()
  return names.some((name) => name.toLowerCase().includes(part))
}

export async function readVocabulary(
  { operations, knownErrors }: ConsolePageContext,
  addresses: readonly string[],
): Promise<ClientErrorVocabulary> {
  return { addresses, hosts: (await operations.origins.list()).map(({ host }) => host), knownErrors }
}

function reduceToClues(text: string, history: ActivityHistory, vocabulary: ClientErrorVocabulary): string {
  const recorded = new Set(history.rejections.flatMap(listRequestIds))
  const lowercase = text.toLowerCase()
  // Some tokens are UUIDs too.
  const isRequestId = (id: string) => recorded.has(id) || id === lowercase || lowercase.includes(`request ${id}`)
  const ids = findRequestIds(text).filter(isRequestId).reverse().slice(0, MAX_REQUEST_IDS)
  // One more than the page shows, so that the page can say that there are others.
  const errors = parseClientErrors(text, vocabulary).slice(0, MAX_EXPLAINED_ERRORS + 1)
  return ['Error: pasted text', ...ids, ...errors.map(formatClientError)].join(' ')
}

export function findRequestIds(text: string): string[] {
  return [...new Set(text.toLowerCase().match(new RegExp(REQUEST_ID_PATTERN, 'g')))]
}

/** The addresses that are cached, published or in the history. */
export function listKnownAddresses(
  { rejections, fetches, lists }: ActivityHistory,
  cached: readonly string[] = [],
): string[] {
  const requested = [...rejections, ...fetches, ...lists].map(({ item }) => getAddressFromItemName(item))
  return [...new Set([...cached, ...requested])].filter(Boolean)
}
