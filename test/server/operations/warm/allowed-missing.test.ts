import fc from 'fast-check'
import { expect, test } from 'vitest'
import {
  AllowedMissingItems,
  suggestAllowMissingPattern,
} from '../../../../src/server/operations/warm/allowed-missing.ts'

const text = (...units: string[]) => fc.string({ unit: fc.constantFrom(...units), maxLength: 7 })

test('a pattern matches the whole name, and * matches any text', () => {
  fc.assert(
    fc.property(text('a', 'b', '/', '*', '*'), text('a', 'b', '/', ' '), (pattern, item) => {
      const expected = new RegExp(`^${pattern.replaceAll('*', '.*')}$`).test(item)
      expect(new AllowedMissingItems([pattern]).includes(item)).toBe(expected)
    }),
    { numRuns: 2_000 },
  )
})

test('a suggested pattern matches its item', () => {
  const item = text('a', '/', ':', '1', '*', '…', ' (main.tf:1)')
  fc.assert(
    fc.property(item, fc.constantFrom('ORIGIN_NOT_ALLOWED', 'NOT_CACHED'), (name, code) => {
      const pattern = suggestAllowMissingPattern(name, { outcome: 'refused', code })
      expect(new AllowedMissingItems([pattern]).includes(name)).toBe(true)
    }),
  )
})

test('a pattern that would make a regular expression backtrack forever is answered', () => {
  expect(new AllowedMissingItems([`${'*a'.repeat(500)}b`]).includes('a'.repeat(100_000))).toBe(false)
})
