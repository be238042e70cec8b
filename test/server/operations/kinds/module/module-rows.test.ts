import { expect, test } from 'vitest'
import { createCallsFieldsForPage } from '../../../../../src/server/operations/kinds/module/module-rows.ts'

test('the calls in one page of a listing are bounded, and usual ones are never omitted', () => {
  const withSource = (length: number) => ({ calls: { modules: [], otherSources: ['x'.repeat(length)], providers: [] } })
  const toFields = createCallsFieldsForPage()
  const rows = Array.from({ length: 500 }, () => toFields(withSource(30_000)))
  expect(JSON.stringify(rows).length).toBeLessThan(2_100_000)
  expect(rows[0]).toEqual(withSource(30_000))
  expect(rows.at(-1)).toEqual({ calls: null, callsProblem: expect.stringContaining('request fewer modules') })
  expect(toFields(withSource(3_000))).toEqual(withSource(3_000))
})
