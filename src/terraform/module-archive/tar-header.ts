import type { ByteReader } from '../../base/files/byte-reader.ts'
import { padToTarBlocks, TAR_BLOCK_BYTES } from '../../base/files/tar.ts'

/*
 * Reads the headers of a publisher's tar by the rules of Go's archive/tar, which clients use. tar-stream would give
 * other files: it reads past the end marker, and loses the bytes of names that are not UTF-8.
 */

/** The header of one entry, with its extended headers applied. All text has one character for each byte. */
export interface ModuleTarHeader {
  readonly name: string
  readonly linkTarget: string
  /** One of `TAR_TYPES`, or any other character. */
  readonly type: string
  readonly mode: number
  /** The bytes that follow the header, without their padding. */
  readonly storedBytes: number
  /** The records of its PAX header. */
  readonly records: ReadonlyMap<string, string>
}

export const TAR_TYPES = {
  v7File: '\0',
  file: '0',
  hardLink: '1',
  symbolicLink: '2',
  characterDevice: '3',
  blockDevice: '4',
  directory: '5',
  pipe: '6',
  contiguousFile: '7',
  paxHeader: 'x',
  globalPaxHeader: 'g',
  longName: 'L',
  longLinkTarget: 'K',
  oldSparseFile: 'S',
  volumeLabel: 'V',
} as const

/** Clients ignore the size that such an entry states. */
const TYPES_WITHOUT_CONTENT = new Set<string>([
  TAR_TYPES.hardLink,
  TAR_TYPES.symbolicLink,
  TAR_TYPES.characterDevice,
  TAR_TYPES.blockDevice,
  TAR_TYPES.directory,
  TAR_TYPES.pipe,
])
const EXTENDED_HEADER_TYPES = new Set<string>([
  TAR_TYPES.paxHeader,
  TAR_TYPES.globalPaxHeader,
  TAR_TYPES.longName,
  TAR_TYPES.longLinkTarget,
])
/** The start and end of each field in a header. */
const FIELDS = {
  name: [0, 100],
  mode: [100, 108],
  size: [124, 136],
  checksum: [148, 156],
  type: [156, 157],
  linkTarget: [157, 257],
  magic: [257, 263],
  prefix: [345, 500],
} as const
const MAX_EXTENDED_HEADER_BYTES = 4 * 1024 * 1024
const SPACE = 0x20
const BINARY_NUMBER = 0x80
const ZERO_BLOCK = Buffer.alloc(TAR_BLOCK_BYTES)

/** Goes by the checksum, because the V7 format has no signature. Some old programs add up signed bytes. */
export function isTarHeaderBlock(block: Buffer): boolean {
  const [start, end] = FIELDS.checksum
  const summed = Buffer.from(block).fill(SPACE, start, end)
  const sums = [summed, new Int8Array(summed)].map((bytes) => [...bytes].reduce((sum, byte) => sum + byte))
  return sums.includes(parseOctal(block.subarray(start, end)))
}

/**
 * Consumes the next entry's header. Returns undefined before a block of zeros, and at the end of the stream.
 * @throws Error if the header is damaged or incomplete; any error of `reader`
 */
export async function readModuleTarHeader(reader: ByteReader): Promise<ModuleTarHeader | undefined> {
  const extended = new Map<string, string>()
  for (;;) {
    const next = await reader.peek(TAR_BLOCK_BYTES)
    if (next.length === 0 || next.equals(ZERO_BLOCK)) return undefined
    const block = await readTarBytes(reader, TAR_BLOCK_BYTES)
    if (!isTarHeaderBlock(block)) throw new Error('a header has a wrong checksum')
    const type = block.toString('latin1', ...FIELDS.type)
    if (!EXTENDED_HEADER_TYPES.has(type)) return describeEntry(block, extended)
    const size = readNumber(block, 'size')
    if (size > MAX_EXTENDED_HEADER_BYTES) throw new Error('an extended header is too large')
    extended.set(type, (await readTarBytes(reader, padToTarBlocks(size))).toString('latin1', 0, size))
  }
}

