import { expect, test } from 'vitest'
import { isPolicySuperset } from '../../src/config/policy-comparison.ts'
import { policyRulesSchema } from '../../src/config/policy-schema.ts'

test('a comparison of git policies ignores letter case, as the policies do', () => {
  const parse = (include: string, exclude: string) =>
    policyRulesSchema().parse({ git: { include: [include], exclude: [exclude] } })
  const upper = parse('GitHub.com/Acme/*', 'GitHub.com/Acme/Secret')
  const lower = parse('github.com/acme/*', 'github.com/acme/secret')
  expect([isPolicySuperset(upper, lower), isPolicySuperset(lower, upper)]).toEqual([true, true])
  expect(upper.git?.include).toEqual(['github.com/Acme/*'])
})
