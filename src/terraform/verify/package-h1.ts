import { createHash } from 'node:crypto'
import { crc32 } from 'node:zlib'
import { getErrorMessage } from '../../base/errors.ts'
import { ZIP_INFLATED_BYTES, type ZipEntry, ZipReader } from '../../base/files/zip.ts'
import { type PackageHash, parsePackageHash } from '../protocol/package-hash.ts'

export interface ZipLimits {
  readonly maxEntries: number
  /** The total for all names, which are kept in memory. */
  readonly maxNameBytes: number
  /** The total uncompressed size. */
  readonly maxBytes: number
}

/** Far above every known provider. */
const DEFAULT_LIMITS: ZipLimits = { maxEntries: 100_000, maxNameBytes: 16_000_000, maxBytes: 8_000_000_000 }

/** The `h1:` hashes of a zip. If hashing failed, there are none, and `reason` is for the log. */
export interface H1HashResult {
  readonly hashes: PackageHash[]
  readonly reason?: string
  /** The file could not be read, as when a purge has deleted it. That says nothing about its contents. */
  readonly isUnreadable?: true
}

/** The digest of each entry's contents, by the raw bytes of its name read as Latin-1. */
type Contents = Map<string, { readonly sha256: string; readonly isDirectory: boolean }>

/**
 * The `h1:` hashes of the zip at `path`, as Go's `golang.org/x/mod/sumdb/dirhash` computes them. A zip with directory
 * entries has two. The first covers every entry, and clients compare it with a network mirror's `h1:`. The second
 * covers only files, and clients write it to the lock file.
 *
 * Never throws: a rejected or unreadable zip has no `h1:`, and is still served by its SHA-256. Like clients, this
 * checks CRC-32, sizes and newlines in names. It also rejects encrypted, duplicate and uncounted entries, and unclean
 * paths.
 *
 * Memory use does not grow with the archive, but CPU time does, so call it through `PackageHasher`.
 */
export async function hashPackageZip(path: string, limits: ZipLimits = DEFAULT_LIMITS): Promise<H1HashResult> {
  try {
    const contents = await readContents(path, limits)
    const everyEntry = computeH1Hash([...contents.keys()], contents)
    const filesOnly = computeH1Hash(
      [...contents].filter(([, { isDirectory }]) => !isDirectory).map(([name]) => name),
      contents,
    )
    return { hashes: [...new Set([everyEntry, filesOnly])] }
  } catch (error) {
    const reason = `no h1: ${getErrorMessage(error)}`.slice(0, 300)
    const isUnreadable = error instanceof Error && 'syscall' in error
    return { hashes: [], reason, ...(isUnreadable && { isUnreadable }) }
  }
}

async function readContents(path: string, limits: ZipLimits): Promise<Contents> {
  await using zip = await ZipReader.open(path)
  if (zip.entryCount > limits.maxEntries) throw new Error(`more than ${limits.maxEntries} entries`)
  const contents: Contents = new Map()
  let nameBytes = 0
  let bytes = 0
  for await (const entry of zip.entries()) {
    nameBytes += entry.fileNameRaw.length
    bytes += entry.uncompressedSize
    if (nameBytes > limits.maxNameBytes) throw new Error(`names of more than ${limits.maxNameBytes} bytes`)
    if (bytes > limits.maxBytes) throw new Error(`it unpacks to more than ${limits.maxBytes} bytes`)
    const name = entry.fileNameRaw.toString('latin1')
    if (contents.has(name)) throw new Error(`duplicate entry ${quote(name)}`)
    contents.set(name, { sha256: await hashEntry(zip, entry, name), isDirectory: name.endsWith('/') })
  }
  if (await zip.hasUndeclaredEntries()) throw new Error('more entries than it states')
  return contents
}

async function hashEntry(zip: ZipReader, entry: ZipEntry, name: string): Promise<string> {
  if (name.includes('\n')) throw new Error(`newline in the name ${quote(name)}`)
  // Unpacking would change the name, and with it the h1 of the package.
  if (!isClean(name)) throw new Error(`the path ${quote(name)} is not clean`)
  if (entry.isEncrypted()) throw new Error(`encrypted entry ${quote(name)}`)
  if (name.endsWith('/') && entry.uncompressedSize > 0) throw new Error(`directory with contents ${quote(name)}`)
  const hash = createHash('sha256')
  if (name.endsWith('/')) return hash.digest('hex')
  let crc = 0
  for await (const chunk of zip.read(entry)) {
    crc = crc32(chunk, crc)
    hash.update(chunk)
    freeChunk(chunk)
  }
  if (crc !== entry.crc32) throw new Error(`wrong CRC-32 of ${quote(name)}`)
  return hash.digest('hex')
}

/**
 * Frees a used chunk without waiting for garbage collection, so that the next chunk reuses its pages. Otherwise, a new
 * process spends a third of its time touching new pages.
 */
function freeChunk({ buffer, byteOffset, length }: Buffer): void {
  // The inflater writes to its buffer until a chunk reaches the end. A buffer of another size is not the inflater's.
  const isLastInBuffer = byteOffset + length === ZIP_INFLATED_BYTES
  if (buffer instanceof ArrayBuffer && buffer.byteLength === ZIP_INFLATED_BYTES && isLastInBuffer) buffer.transfer(0)
}

function isClean(name: string): boolean {
  const path = name.endsWith('/') ? name.slice(0, -1) : name
  return path.split('/').every((part) => part !== '' && part !== '.')
}

/** The `h1:` hash of these files. Their names are bytes read as Latin-1, which sort as they do in Go. */
export function computeH1Hash(
  names: string[],
  contents: ReadonlyMap<string, { readonly sha256: string }>,
): PackageHash {
  const hash = createHash('sha256')
  for (const name of names.sort()) {
    hash.update(Buffer.from(`${contents.get(name)?.sha256}  ${name}\n`, 'latin1'))
  }
  const h1 = parsePackageHash(`h1:${hash.digest('base64')}`)
  if (h1 === undefined) throw new Error('a SHA-256 digest in base64 is always an h1 value')
  return h1
}

function quote(name: string): string {
  return JSON.stringify(name.slice(0, 100))
}
