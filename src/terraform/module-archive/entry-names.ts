import { isUtf8 } from 'node:buffer'
import type { FileOrLinkEntry } from './entry-tree.ts'
import { invalidModuleError } from './invalid-module.ts'

/** Decodes one name of a path, which has one character for each byte. */
type NameDecoder = (raw: string) => string

/**
 * Decodes paths and link targets that have one character for each byte. Bytes that are not UTF-8 become U+FFFD. If
 * that would give two files or directories the same name, such names are percent-encoded instead.
 * @throws MirrorError `MODULE_INVALID` if two names are the same even then
 */
export function decodeEntryNames<Content>(entries: readonly FileOrLinkEntry<Content>[]): {
  entries: FileOrLinkEntry<Content>[]
  notes: string[]
} {
  const paths = entries.map(({ path }) => path)
  const invalid = paths.find((path) => !isValid(path))
  if (invalid === undefined) return { entries: decodeAll(entries, decodeUtf8), notes: [] }
  const problem = `${quoteRawName(invalid)} is not UTF-8`
  const decode = [decodeUtf8, percentEncodeIfInvalid].find((each) => keepsNamesApart(paths, each))
  if (decode === undefined)
    throw invalidModuleError(`${problem}, and two names would be the same; ask its publisher to rename such files`)
  return { entries: decodeAll(entries, decode), notes: [`renamed files, because a name such as ${problem}`] }
}

/** For a message. `raw` has one character for each byte. */
export function quoteRawName(raw: string): string {
  return JSON.stringify(decodeUtf8(raw).slice(0, 120))
}

function decodeAll<C>(entries: readonly FileOrLinkEntry<C>[], decode: NameDecoder): FileOrLinkEntry<C>[] {
  const decodePath = (raw: string) => raw.split('/').map(decode).join('/')
  return entries.map((entry) => {
    const path = decodePath(entry.path)
    return entry.kind === 'link' ? { ...entry, path, target: decodePath(entry.target) } : { ...entry, path }
  })
}

function keepsNamesApart(paths: readonly string[], decode: NameDecoder): boolean {
  /** By the id of the directory, and the decoded name in it. */
  const seen = new Map<string, { raw: string; id: number }>()
  for (const path of paths) {
    let directoryId = 0
    for (const raw of path.split('/')) {
      if (raw === '' || raw === '.') continue
      const key = `${directoryId}/${decode(raw)}`
      const first = seen.get(key) ?? { raw, id: seen.size + 1 }
      if (first.raw !== raw) return false
      seen.set(key, first)
      directoryId = first.id
    }
  }
  return true
}

function isValid(raw: string): boolean {
  return isUtf8(Buffer.from(raw, 'latin1'))
}

function decodeUtf8(raw: string): string {
  return Buffer.from(raw, 'latin1').toString()
}

function percentEncodeIfInvalid(raw: string): string {
  if (isValid(raw)) return decodeUtf8(raw)
  return raw.replaceAll(/[%\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase()}`)
}
