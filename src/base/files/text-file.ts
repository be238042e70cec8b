import { readFile } from 'node:fs/promises'
import { MirrorError } from '../errors.ts'
import { getErrnoCodeOrUnknown } from './storage-error.ts'

/** The text of a user's file, or a `problem`, which follows the file's name in a message. */
export type TextDecodeResult =
  { readonly text: string; readonly hasByteOrderMark: boolean } | { readonly problem: string; readonly isBinary?: true }

/** The magic bytes of formats that are often saved by mistake instead of a text file. */
const BINARY_SIGNATURES: readonly { readonly start: readonly number[]; readonly name: string }[] = [
  { start: [0x1f, 0x8b], name: 'a gzip archive' },
  { start: [0x50, 0x4b, 0x03, 0x04], name: 'a zip archive' },
  { start: [0x25, 0x50, 0x44, 0x46], name: 'a PDF' },
]

/**
 * Decodes a user's text file, such as a configuration, lock file, list or token, as UTF-8. Strips the byte order mark,
 * and replaces invalid bytes with U+FFFD. Reports UTF-16, web pages and binary files as a `problem`.
 */
export function decodeTextFileOrProblem(bytes: Uint8Array): TextDecodeResult {
  const other = BINARY_SIGNATURES.find(({ start }) => start.every((byte, index) => bytes[index] === byte))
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
export function readTextFileOrProblem(path: string): Promise<TextDecodeResult & { readonly errno?: string }> {
  return readFile(path).then(decodeTextFileOrProblem, (error: unknown) => {
    const errno = getErrnoCodeOrUnknown(error)
    return { problem: `cannot be read (${errno})`, errno }
  })
}

/** @throws MirrorError `CONFIGURATION` that names the setting `key` */
export async function readSettingFile(file: string, key: string): Promise<Buffer> {
  const last = usesLastContents ? lastContents.get(file) : undefined
  const bytes = await readFile(file).catch((error: unknown) => {
    const message = `${key}: ${file} cannot be read (${getErrnoCodeOrUnknown(error)})`
    return last ?? Promise.reject(new MirrorError('CONFIGURATION', message, { key }, error))
  })
  if (isUnfinishedFile(bytes)) return last ?? bytes
  lastContents.set(file, bytes)
  return bytes
}

const lastContents = new Map<string, Buffer>()
let usesLastContents = false

/** Until it is disposed, `readSettingFile` returns the last contents of a file that is now missing or unfinished. */
export function useLastSettingFiles(): Disposable {
  usesLastContents = true
  return {
    [Symbol.dispose]() {
      usesLastContents = false
    },
  }
}

/** True for a file that is empty, or that ends inside a certificate or key. */
export function isUnfinishedFile(content: Buffer | string): boolean {
  const text = String(content)
  const start = text.lastIndexOf('-----BEGIN ')
  return start < 0 ? text.trim() === '' : !/-----END [^-]+-----/.test(text.slice(start))
}

/** @throws MirrorError `CONFIGURATION`, also if the file is not text */
export async function readSettingText(file: string, key: string): Promise<string> {
  const decoded = decodeTextFileOrProblem(await readSettingFile(file, key))
  if ('problem' in decoded) throw new MirrorError('CONFIGURATION', `${key}: ${file} ${decoded.problem}`, { key })
  return decoded.text
}

/** Checks for a byte order mark, or for a zero in every second byte at the start, as in plain English text. */
function isUtf16(bytes: Uint8Array): boolean {
  const [first, second] = bytes
  if ((first === 0xff && second === 0xfe) || (first === 0xfe && second === 0xff)) return true
  const start = bytes.subarray(0, 64)
  const hasZeros = (parity: number) =>
    start.length > 1 && start.every((byte, index) => index % 2 !== parity || byte === 0)
  return hasZeros(0) !== hasZeros(1)
}
