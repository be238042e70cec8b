import fc from 'fast-check'
import { expect, test } from 'vitest'
import { parseByteSize, parseDuration } from '../../src/config/units.ts'
import { measureCpuMs } from '../terraform/protocol/parser-assertions.ts'

test('GB are powers of 1000 and GiB are powers of 1024', () => {
  expect(parseByteSize('20GB')).toBe(20_000_000_000)
  expect(parseByteSize('2GiB')).toBe(2_147_483_648)
  expect(parseByteSize('1.5 kB')).toBe(1500)
  expect(parseByteSize('0B')).toBe(0)
})

test('durations accept units from milliseconds to days', () => {
  expect(['250ms', '1.5s', '5m', '24h', '7d'].map(parseDuration)).toEqual([250, 1500, 300_000, 86_400_000, 604_800_000])
})

test('unambiguous alternative spellings of sizes and durations are accepted', () => {
  expect(['20gb', '20GB', '20Gi', '20gib', '1KB', '20 mb'].map(parseByteSize)).toEqual([
    ...[20_000_000_000, 20_000_000_000, 21_474_836_480, 21_474_836_480, 1000, 20_000_000],
  ])
  expect(['5 min', '5 minutes', '1h30m', '1 h 30 min', '30 sec', '2 Days', '1d12h'].map(parseDuration)).toEqual([
    ...[300_000, 300_000, 5_400_000, 5_400_000, 30_000, 172_800_000, 129_600_000],
  ])
})

test('a size or duration with no unit, an ambiguous unit or a sign is rejected', () => {
  for (const text of ['5', '', '1e3', '5k', '20G', '-1GB', ' 1GB', '1GB ', '1,5GB', 'GB', '9999999TB', '5iB']) {
    expect(parseByteSize(text), text).toBeUndefined()
  }
  for (const text of ['5', '', '1M', '5 min ', '-1s', '30m1h', '5m5m', '1h30', 's', '1 fortnight', '99999999999999d']) {
    expect(parseDuration(text), text).toBeUndefined()
  }
})

test('parsing any text as a size or duration gives a safe integer or undefined', () => {
  fc.assert(
    fc.property(
      fc.oneof(fc.string(), fc.stringMatching(/^\d{1,20}(\.\d{1,5})? ?[kMGTi]{0,2}B?[smhd]{0,2}$/)),
      (text) => {
        for (const value of [parseByteSize(text), parseDuration(text)]) {
          expect(value === undefined || (Number.isSafeInteger(value) && value >= 0)).toBe(true)
        }
      },
    ),
  )
})

test('parsing is the inverse of printing a whole number with any unit', () => {
  const sizes = { B: 1, kB: 1e3, MB: 1e6, GB: 1e9, TB: 1e12, kiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40 }
  const times = { ms: 1, s: 1e3, m: 60_000, h: 3_600_000, d: 86_400_000 }
  fc.assert(
    fc.property(fc.nat(8_000), fc.constantFrom('', ' '), (number, blank) => {
      for (const [unit, bytes] of Object.entries(sizes)) {
        expect(parseByteSize(`${number}${blank}${unit}`)).toBe(number * bytes)
      }
      for (const [unit, ms] of Object.entries(times))
        expect(parseDuration(`${number}${blank}${unit}`)).toBe(number * ms)
    }),
  )
})

test('the size and duration parsers handle a megabyte of input in under two seconds', () => {
  for (const text of ['1'.repeat(1e6), `1.${'1'.repeat(1e6)}x`, `1${' '.repeat(1e6)}`, '1.'.repeat(5e5)]) {
    expect(measureCpuMs(() => [parseByteSize(text), parseDuration(text)])).toBeLessThan(2000)
  }
})
