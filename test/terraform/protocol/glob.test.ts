import fc from 'fast-check'
import { expect, test } from 'vitest'
import { matchesGlob } from '../../../src/terraform/protocol/glob.ts'

test('* stands for any text without a slash, and ** for any text', () => {
  const text = (...units: string[]) => fc.string({ unit: fc.constantFrom(...units), maxLength: 6 })
  fc.assert(
    fc.property(text('a', 'b', '/', '*', '*'), text('a', 'b', '/', '\n'), (pattern, name) => {
      const source = pattern.replaceAll(/\*\*?/g, (stars) => (stars === '*' ? '[^/]*' : '.*'))
      expect(matchesGlob(pattern, name)).toBe(new RegExp(`^${source}$`, 's').test(name))
    }),
    { seed: 1, numRuns: 3_000 },
  )
})
