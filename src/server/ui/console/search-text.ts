import { AUTHENTICATION_ERROR_CODES } from '../../../base/errors.ts'
import { redactSecrets } from '../../../base/redaction.ts'
import type { ActivityHistory } from '../../operations/activity/activity-history.ts'
import { getAddressFromItemName } from '../../operations/names/name-query.ts'
import { parseClientError } from './client-error.ts'
import { parseConsoleItemId } from './console-item.ts'
import { type ConsolePageContext, readConsoleActivityOrEmpty } from './console-page.ts'

export const REQUEST_ID = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/g
/** A name, an email address or the URL of a project. It has no room for a password or a query. */
const PLAIN_NAME = /^(?:[\p{L}\p{N}_./@ -]{0,100}|https?:\/\/[\w./-]{1,100})$/u
const TOKEN_LIKE = /[\w-]{28}/
const MAX_NAME_LENGTH = 200
/** Of a whole CI log, only the end is read, because that is where a job fails. */
const MAX_READ_LENGTH = 50_000
const MAX_CLUES_OF_A_KIND = 8

/**
 * The query for what someone has sent from the search box. A pasted error can contain a token, and browsers and
 * proxies record URLs. So anything but a name is reduced to what identifies its request.
 */
export async function toSearchQuery(context: ConsolePageContext, sent: string): Promise<string> {
  const text = redactSecrets(sent.trim().slice(-MAX_READ_LENGTH), '-')
  if (PLAIN_NAME.test(text) && !TOKEN_LIKE.test(text)) return text
  const [{ history }, cached] = await Promise.all([readConsoleActivityOrEmpty(context), context.catalog.addresses()])
  const known = listKnownAddresses(history, cached)
  if (text.length <= MAX_NAME_LENGTH && isPartOfName(text, history, known)) return text
  const item = parseConsoleItemId(context, text)
  if (item !== undefined) return [item.address, item.version ?? item.ref].join(' ').trim()
  return reduceToClues(text, history, known)
}

function isPartOfName(text: string, history: ActivityHistory, addresses: readonly string[]): boolean {
  const { rejections, fetches, lists } = history
  const callers = [...rejections, ...fetches, ...lists].flatMap(({ caller, project }) => [caller, project])
  const names = [...addresses, ...callers, ...rejections.map(({ token = '' }) => token)]
  const part = text.toLowerCase()
  return names.some((name) => name.toLowerCase().includes(part))
}

function reduceToClues(text: string, history: ActivityHistory, known: readonly string[]): string {
  const { addresses, ref, terms } = parseClientError(text, known)
  const findTerms = (candidates: string[]) => [...new Set(candidates)].filter((each) => terms.has(each))
  const clues = [
    [...new Set(text.toLowerCase().match(REQUEST_ID))].reverse(),
    addresses,
    ref === undefined ? [] : [`?ref=${ref.slice(0, MAX_NAME_LENGTH)}`],
    findTerms(history.rejections.flatMap(({ item }) => item.split(' ').slice(1))),
    findTerms([...history.rejections.map(({ code }) => code), ...AUTHENTICATION_ERROR_CODES]),
  ]
  return ['Error: pasted text', ...clues.flatMap((each) => each.slice(0, MAX_CLUES_OF_A_KIND))].join(' ')
}

/** The addresses that are cached, published or in the history. */
export function listKnownAddresses(
  { rejections, fetches, lists }: ActivityHistory,
  cached: readonly string[] = [],
): string[] {
  const requested = [...rejections, ...fetches, ...lists].map(({ item }) => getAddressFromItemName(item))
  return [...new Set([...cached, ...requested])].filter(Boolean)
}
