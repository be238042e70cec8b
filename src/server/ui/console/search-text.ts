import { redactSecrets } from '../../../base/redaction.ts'
import type { ActivityHistory } from '../../operations/activity/activity-history.ts'
import { getAddressFromItemName } from '../../operations/names/name-query.ts'
import { looksLikeClientError, parseClientError } from './client-error.ts'
import { type ConsolePageContext, readConsoleActivityOrEmpty } from './console-page.ts'

export const REQUEST_ID = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/g
const URL_WITH_USER = /https?:\/\/[^/\s@]*@/i
/** A short text with several words may be the name of a person. */
const MAX_PHRASE_LENGTH = 100
const MAX_NAME_LENGTH = 600
/** Of a whole CI log, only the end is read, because that is where a job fails. */
const MAX_READ_LENGTH = 50_000
const MAX_CLUES_OF_A_KIND = 8

/**
 * The query for what someone has sent from the search box. A pasted error can contain a token, and browsers and
 * proxies record URLs. So only what identifies its request remains.
 */
export async function toSearchQuery(context: ConsolePageContext, sent: string): Promise<string> {
  const original = sent.trim().slice(-MAX_READ_LENGTH)
  const text = redactSecrets(original, '-')
  const hasSecret = text !== original || URL_WITH_USER.test(text)
  const maxLength = looksLikeClientError(text) ? MAX_PHRASE_LENGTH : MAX_NAME_LENGTH
  if (!hasSecret && text.length <= maxLength) return text

  const [{ history }, cached] = await Promise.all([readConsoleActivityOrEmpty(context), context.catalog.addresses()])
  const { addresses, ref, terms } = parseClientError(text, listKnownAddresses(history, cached))
  const findTerms = (candidates: string[]) => [...new Set(candidates)].filter((each) => terms.has(each))
  const clues = [
    [...new Set(text.toLowerCase().match(REQUEST_ID))].reverse(),
    addresses,
    ref === undefined ? [] : [`?ref=${ref.slice(0, MAX_PHRASE_LENGTH)}`],
    findTerms(history.rejections.flatMap(({ item }) => item.split(' ').slice(1))),
    findTerms(history.rejections.map(({ code }) => code)),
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
