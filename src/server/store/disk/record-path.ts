import { join } from 'node:path'
import { assertRecordKey, assertRecordName } from '../record-name.ts'

/** File names may have 255 bytes. This leaves room for `.json`. */
const MAX_SEGMENT_LENGTH = 200

const PLAIN = /^[a-z0-9._~+=@-]$/
const ALL_PLAIN = /^[a-z0-9._~+=@-]+$/
const PLAIN_WITHOUT_DOT = /^[a-z0-9_~+=@-]$/
const ENCODED = /^(?:[a-z0-9._~+=@-]|%[0-9a-f]{2})+$/

/**
 * Percent-encodes the bytes of a name other than `a-z0-9._~+=@-`. That includes uppercase letters, because some file
 * systems ignore case. A leading dot is encoded too. So is the dot of a final `.json`, because a directory with such a
 * name would collide with another record's file.
 */
function encodeRecordName(name: string): string {
  assertRecordName(name)
  const encoded = ALL_PLAIN.test(name) ? name : encode(name, PLAIN)
  if (encoded.length > MAX_SEGMENT_LENGTH) return encode(name, PLAIN_WITHOUT_DOT)
  return encoded.replace(/^\./, '%2e').replace(/\.json$/, '%2ejson')
}

/** The inverse of `encodeRecordName`. Undefined for text that it never returns. */
export function decodeRecordName(encoded: string): string | undefined {
  if (!ENCODED.test(encoded)) return undefined
  const name = Buffer.from(encoded.replace(/%(..)/g, toByte), 'latin1').toString('utf8')
  try {
    return encodeRecordName(name) === encoded ? name : undefined
  } catch {
    return undefined
  }
}

/** The file of a record, e.g. `a/b.json`, relative to the directory of all records. */
export function recordFilePath(key: readonly string[]): string {
  assertRecordKey(key)
  return `${recordDirectoryPath(key)}.json`
}

/** The inverse of `recordFilePath`. Undefined for a path that it never returns. */
export function parseRecordFilePath(file: string): string[] | undefined {
  const names = file
    .replace(/\.json$/, '')
    .replaceAll('%/', '')
    .split('/')
    .map(decodeRecordName)
  const key = names.filter((name) => name !== undefined)
  return key.length === names.length && recordFilePath(key) === file ? key : undefined
}

/** The directory of the records below a prefix. A name too long for one directory continues in the next: `aaa%/bbb`. */
export function recordDirectoryPath(prefix: readonly string[]): string {
  return join(...prefix.flatMap((name) => splitIntoSegments(encodeRecordName(name))))
}

function encode(name: string, plain: RegExp): string {
  let encoded = ''
  for (const byte of Buffer.from(name)) {
    const character = String.fromCharCode(byte)
    encoded += plain.test(character) ? character : `%${byte.toString(16).padStart(2, '0')}`
  }
  return encoded
}

function toByte(_match: string, digits: string): string {
  return String.fromCharCode(Number.parseInt(digits, 16))
}

function splitIntoSegments(encoded: string): string[] {
  const all: string[] = []
  let rest = encoded
  for (; rest.length > MAX_SEGMENT_LENGTH; rest = rest.slice(MAX_SEGMENT_LENGTH))
    all.push(`${rest.slice(0, MAX_SEGMENT_LENGTH)}%`)
  all.push(rest)
  return all
}
