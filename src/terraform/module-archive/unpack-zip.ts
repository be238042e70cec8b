import { open } from 'node:fs/promises'
import { crc32 } from 'node:zlib'
import { type ZipEntry, ZipReader } from '../../base/files/zip.ts'
import { quoteRawName } from './entry-names.ts'
import type { FileOrLinkEntry } from './entry-tree.ts'
import { invalidModuleError } from './invalid-module.ts'
import type { ModuleUnpackLimits, UnpackSpoolFile, UnpackSpoolFileOffset } from './spool.ts'

const UNIX = 3
const FILE_TYPE = 0o170000
const LINK = 0o120000
const DIRECTORY = 0o040000
const MAX_TARGET_BYTES = 4_096
const END_SIGNATURE = 'PK\x05\x06'
/** The end record without its comment. Its last two bytes are the length of the comment. */
const END_BYTES = 22
/** How far from the end of the file clients look for the end record. */
const END_SEARCH_BYTES = 65 * 1024

/**
 * Unpacks a zip into the spool. Reads its central directory, as clients do. Paths and link targets have one character
 * for each byte.
 * @throws MirrorError `MODULE_INVALID`; the errors of `ZipReader`
 */
export async function unpackModuleZip(
  path: string,
  { spool, limits }: { spool: UnpackSpoolFile; limits: ModuleUnpackLimits },
): Promise<FileOrLinkEntry<UnpackSpoolFileOffset>[]> {
  const entries: FileOrLinkEntry<UnpackSpoolFileOffset>[] = []
  await trimPadding(path)
  await using zip = await ZipReader.open(path)
  if (zip.entryCount > limits.files) throw invalidModuleError(`it has more than ${limits.files} files`)
  for await (const entry of zip.entries()) {
    const found = await readEntry(zip, entry, spool)
    if (found !== undefined) entries.push(found)
  }
  return entries
}

/**
 * Removes data after the end record, such as the padding that bsdtar writes to a pipe. Clients ignore that data, but
 * yauzl does not.
 */
async function trimPadding(path: string): Promise<void> {
  await using file = await open(path, 'r+')
  const { size } = await file.stat()
  const tail = Buffer.alloc(Math.min(size, END_SEARCH_BYTES))
  await file.read(tail, 0, tail.length, size - tail.length)
  const start = tail.length < END_BYTES ? -1 : tail.lastIndexOf(END_SIGNATURE, -END_BYTES, 'latin1')
  if (start < 0) return
  const padding = tail.length - start - END_BYTES - tail.readUInt16LE(start + END_BYTES - 2)
  if (padding > 0) await file.truncate(size - padding)
}

async function readEntry(
  zip: ZipReader,
  entry: ZipEntry,
  spool: UnpackSpoolFile,
): Promise<FileOrLinkEntry<UnpackSpoolFileOffset> | undefined> {
  const path = readEntryName(entry)
  const mode = entry.versionMadeBy >> 8 === UNIX ? entry.externalFileAttributes >>> 16 : 0
  if (path.endsWith('/') || (mode & FILE_TYPE) === DIRECTORY) return undefined
  if (entry.isEncrypted()) throw invalidModuleError(`${quoteRawName(path)} is encrypted`)
  if ((mode & FILE_TYPE) === LINK) {
    let target = ''
    if (entry.uncompressedSize > MAX_TARGET_BYTES) return { kind: 'link', path, target, from: 'folder' }
    for await (const bytes of readWithCrcCheck(zip, entry)) target += bytes.toString('latin1')
    return { kind: 'link', path, target, from: 'folder' }
  }
  const { offset, size } = await spool.add(readWithCrcCheck(zip, entry))
  return { kind: 'file', path, executable: (mode & 0o111) !== 0, size, content: { offset } }
}

/** Compares the checksum, as clients do. */
async function* readWithCrcCheck(zip: ZipReader, entry: ZipEntry): AsyncGenerator<Buffer> {
  let crc = 0
  for await (const bytes of zip.read(entry)) {
    crc = crc32(bytes, crc)
    yield bytes
  }
  if (crc !== entry.crc32) throw invalidModuleError('its archive (zip) is damaged: a checksum is wrong')
}

/** Some programs for Windows write backslashes between the names of a path. */
function readEntryName(entry: ZipEntry): string {
  return entry.fileNameRaw.toString('latin1').replaceAll('\\', '/')
}
