import { parse } from 'range-parser'

/** Bytes `start` to `end` (exclusive) of a body of a known size. */
export interface ByteRange {
  readonly start: number
  readonly end: number
}

/** Of the flags in the parser's `code`: the header does not follow the grammar. */
const MALFORMED = 1

/**
 * Reads a `Range` header against a size (RFC 9110, section 14.2). Undefined: serve the whole body (no header, another
 * unit, several ranges, nonsense). `unsatisfiable`: respond with 416.
 */
export function parseByteRange(header: string | undefined, size: number): ByteRange | 'unsatisfiable' | undefined {
  if (header === undefined || header.length > 100) return undefined
  const { type, code, ranges } = parse(size, header)
  if (type !== 'bytes' || (code & MALFORMED) !== 0 || ranges.length > 1) return undefined
  const [range] = ranges
  return range === undefined ? 'unsatisfiable' : { start: range.start, end: range.end + 1 }
}
