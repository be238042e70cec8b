import { parseOrUndefined } from '../../../base/errors.ts'
import { formatItemAddress, parseFullItemAddress } from '../../../terraform/protocol/item-address.ts'
import { findHttpStatusOfCode } from '../../http/responses/error-response.ts'
import { normalizeAddressForSearch, stripAddressHost } from '../../operations/names/name-query.ts'
import { findKnownErrors, type KnownError, MAX_PREFIX_WORDS, splitWords, trimPunctuation } from './known-errors.ts'

/** What is left of a color code, whether or not its escape character was copied. */
const COLOR_CODE = /\[[\d;]*[mK]/g
const DIAGNOSTIC_START = /(?=\b(?:Error|Warning):\s)/
/** Without colors, an error has no box, and the next run may follow it. */
const DIAGNOSTIC_END = /╵|Initializing /
const TIMESTAMP = /\d\d:\d\d:\d\d/
const VERSION = /^v?(\d{1,20}(?:\.\d{1,20}){1,4}(?:[-+][\w.+-]{1,64})?)$/
const OPERATOR = /^(?:[<>!]?=|[<>]|~>)$/
const PLATFORM = /^(?:darwin|freebsd|linux|netbsd|openbsd|solaris|windows)_[a-z\d]{3,8}$/
const MAX_SEGMENTS = 32
const MAX_CLUES_OF_A_KIND = 8
const MAX_REF_LENGTH = 200
const MAX_CONSTRAINT_WORDS = 100

/** What one error of Terraform, OpenTofu, git or `exec` reveals about the request that failed. */
export interface ClientError {
  /** The known addresses that it names. */
  readonly addresses: readonly string[]
  readonly versions: readonly string[]
  /** What no version has satisfied. */
  readonly constraint: string | undefined
  /** The ref of a git source. */
  readonly ref: string | undefined
  readonly platform: string | undefined
  /** The mirror's error codes, and the HTTP status that clients print if they print no code. */
  readonly codes: readonly string[]
  readonly status: number | undefined
  /** The manual's entries for it. */
  readonly known: readonly KnownError[]
}

/** The names and messages that can be recognized. */
export interface ClientErrorVocabulary {
  readonly addresses: readonly string[]
  /** The full address of a provider or module at one of these hosts is recognized even if it is not known. */
  readonly hosts: readonly string[]
  readonly knownErrors: readonly KnownError[]
}

/** True if the text is too long or too decorated to be the name of an item. */
export function looksLikeClientError(text: string): boolean {
  return /[│╷╵\p{Cc}]/u.test(text) || text.split(/\s+/).length > 2
}

/**
 * Reads the distinct errors in any part of a client's output. It does not rely on lines, because clients wrap them, CI
 * systems put a timestamp before each, and the search box joins them.
 */
export function parseClientErrors(text: string, vocabulary: ClientErrorVocabulary): ClientError[] {
  // An error code that is typed alone may be in any letter case.
  const isCode = findHttpStatusOfCode(text.toUpperCase()) !== undefined
  const parts = (isCode ? text.toUpperCase() : text).replaceAll(COLOR_CODE, ' ').split(DIAGNOSTIC_START)
  const hasError = parts.some((part) => part.startsWith('Error:'))
  // The lines before the first error name items that were installed.
  const diagnostics = hasError ? parts.filter((part) => /^(?:Error|Warning):/.test(part)) : parts
  const findAddresses = createAddressFinder(vocabulary)
  const errors = [...new Set(diagnostics)].flatMap((diagnostic) => {
    const [inBox = ''] = diagnostic.split(DIAGNOSTIC_END, 1)
    const words = splitWords(hasError ? inBox : diagnostic).filter((word) => !TIMESTAMP.test(word))
    const error = { ...readClues(words, vocabulary.knownErrors), addresses: findAddresses(words) }
    // Any other warning is harmless, or has the words of a registry or an operator.
    const isIrrelevant =
      hasError && diagnostic.startsWith('Warning:') && error.known[0]?.name !== 'configuration-not-read'
    if (isIrrelevant) return []
    const isFailure = diagnostic.startsWith('Error:') || parts.length === 1
    const isRecognized = error.known.length > 0 || error.codes.length > 0
    return isRecognized || (isFailure && error.addresses.length > 0) ? [error] : []
  })
  return [...new Map(errors.map((error) => [formatClientError(error), error])).values()]
}

/** A text that `parseClientErrors` reads as the same error. Only its ref is copied from the original. */
export function formatClientError(error: ClientError): string {
  const { addresses, versions, constraint, ref, platform, codes, status, known } = error
  const clues = [
    ...addresses,
    ...versions,
    ref && `?ref=${ref}`,
    platform,
    ...codes,
    status && `status code ${status}`,
    ...known.map(({ quotation }) => quotation).filter((quotation) => !codes.includes(quotation)),
    constraint,
  ]
  return `Error: ${clues.filter(Boolean).join(' ')}`
}

function readClues(words: readonly string[], knownErrors: readonly KnownError[]): Omit<ClientError, 'addresses'> {
  const bare = words.map(trimPunctuation)
  const terms = bare.flatMap((word) => word.replace(/\.json$/, '').split('/'))
  const codes = limitDistinct(terms.filter((term) => findHttpStatusOfCode(term) !== undefined))
  const known = findKnownErrors(words, knownErrors)
  const constraint = readConstraint(words)
  return {
    versions: constraint === undefined ? limitDistinct(terms.flatMap((term) => VERSION.exec(term)?.[1] ?? [])) : [],
    constraint,
    ref: bare.map((word) => /[?&]ref=([^&]+)/.exec(word)?.[1]?.slice(0, MAX_REF_LENGTH)).find(Boolean),
    platform: terms.find((term) => PLATFORM.test(term)),
    codes,
    status: readStatus(bare),
    // The message that follows a code can quote what an origin said.
    known: codes.length === 0 ? known : known.filter(({ quotation }) => codes.includes(quotation)),
  }
}

/** Reads `bad response code: 502`, or git's `returned error: 502`. The client's own words come last. */
function readStatus(words: readonly string[]): number | undefined {
  const isStatus = (word: string, index: number) =>
    /^[45]\d\d$/.test(word) && /^(?:code|error)$/.test(words[index - 1] ?? '')
  const status = words.findLast(isStatus)
  return status === undefined ? undefined : Number(status)
}

/** Reads what follows `match the given constraints`, such as `>= 1.2.0, < 2.0.0`. */
function readConstraint(words: readonly string[]): string | undefined {
  const start = words.indexOf('constraints')
  if (start < 0) return undefined
  const found: string[] = []
  let skipped = 0
  for (const word of words.slice(start + 1, start + 1 + MAX_CONSTRAINT_WORDS)) {
    const isVersion = VERSION.test(trimPunctuation(word))
    if (isVersion && !word.endsWith(',')) return [...found, trimPunctuation(word)].join(' ')
    if (isVersion || OPERATOR.test(word)) {
      found.push(word)
      skipped = 0
    } else if (++skipped > MAX_PREFIX_WORDS) break
  }
  return undefined
}

function limitDistinct(values: readonly string[]): string[] {
  return [...new Set(values)].slice(0, MAX_CLUES_OF_A_KIND)
}

/** Clients leave out the host of their default registry, and the mirror's URLs have the address in their path. */
function createAddressFinder({
  addresses: knownAddresses,
  hosts,
}: ClientErrorVocabulary): (words: readonly string[]) => string[] {
  const byName = Map.groupBy(knownAddresses, normalizeAddressForSearch)
  const byPath = Map.groupBy(knownAddresses, (address) => stripAddressHost(normalizeAddressForSearch(address)))
  const findInWord = (word: string): string[] => {
    const bare = trimPunctuation(word)
    const item = hosts.includes(bare.split('/', 1)[0] ?? '') && parseOrUndefined(() => parseFullItemAddress(bare))
    if (item) return [formatItemAddress(item)]
    const name = normalizeAddressForSearch(bare.replace('.git/', '/'))
    const contained = listSubpathsLongestFirst(name).find((subpath) => byName.has(subpath))
    return (contained === undefined ? byPath.get(name) : byName.get(contained)) ?? []
  }
  return (words) => limitDistinct(words.filter((word) => word.includes('/')).flatMap(findInWord))
}

function listSubpathsLongestFirst(path: string): string[] {
  const segments = path.split('/', MAX_SEGMENTS)
  const subpaths: string[] = []
  for (let length = segments.length; length > 1; length--)
    for (let start = 0; start + length <= segments.length; start++)
      subpaths.push(segments.slice(start, start + length).join('/'))
  return subpaths
}
