import type { ByteReader } from '../../base/files/byte-reader.ts'
import { TAR_BLOCK_BYTES } from '../../base/files/tar.ts'
import { quoteRawName } from './entry-names.ts'
import { invalidModuleError } from './invalid-module.ts'
import { type ModuleTarHeader, parseTarDecimal, readTarBytes, TAR_TYPES } from './tar-header.ts'

/** A file whose holes, which read as zeros, are not stored. */
export interface SparseFile {
  /** One character for each byte. The header itself has a placeholder. */
  readonly name: string
  /** Bytes, including the holes. */
  readonly size: number
}

/** A range of the file that is not a hole. */
interface StoredRange {
  readonly start: number
  readonly end: number
}

/** Room for more than 40,000 holes. */
const MAX_MAP_BYTES = 1024 * 1024
const CHUNK_BYTES = 256 * 1024

/**
 * Recognizes the PAX 1.0 format, in which the tar of macOS stores every file with holes. Undefined for other entries.
 * @throws MirrorError `MODULE_INVALID` for any other sparse format; Error if the size is invalid
 */
export function findSparseFile({ name: headerName, type, records }: ModuleTarHeader): SparseFile | undefined {
  const isOldFormat = type === TAR_TYPES.oldSparseFile
  const hasSparseRecords = [...records.keys()].some((key) => key.startsWith('GNU.sparse.'))
  if (!isOldFormat && !hasSparseRecords) return undefined
  const name = records.get('GNU.sparse.name') || headerName
  const version = `${records.get('GNU.sparse.major')}.${records.get('GNU.sparse.minor')}`
  if (isOldFormat || version !== '1.0') {
    const remedy = 'ask its publisher to pack it again without --sparse'
    throw invalidModuleError(`${quoteRawName(name)} is a sparse file in another format than PAX 1.0; ${remedy}`)
  }
  return { name, size: parseTarDecimal(records.get('GNU.sparse.size') || records.get('GNU.sparse.realsize')) }
}

/**
 * Consumes the `storedBytes` of a sparse file, and yields its `size` bytes.
 * @throws Error if its map is damaged, or does not match those sizes; any error of `reader`
 */
export async function* restoreSparseFile(
  reader: ByteReader,
  { size, storedBytes }: { size: number; storedBytes: number },
): AsyncGenerator<Uint8Array> {
  const { numbers, mapBytes } = await readMap(reader, Math.min(storedBytes, MAX_MAP_BYTES))
  const ranges = toStoredRanges(numbers, { size, dataBytes: storedBytes - mapBytes }).values()
  let range = ranges.next().value
  // Whole chunks, because a write for each of many tiny ranges would be slow.
  for (let start = 0; start < size; start += CHUNK_BYTES) {
    const end = Math.min(start + CHUNK_BYTES, size)
    const chunk = Buffer.alloc(end - start)
    while (range !== undefined && range.start < end) {
      const from = Math.max(range.start, start)
      chunk.set(await readTarBytes(reader, Math.min(range.end, end) - from), from - start)
      if (range.end > end) break
      range = ranges.next().value
    }
    yield chunk
  }
}

/** The map fills whole blocks, and has one number on each line: a count, then each range's offset and length. */
async function readMap(reader: ByteReader, maxBytes: number): Promise<{ numbers: number[]; mapBytes: number }> {
  const lines: string[] = []
  let unfinishedLine = ''
  for (let mapBytes = TAR_BLOCK_BYTES; mapBytes <= maxBytes; mapBytes += TAR_BLOCK_BYTES) {
    const block = await readTarBytes(reader, TAR_BLOCK_BYTES)
    lines.push(...(unfinishedLine + block.toString('latin1')).split('\n'))
    unfinishedLine = lines.pop() ?? ''
    const lineCount = 1 + 2 * parseTarDecimal(lines[0])
    if (lines.length >= lineCount) return { numbers: lines.slice(1, lineCount).map(parseTarDecimal), mapBytes }
    if (unfinishedLine.length > TAR_BLOCK_BYTES) break
  }
  throw new Error('the map of a sparse file does not end')
}

function toStoredRanges(numbers: number[], { size, dataBytes }: { size: number; dataBytes: number }): StoredRange[] {
  const ranges: StoredRange[] = []
  let total = 0
  for (let index = 0; index < numbers.length; index += 2) {
    const [start = 0, length = 0] = numbers.slice(index, index + 2)
    if (start < (ranges.at(-1)?.end ?? 0)) throw new Error('the ranges of a sparse file overlap')
    if (start + length > size) throw new Error('a sparse file has data after its end')
    ranges.push({ start, end: start + length })
    total += length
  }
  if (total !== dataBytes) throw new Error('the map of a sparse file does not match its data')
  return ranges
}
