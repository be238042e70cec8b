import type { Key } from 'openpgp'
import { getErrorMessage } from '../../base/errors.ts'
import type { PublicSigningKey } from '../protocol/unverified-release.ts'
import { loadOpenPgp } from './openpgp-config.ts'

/** The keys that an origin lists, as far as they could be read. */
export interface ParsedSigningKeys {
  /** In the order listed. One entry may contain several keys. */
  readonly readable: readonly Key[]
  /** One reason for each entry, or each armored block, that could not be read. */
  readonly unreadable: readonly string[]
}

const MAX_KEYS = 64
const MAX_TEXT_LENGTH = 1024 * 1024
const BEGIN = '-----BEGIN PGP PUBLIC KEY BLOCK-----'
const END = '-----END PGP PUBLIC KEY BLOCK-----'

/**
 * Reads every public key of the listed entries. Tolerates what real entries contain: CRLF, blank lines of no-break
 * spaces, text around the armor, several blocks in one entry, and a binary key in a Latin-1 string. Never throws for a
 * bad key. At most 64 keys and 1 MB of text are read; what is beyond counts as unreadable.
 */
export async function parseOpenPgpSigningKeys(entries: readonly PublicSigningKey[]): Promise<ParsedSigningKeys> {
  const readable: Key[] = []
  const unreadable: string[] = []
  let budget = MAX_TEXT_LENGTH
  for (const [index, { asciiArmor }] of entries.entries()) {
    budget -= asciiArmor.length
    if (budget < 0 || readable.length >= MAX_KEYS) {
      unreadable.push(`key ${index + 1} and later: more than ${MAX_KEYS} keys or ${MAX_TEXT_LENGTH} bytes of keys`)
      break
    }
    const results = await Promise.allSettled(readEntry(asciiArmor))
    for (const result of results) {
      if (result.status === 'fulfilled') readable.push(...result.value)
      else unreadable.push(`key ${index + 1}: ${getErrorMessage(result.reason).slice(0, 200)}`)
    }
  }
  return { readable: readable.slice(0, MAX_KEYS), unreadable }
}

function readEntry(text: string): Promise<Key[]>[] {
  const blocks = armoredBlocks(text.replace(/\r\n?/g, '\n').replace(/^[\u00a0 \t]+$/gm, ''))
  if (blocks.length > 0) return blocks.map((block) => readArmored(block))
  return [isBinaryKey(text) ? readBinary(Buffer.from(text, 'latin1')) : reject('no armored public key block')]
}

async function readArmored(armoredKeys: string): Promise<Key[]> {
  const { openpgp, config } = await loadOpenPgp()
  return openpgp.readKeys({ armoredKeys, config })
}

async function readBinary(binaryKeys: Uint8Array): Promise<Key[]> {
  const { openpgp, config } = await loadOpenPgp()
  return openpgp.readKeys({ binaryKeys, config })
}

async function reject(reason: string): Promise<never> {
  throw new Error(reason)
}

/** Avoids a regular expression, which would take quadratic time on many BEGIN lines without an END. */
function armoredBlocks(text: string): string[] {
  const parts = text.split(END).slice(0, -1)
  const starts = parts.map((part) => part.lastIndexOf(BEGIN))
  const blocks = parts.map((part, i) => `${part.slice(starts[i])}${END}`)
  return blocks.filter((_, i) => starts[i] !== -1).slice(0, MAX_KEYS)
}

/** Every OpenPGP packet begins with a byte above 127, which no armored text does. */
function isBinaryKey(text: string): boolean {
  return text.charCodeAt(0) >= 0x80 && !/[\u0100-\uffff]/.test(text)
}