/** @throws Error if the tar ends before `length`; any error of `reader` */
export async function readTarBytes(reader: ByteReader, length: number): Promise<Buffer> {
  return Buffer.concat(await Array.fromAsync(streamTarBytes(reader, length)))
}

/** @throws the same errors as `readTarBytes` */
export async function* streamTarBytes(reader: ByteReader, length: number): AsyncGenerator<Buffer> {
  if (!(yield* reader.read(length))) throw new Error('the tar ends inside an entry')
}

/** @throws Error if `text` is not a decimal number */
export function parseTarDecimal(text = ''): number {
  if (!/^\d+$/.test(text)) throw new Error('a header has an invalid number')
  return Number(text)
}

/** `extended` has the contents of the extended headers before `block`, by type. Clients ignore the global one. */
function describeEntry(block: Buffer, extended: ReadonlyMap<string, string>): ModuleTarHeader {
  const records = parsePaxRecords(extended.get(TAR_TYPES.paxHeader) ?? '')
  const name = cutAtNull(extended.get(TAR_TYPES.longName)) || records.get('path') || readShortName(block)
  const linkTarget =
    cutAtNull(extended.get(TAR_TYPES.longLinkTarget)) || records.get('linkpath') || readText(block, 'linkTarget')
  const statedType = block.toString('latin1', ...FIELDS.type)
  const isV7Directory = statedType === TAR_TYPES.v7File && name.endsWith('/')
  const type = isV7Directory ? TAR_TYPES.directory : statedType
  const storedBytes = TYPES_WITHOUT_CONTENT.has(type) ? 0 : readSize(block, records)
  return { name, linkTarget, type, mode: readNumber(block, 'mode'), storedBytes, records }
}

function readShortName(block: Buffer): string {
  // The other formats use the bytes of the prefix for something else.
  const prefix = readText(block, 'magic') === 'ustar' ? readText(block, 'prefix') : ''
  return prefix === '' ? readText(block, 'name') : `${prefix}/${readText(block, 'name')}`
}

function readSize(block: Buffer, records: ModuleTarHeader['records']): number {
  const size = records.get('size')
  return size ? parseTarDecimal(size) : readNumber(block, 'size')
}

/** Each record is `LENGTH KEY=VALUE` and a newline. Its length includes all of that. */
function parsePaxRecords(text: string): Map<string, string> {
  const records = new Map<string, string>()
  for (let start = 0; start < text.length; ) {
    const end = start + parseTarDecimal(text.slice(start, text.indexOf(' ', start)))
    const [, key, value = ''] = /^\d+ ([^=]+)=(.*)\n$/s.exec(text.slice(start, end)) ?? []
    if (key === undefined || end > text.length) throw new Error('a PAX header has an invalid record')
    records.set(key, value)
    start = end
  }
  return records
}

function readText(block: Buffer, field: keyof typeof FIELDS): string {
  const [start, end] = FIELDS[field]
  return cutAtNull(block.toString('latin1', start, end))
}

function readNumber(block: Buffer, field: 'size' | 'mode'): number {
  const [start, end] = FIELDS[field]
  const bytes = block.subarray(start, end)
  const number = bytes[0] === BINARY_NUMBER ? Number(`0x${bytes.toString('hex', 1)}`) : parseOctal(bytes)
  if (!Number.isSafeInteger(number)) throw new Error(`a header has an invalid ${field}`)
  return number
}

/** NaN if the field has anything but digits and their padding. An empty field is 0. */
function parseOctal(field: Buffer): number {
  const digits = cutAtNull(field.toString('latin1').replace(/^[ \0]+/, '')).trimEnd()
  return Number(`0o0${digits}`)
}

function cutAtNull(text = ''): string {
  return text.split('\0', 1)[0] ?? ''
}
