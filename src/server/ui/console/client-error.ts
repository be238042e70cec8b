import { AUTHENTICATION_ERROR_CODES } from '../../../base/errors.ts'
import type { RejectedRequestSummary } from '../../operations/activity/activity-history.ts'
import {
  getAddressFromItemName,
  normalizeAddressForSearch,
  stripAddressHost,
} from '../../operations/names/name-query.ts'

/** What is left of a color code, whether or not its escape character was copied. */
const COLOR_CODE = /\[[\d;]*[mK]/g
/** Anything that is no part of a URL or address, such as the box around an error. */
const WORD_SEPARATOR = /[^\p{L}\p{N}_./:@%~+?&=-]+/u
/** Clients print no status text for a 401 response about a provider or a repository, only words like these. */
const AUTHENTICATION_WORD = /^(?:authentication|credentials|username|401)$/i
const MAX_SEGMENTS = 32

/** What the error output of Terraform, OpenTofu, git or `exec` reveals about the request that failed. */
export interface ClientErrorClues {
  /** The known addresses that the text names. */
  readonly addresses: readonly string[]
  /** The ref of a git source. */
  readonly ref: string | undefined
  /** Its words, which include versions and error codes. */
  readonly terms: ReadonlySet<string>
}

/** True if the text is too long or too decorated to be the name of an item. */
export function looksLikeClientError(text: string): boolean {
  return /[│╷╵\p{Cc}]/u.test(text) || text.split(/\s+/).length > 2
}

/**
 * Reads any part of a client's output. It relies on single words only, because clients wrap their lines and CI systems
 * put a timestamp before each.
 */
export function parseClientError(text: string, knownAddresses: readonly string[]): ClientErrorClues {
  const plain = text.replaceAll(COLOR_CODE, ' ')
  // The lines before the first error name items that were installed.
  const error = plain.slice(Math.max(0, plain.indexOf('Error: ')))
  const words = error.split(WORD_SEPARATOR).map((word) => word.replace(/[.:]+$/, ''))
  const terms = words.flatMap((word) => word.split('/')).flatMap((term) => [term, term.replace(/^v(?=\d)/, '')])
  const impliedCodes = words.some((word) => AUTHENTICATION_WORD.test(word)) ? AUTHENTICATION_ERROR_CODES : []
  return {
    addresses: findNamedAddresses(words, knownAddresses),
    ref: words.map((word) => /[?&]ref=([^&]+)/.exec(word)?.[1]).find(Boolean),
    // An error code that is typed alone may be in any letter case.
    terms: new Set([...terms, ...impliedCodes, text.toUpperCase()]),
  }
}

/**
 * Finds the rejections of the items that an error names. An error code alone selects rejections only if they have no
 * item, as for a wrong token, or if the error names no item.
 */
export function findRejectionsOfClientError(
  { addresses, terms }: ClientErrorClues,
  rejections: readonly RejectedRequestSummary[],
): RejectedRequestSummary[] {
  const hasCode = ({ code }: RejectedRequestSummary) => terms.has(code)
  if (addresses.length === 0) return rejections.filter(hasCode)
  const hasVersion = ({ item }: RejectedRequestSummary) => terms.has(item.split(' ')[1] ?? 'no version')
  const byAddress = Map.groupBy(rejections, ({ item }) => getAddressFromItemName(item))
  return [
    ...addresses.flatMap((address) => prefer(prefer(byAddress.get(address) ?? [], hasCode), hasVersion)),
    ...(byAddress.get('') ?? []).filter(hasCode),
  ]
}

/** The matching entries, or all entries if none matches. */
function prefer<T>(entries: readonly T[], isMatch: (entry: T) => boolean): readonly T[] {
  return entries.some(isMatch) ? entries.filter(isMatch) : entries
}

/** Clients leave out the host of their default registry, and the mirror's URLs have the address in their path. */
function findNamedAddresses(words: readonly string[], knownAddresses: readonly string[]): string[] {
  const byName = Map.groupBy(knownAddresses, normalizeAddressForSearch)
  const byPath = Map.groupBy(knownAddresses, (address) => stripAddressHost(normalizeAddressForSearch(address)))
  const found = words
    .filter((word) => word.includes('/'))
    .map((word) => normalizeAddressForSearch(word.replace('.git/', '/')))
    .flatMap((name) => {
      const contained = listSubpathsLongestFirst(name).find((subpath) => byName.has(subpath))
      return (contained === undefined ? byPath.get(name) : byName.get(contained)) ?? []
    })
  return [...new Set(found)]
}

function listSubpathsLongestFirst(path: string): string[] {
  const segments = path.split('/', MAX_SEGMENTS)
  const subpaths: string[] = []
  for (let length = segments.length; length > 1; length--)
    for (let start = 0; start + length <= segments.length; start++)
      subpaths.push(segments.slice(start, start + length).join('/'))
  return subpaths
}
