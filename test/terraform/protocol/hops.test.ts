import fc from 'fast-check'
import { expect, test } from 'vitest'
import { formatHopsHeader, parseHopsHeader } from '../../../src/terraform/protocol/hops.ts'
import { measureCpuMs } from './parser-assertions.ts'

test('the Terramirror-Hops header lists mirror instances in order, nearest last', () => {
  expect(parseHopsHeader(formatHopsHeader(['a', 'b-1'], 'c'))).toEqual(['a', 'b-1', 'c'])
})

test('parsing the hops header is the inverse of formatting it, up to 16 hops', () => {
  const name = fc.stringMatching(/^[A-Za-z0-9-]{1,64}$/)
  fc.assert(
    fc.property(fc.array(name, { maxLength: 20 }), name, (hops, last) => {
      expect(parseHopsHeader(formatHopsHeader(hops, last))).toEqual([...hops, last].slice(0, 16))
    }),
  )
})

test('a missing or empty hops header gives an empty list', () => {
  expect(parseHopsHeader(undefined)).toEqual([])
  expect(parseHopsHeader('')).toEqual([])
})

test('any hops header is parsed into at most 16 valid instance names', () => {
  fc.assert(
    fc.property(
      fc.oneof(
        fc.string(),
        fc.array(fc.stringMatching(/^[A-Za-z0-9-]{1,70}$/)).map((a) => a.join(',')),
      ),
      (header) => {
        const hops = parseHopsHeader(header)
        expect(hops.length).toBeLessThanOrEqual(16)
        for (const hop of hops) expect(hop).toMatch(/^[A-Za-z0-9-]{1,64}$/)
      },
    ),
  )
})

test('a hops header of a megabyte is parsed within 2 s of CPU time', () => {
  for (const header of ['a'.repeat(1e6), ','.repeat(1e6), ' '.repeat(1e6), 'a, '.repeat(3e5)]) {
    expect(measureCpuMs(() => parseHopsHeader(header))).toBeLessThan(2000)
  }
})
