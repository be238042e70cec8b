import { readFile } from 'node:fs/promises'
import { describeErrno } from './storage-error.ts'

/** The text of a file that people wrote, or why it has none: words that follow its name in a message. */
export type DecodedText =
  | { readonly text: string; readonly hasByteOrderMark: boolean }
  | { readonly problem: string; readonly isBinary?: true }

/** How files begin that are often saved in the place of a text. */
const OTHER_KINDS: readonly { readonly start: readonly number[]; readonly name: string }[] = [
  { start: [0x1f, 0x8b], name: 'a gzip archive' },
  { start: [0x50, 0x4b, 0x03, 0x04], name: 'a zip archive' },
  { start: [0x25, 0x50, 0x44, 0x46], name: 'a PDF' },
]

/**
 * Decodes a text file of any kind: configuration, client configuration, lock file, `.tf`, list, token. UTF-8 without its
 * byte order mark; bytes that are no UTF-8 become U+FFFD. UTF-16, web pages and binary files are named as what they are.
 */
export function decodeText(bytes: Uint8Array): DecodedText {
  const other = OTHER_KINDS.find(({ start }) => start.every((byte, index) => bytes[index] === byte))
  if (other !== undefined) return { problem: `is ${other.name}, not a text file` }
  if (isUtf16(bytes)) return { problem: 'is saved as UTF-16; save it as UTF-8' }
  if (bytes.includes(0)) return { problem: 'is a binary file, not a text file', isBinary: true }
  const hasByteOrderMark = bytes[0] === 0xef && bytes[1] === 0xbb && bytes[2] === 0xbf
  const text = new TextDecoder().decode(bytes)
  if (/^\s*<(?:!doctype\s+html|html|head)\b/i.test(text)) {
    return { problem: 'is a web page (HTML); download the file itself, for example by its "raw" link' }
  }
  if (/\r[^\r]/.test(text) && !text.includes('\n')) return { problem: 'has CR line endings; save it with LF or CRLF' }
  return { text, hasByteOrderMark }
}

/** Reads and decodes a text file. `errno` is set if it cannot be read. */
export function loadText(path: string): Promise<DecodedText & { readonly errno?: string }> {
  return readFile(path).then(decodeText, (error: unknown) => {
    const errno = describeErrno(error)
    return { problem: `cannot be read (${errno})`, errno }
  })
}

/** By its byte order mark, or because every other of the first bytes is zero, as in plain English text. */
function isUtf16(bytes: Uint8Array): boolean {
  const [first, second] = bytes
  if ((first === 0xff && second === 0xfe) || (first === 0xfe && second === 0xff)) return true
  const start = bytes.subarray(0, 64)
  const hasZeros = (parity: number) =>
    start.length > 1 && start.every((byte, index) => index % 2 !== parity || byte === 0)
  return hasZeros(0) !== hasZeros(1)
}
