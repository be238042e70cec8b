import { posix } from 'node:path'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { joinPosixPath } from '../../src/base/posix-path.ts'

test('paths are joined as by Node.js', () => {
  const part = fc.string({ unit: fc.constantFrom('a', '/', '/', '.', '..', '../'), maxLength: 6 })
  fc.assert(
    fc.property(fc.array(part, { maxLength: 3 }), (parts) => {
      expect(joinPosixPath(...parts)).toBe(posix.join(...parts))
    }),
    { seed: 1, numRuns: 3_000 },
  )
})
