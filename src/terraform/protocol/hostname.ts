import { domainToASCII, domainToUnicode } from 'node:url'
import { createInvalidInputError, type MirrorError } from '../../base/errors.ts'

declare const hostnameBrand: unique symbol

/**
 * The canonical host of a registry, as in the paths of the mirror protocol: lower case, punycode, and with its port
 * unless that is 443 (`registry.terraform.io`, `xn--bcher-kva.example`, `registry.acme.example:8443`).
 */
export type Hostname = string & { readonly [hostnameBrand]: true }

/** Longer than any host name that can be looked up, in Unicode as in punycode, with a port. */
const MAX_INPUT_LENGTH = 300
const MAX_NAME_LENGTH = 253
const MAX_LABEL_LENGTH = 63
/** All of ASCII except letters, digits, hyphen and dot. The URL parser would decode, drop or cut off these. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: control bytes are what it looks for
const FORBIDDEN_ASCII = /[\u0000-,/:-@[-`{-\u007f]/
/** The URL parser reads a name that ends in such a label as an IPv4 address, whatever comes before. */
const NUMERIC_LABEL = /^(?:[0-9]+|0x[0-9a-f]*)$/
const PORT = /^0*([1-9][0-9]{0,4})$/

/**
 * Parses a registry host in any letter case, in Unicode or punycode, with or without a port. Follows
 * terraform-svchost's `ForComparison`, but accepts punycode, which clients send in paths. Rejects IP addresses, and
 * names that would change their meaning in a URL.
 * @throws MirrorError `HOSTILE_INPUT`
 */
export function parseHostname(text: string): Hostname {
  if (text.length > MAX_INPUT_LENGTH) throw hostileInputError(text, `longer than ${MAX_INPUT_LENGTH} characters`)
  const colon = text.indexOf(':')
  const name = colon < 0 ? text : text.slice(0, colon)
  const port = colon < 0 ? undefined : parsePort(text.slice(colon + 1), text)
  const canonical = canonicalName(name, text)
  return (port === undefined || port === 443 ? canonical : `${canonical}:${port}`) as Hostname
}

/** Converts punycode to Unicode, and keeps the port. */
export function displayHostname(hostname: Hostname): string {
  const { host, port } = splitHostnameAndPort(hostname)
  const shown = domainToUnicode(host)
  return port === undefined ? shown : `${shown}:${port}`
}

/** The port is undefined if it is the default, 443. */
export function splitHostnameAndPort(hostname: Hostname): { host: string; port: number | undefined } {
  const colon = hostname.indexOf(':')
  if (colon < 0) return { host: hostname, port: undefined }
  return { host: hostname.slice(0, colon), port: Number(hostname.slice(colon + 1)) }
}

function parsePort(digits: string, text: string): number {
  const port = Number(PORT.exec(digits)?.[1])
  if (port <= 65535) return port
  throw hostileInputError(text, 'the port is not a number from 1 to 65535')
}

function canonicalName(name: string, text: string): string {
  if (FORBIDDEN_ASCII.test(name)) {
    throw hostileInputError(
      text,
      'a host name has only letters, digits, hyphens and dots; IP addresses and user names are not allowed',
    )
  }
  const written = name.split('.')
  if (written.includes('')) throw hostileInputError(text, 'empty, or with an empty part between dots')

  const ascii = domainToASCII(name)
  const unicode = domainToUnicode(ascii)
  const labels = ascii.split('.')
  const shown = unicode.split('.')
  // If a round trip changes the name, other software may interpret it differently.
  if (ascii === '' || labels.length !== written.length || domainToASCII(unicode) !== ascii) {
    throw hostileInputError(text, 'not a valid internationalized name, or an IP address')
  }
  if (NUMERIC_LABEL.test(labels.at(-1) ?? ''))
    throw hostileInputError(text, 'the last part is a number, as in an IP address')
  if (ascii.length > MAX_NAME_LENGTH) throw hostileInputError(text, `longer than ${MAX_NAME_LENGTH} characters`)
  for (const [index, label] of labels.entries()) {
    const reason = findLabelProblem({ written: written[index] ?? '', ascii: label, shown: shown[index] ?? '' })
    if (reason !== undefined) throw hostileInputError(text, reason)
  }
  return ascii
}

/** Returns the reason if a label is invalid. `shown` is the Unicode form of `ascii`. */
function findLabelProblem(label: { written: string; ascii: string; shown: string }): string | undefined {
  const punycode = label.ascii.startsWith('xn--')
  if (label.ascii.length > MAX_LABEL_LENGTH) return `a part is longer than ${MAX_LABEL_LENGTH} characters`
  if (label.shown.startsWith('-') || label.shown.endsWith('-')) return 'a part begins or ends with a hyphen'
  // Punycode that cannot be decoded is shown as it is.
  if (label.shown.slice(2, 4) === '--')
    return 'a part is not valid punycode, although its third and fourth characters are hyphens'
  // Normalization maps full-width digits, ligatures, soft hyphens and the like, which would give another name.
  const folded = foldCaseForIdn(label.written)
  const same = folded === label.shown || (punycode && folded === label.ascii)
  return same && isAscii(folded) === isAscii(label.written)
    ? undefined
    : 'it has characters that change when it is normalized'
}

/** Lower case and NFC. Converts each character alone, because IDN treats the final sigma as another letter. */
export function foldCaseForIdn(text: string): string {
  return Array.from(text, (character) => character.toLowerCase())
    .join('')
    .normalize('NFC')
}

function isAscii(text: string): boolean {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: the range of ASCII
  return /^[\u0000-\u007f]*$/.test(text)
}

function hostileInputError(text: string, reason: string): MirrorError<'HOSTILE_INPUT'> {
  return createInvalidInputError('HOSTILE_INPUT', 'a host name', text.slice(0, MAX_INPUT_LENGTH), reason)
}
