import { parse } from 'range-parser'

/** Bytes `start` to `end` (exclusive) of a body of a known size. */
export interface ByteRange {
  readonly start: number
  readonly end: number
}

/** The flag in the parser's `code` for a header that does not follow the grammar. */
const MALFORMED = 1

/**
 * Parses a `Range` header (RFC 9110, section 14.2). Returns undefined if the whole body should be served: no header,
 * another unit, several ranges or invalid syntax. `unsatisfiable` calls for a 416.
 */
export function parseByteRange(header: string | undefined, size: number): ByteRange | 'unsatisfiable' | undefined {
  if (header === undefined || header.length > 100) return undefined
  const { type, code, ranges } = parse(size, header)
  if (type !== 'bytes' || (code & MALFORMED) !== 0 || ranges.length > 1) return undefined
  const [range] = ranges
  return range === undefined ? 'unsatisfiable' : { start: range.start, end: range.end + 1 }
}
