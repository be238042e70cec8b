import { posix } from 'node:path'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { compileFileGlob } from '../../../src/terraform/hcl/file-glob.ts'
import { ScanBudget, ScanBudgetExceededError } from '../../../src/terraform/hcl/scan-budget.ts'

const join = (parts: fc.Arbitrary<string>, separator: string) =>
  fc.array(parts, { minLength: 1, maxLength: 3 }).map((all) => all.join(separator))

test('a pattern matches the same paths as in Node.js', () => {
  const name = join(fc.constantFrom('a', 'b', '.a', '*', '?', '[ab]', '[!a]', '[a-b]', '{a,b*}', '{b,{a,ab}}'), '')
  const pattern = join(fc.oneof(name, fc.constant('**')), '/')
  const path = join(fc.constantFrom('a', 'b', 'ab', 'c', '.a', 'a.a'), '/')
  fc.assert(
    fc.property(pattern, fc.array(path, { minLength: 10 }), (glob, paths) => {
      const matches = compileFileGlob(glob, { matchesHidden: false })
      expect(paths.filter(matches)).toEqual(paths.filter((each) => posix.matchesGlob(each, glob)))
    }),
    { seed: 1, numRuns: 300 },
  )
})

test('matching counts toward the budget of the root', () => {
  const matches = compileFileGlob(`${'*a'.repeat(400)}b`, { matchesHidden: true })
  const paths = Array.from({ length: 100 }, () => 'a'.repeat(4_000))
  expect(() => new ScanBudget().run(() => paths.some(matches))).toThrow(ScanBudgetExceededError)
})

test.each([
  ['*', '.a'],
  ['**/b', '.a/b'],
  ['?a', '.a'],
  ['{a,b', '{a,b'],
  ['a}[', 'a}['],
  ['\\*', '*'],
])('%s matches %s if wildcards cover hidden names', (pattern, path) => {
  expect(compileFileGlob(pattern, { matchesHidden: true })(path)).toBe(true)
})
