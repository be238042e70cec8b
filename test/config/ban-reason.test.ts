import { expect, test } from 'vitest'
import { listEffectiveSettings } from '../../src/config/effective-settings.ts'
import { isPolicySuperset } from '../../src/config/policy-comparison.ts'
import { policyRulesSchema } from '../../src/config/policy-schema.ts'
import { loadConfigText } from '../deploy/kubernetes.ts'

const load = (policy: object, more: object = {}) => loadConfigText(JSON.stringify({ policy, ...more }))
const AWS = '*/hashicorp/aws'

test('the effective settings show each form of a rule as it was written', async () => {
  const policy = {
    versions: {
      [AWS]: ['>= 5.0.0', { constraint: '!= 5.90.0', reason: 'Broken' }],
      '*/acme/a': { constraint: '< 2.0.0', reason: 'Untested' },
      '*/acme/b': '< 2.0.0',
    },
    providers: { exclude: ['*/acme/old', { pattern: '*/acme/older', reason: 'Archived' }] },
  }
  expect(listEffectiveSettings(await load(policy))).toMatchObject({ policy })
})

test('a reason becomes one line without control characters', async () => {
  const { policy } = await load({ versions: { [AWS]: { constraint: '> 1', reason: ' a\r\nb\u001b[2J\u202e ü\n' } } })
  expect(policy?.versions[0]?.reason).toBe('a b [2J ü')
})

test.each([
  [{ versions: { [AWS]: { constraint: '> 1', reason: 'x'.repeat(201) } } }, /reason.*1 to 200 characters/],
  [{ versions: { [AWS]: [{ constraint: '> 1', reason: ' ' }] } }, /reason.*1 to 200 characters/],
  [{ versions: { [AWS]: { constraint: '> 1', reson: 'x' } } }, /did you mean "reason"/],
  [{ versions: { [AWS]: [{ constraint: '> 1', reson: 'x' }] } }, /did you mean "reason"/],
  [{ versions: { [AWS]: { reason: 'x' } } }, /constraint.*expected a version constraint/],
  [{ versions: { [AWS]: ['> 1', 'newest'] } }, /newest/],
  [{ versions: { [AWS]: 'newest' } }, /newest/],
  [{ versions: { [AWS]: 5 } }, /in quotes/],
  [{ versions: { [AWS]: [] } }, /at least one constraint/],
  [{ providers: { exclude: [{ pattern: 'a/b/c/d/e', reason: 'x' }] } }, /pattern.*expected providers/],
  [{ providers: { exclude: [{ [AWS]: 'Archived' }] } }, /valid keys here are pattern, reason/],
  [{ providers: { include: [{ pattern: AWS, reason: 'x' }] } }, /expected providers/],
  [{ providers: { exclude: [{ pattern: 'hashicorp/aws', reason: 'x' }] } }, /does not apply to OpenTofu/],
  [{ versions: { 'hashicorp/aws': { constraint: '> 1', reason: 'x' } } }, /aws": \{"constraint":"> 1","reason":"x"\}/],
])('the mistake in %j is named', async (policy, message) => {
  await expect(load(policy)).rejects.toThrow(message)
})

test('reasons do not change what a policy allows', () => {
  const parse = (more: object) =>
    policyRulesSchema().parse({
      providers: { exclude: [{ pattern: '*/acme/old', ...more }] },
      versions: { [AWS]: { constraint: '> 1', ...more } },
    })
  const [plain, explained] = [parse({}), parse({ reason: 'Old' })]
  expect([isPolicySuperset(plain, explained), isPolicySuperset(explained, plain)]).toEqual([true, true])
  expect(isPolicySuperset(explained, policyRulesSchema().parse({ providers: {} }))).toBe(false)
})
