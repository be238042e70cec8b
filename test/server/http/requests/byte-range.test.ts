import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { type ByteRange, parseByteRange } from '../../../../src/server/http/requests/byte-range.ts'
import { measureCpuMs } from '../../../terraform/protocol/parser-assertions.ts'

const rangeLike = fc
  .tuple(
    fc.constantFrom('bytes=', 'Bytes=', 'bytes', 'lines=', 'bytes= ', ''),
    fc.array(fc.constantFrom('0', '1', '9', '-', ',', ' ', '\t', '5', '99999999999999999999', 'x'), { maxLength: 8 }),
  )
  .map(([unit, rest]) => unit + rest.join(''))

it('parseByteRange never throws, and returns only non-empty ranges within the body', () => {
  fc.assert(
    fc.property(fc.oneof(fc.string(), rangeLike), fc.nat({ max: 1_000 }), (header, size) => {
      const range = parseByteRange(header, size)
      if (range === undefined || range === 'unsatisfiable') return
      expect(Number.isSafeInteger(range.start) && Number.isSafeInteger(range.end)).toBe(true)
      expect(range.start).toBeGreaterThanOrEqual(0)
      expect(range.end).toBeGreaterThan(range.start)
      expect(range.end).toBeLessThanOrEqual(size)
    }),
    { numRuns: 2_000 },
  )
})

it('a byte range round-trips through all three forms of the Range header', () => {
  fc.assert(
    fc.property(fc.nat({ max: 999 }), fc.nat({ max: 999 }), fc.nat({ max: 1_000 }), (a, b, more) => {
      const range: ByteRange = { start: Math.min(a, b), end: Math.max(a, b) + 1 }
      const size = range.end + more
      expect(parseByteRange(`bytes=${range.start}-${range.end - 1}`, size)).toEqual(range)
      expect(parseByteRange(`bytes=${range.start}-`, range.end)).toEqual(range)
      expect(parseByteRange(`bytes=-${range.end - range.start}`, range.end)).toEqual(range)
    }),
  )
})

it('a 1 MB Range header is handled quickly', () => {
  for (const text of ['9'.repeat(1e6), '-'.repeat(1e6), ' '.repeat(1e6), '0-1,'.repeat(25e4)]) {
    expect(measureCpuMs(() => parseByteRange(`bytes=${text}`, 1_000))).toBeLessThan(2000)
  }
})

describe('the examples of RFC 9110, section 14.1.2, for a body of 10,000 bytes', () => {
  it.each([
    ['bytes=0-499', { start: 0, end: 500 }],
    ['bytes=500-999', { start: 500, end: 1_000 }],
    ['bytes=-500', { start: 9_500, end: 10_000 }],
    ['bytes=9500-', { start: 9_500, end: 10_000 }],
  ])('the Range header %s is parsed as specified', (header, expected) => {
    expect(parseByteRange(header, 10_000)).toEqual(expected)
  })

  it.each(['bytes=0-0,-1', 'bytes= 0-999, 4500-5499, -1000', 'bytes=500-600,601-999'])(
    'a header with several ranges selects the whole body: %s',
    (header) => {
      expect(parseByteRange(header, 10_000)).toBeUndefined()
    },
  )
})

describe('edge cases of the Range header', () => {
  it.each([
    ['a range that ends past the body is clamped', 'bytes=9-99', { start: 9, end: 10 }],
    ['a suffix range longer than the body selects the whole body', 'bytes=-99', { start: 0, end: 10 }],
    ['the range unit is case-insensitive', 'BYTES=1-2', { start: 1, end: 3 }],
    ['spaces around the range are allowed', 'bytes= 1-2 ', { start: 1, end: 3 }],
    ['a range that starts past the body is unsatisfiable', 'bytes=10-', 'unsatisfiable'],
    ['a suffix range of zero bytes is unsatisfiable', 'bytes=-0', 'unsatisfiable'],
    ['a range that ends before it begins is ignored', 'bytes=5-4', undefined],
    ['a range with a space inside a number is ignored', 'bytes=1 2-30', undefined],
    ['a range without any position is ignored', 'bytes=-', undefined],
    ['a range in another unit than bytes is ignored', 'items=0-1', undefined],
    ['a range with a signed number is ignored', 'bytes=+1-2', undefined],
    ['an overlong Range header is ignored', `bytes=${'0'.repeat(200)}1-`, undefined],
    ['a missing Range header selects the whole body', undefined, undefined],
  ])('%s', (_, header, expected) => {
    expect(parseByteRange(header, 10)).toEqual(expected)
  })

  it('every range of an empty body is unsatisfiable', () => {
    expect(parseByteRange('bytes=0-', 0)).toBe('unsatisfiable')
    expect(parseByteRange('bytes=-1', 0)).toBe('unsatisfiable')
  })
})
