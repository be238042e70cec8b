import { getErrorMessage } from '../../base/errors.ts'
import { type ZipEntry, ZipReader } from '../../base/files/zip.ts'

/** Far above every known provider. */
const MAX_ENTRIES = 100_000
const MAX_NAME_BYTES = 16_000_000
const MAX_UNPACKED_BYTES = 16_000_000_000
/** Executables compress to about a fifth. Up to 1 GB cannot fill a disk, whatever the ratio. */
const MAX_RATIO = 100
const HARMLESS_BYTES = 1_000_000_000

const MADE_ON_UNIX = [3, 19]
const FILE_TYPE = 0o170000
const REGULAR = 0o100000
const DIRECTORY = 0o040000

/**
 * Returns the reason if the file at `path` is unsafe to serve with only a checksum: it is not a zip, or unpacking it
 * could write outside its directory, create links, overwrite its own files or fill a disk. Reads only the central
 * directory, as clients do. Signed archives are not examined: their publisher is responsible for them, and clients
 * verify them again.
 * @throws system errors from the disk, but nothing for a bad zip
 */
export async function findZipSafetyProblem(path: string): Promise<string | undefined> {
  try {
    await using zip = await ZipReader.open(path)
    const reason = await findUnsafeContents(zip)
    if (reason !== undefined) return reason
    return (await zip.hasUndeclaredEntries()) ? 'it has more entries than it states' : undefined
  } catch (error) {
    // The disk failed, which says nothing about the zip.
    if (error instanceof Error && 'code' in error && /^E[A-Z0-9]+$/.test(String(error.code))) throw error
    return `it is not a readable zip: ${getErrorMessage(error)}`.slice(0, 300)
  }
}

async function findUnsafeContents(zip: ZipReader): Promise<string | undefined> {
  if (zip.entryCount === 0) return 'it is empty'
  if (zip.entryCount > MAX_ENTRIES) return `it has more than ${MAX_ENTRIES} entries`
  const names = new Set<string>()
  let nameBytes = 0
  let packedBytes = 0
  let unpackedBytes = 0
  for await (const entry of zip.entries()) {
    const name = entry.fileNameRaw.toString('latin1')
    const reason = names.has(name) ? 'two entries have one name' : findUnsafeEntry(entry, name)
    if (reason !== undefined) return `${reason}: ${JSON.stringify(name.slice(0, 100))}`
    names.add(name)
    nameBytes += name.length
    packedBytes += entry.compressedSize
    unpackedBytes += entry.uncompressedSize
    if (nameBytes > MAX_NAME_BYTES) return `it has names of more than ${MAX_NAME_BYTES} bytes`
    // Entries that share their bytes unpack to far more than a file of this size can contain.
    if (packedBytes > zip.fileSize) return 'its entries overlap'
  }
  if (unpackedBytes > MAX_UNPACKED_BYTES) return `it unpacks to more than ${MAX_UNPACKED_BYTES} bytes`
  if (unpackedBytes > Math.max(HARMLESS_BYTES, MAX_RATIO * zip.fileSize)) {
    return `it unpacks to more than ${MAX_RATIO} times its size`
  }
  return undefined
}

function findUnsafeEntry(entry: ZipEntry, name: string): string | undefined {
  if (/^\/|^[A-Za-z]:/.test(name)) return 'an entry has an absolute path'
  // biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is looked for
  if (/[\\\x00-\x1f\x7f]/.test(name)) return 'the name of an entry has backslashes or control characters'
  if (name === '' || name.split('/').includes('..')) return 'an entry has a path outside the directory'
  if (entry.isEncrypted()) return 'an entry is encrypted'
  if (isSpecialFile(entry)) return 'an entry is a link or a special file'
  return undefined
}

function isSpecialFile(entry: ZipEntry): boolean {
  return ![0, REGULAR, DIRECTORY].includes((getZipEntryUnixMode(entry) ?? 0) & FILE_TYPE)
}

/** Undefined unless Unix or macOS made the entry. Clients ignore the modes of other systems. */
export function getZipEntryUnixMode({ versionMadeBy, externalFileAttributes }: ZipEntry): number | undefined {
  return MADE_ON_UNIX.includes(versionMadeBy >> 8) ? externalFileAttributes >>> 16 : undefined
}
