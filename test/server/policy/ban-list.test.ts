import fc from 'fast-check'
import { expect, test } from 'vitest'
import { policyRulesSchema } from '../../../src/config/policy-schema.ts'
import { BanList, extractBanRules, toBanPolicy } from '../../../src/server/policy/ban-list.ts'
import {
  findAddressPolicyViolations,
  findRepositoryPolicyViolations,
  findVersionPolicyViolations,
  type Policy,
  selectPolicyRules,
} from '../../../src/server/policy/policy.ts'
import { parseFullItemAddress } from '../../../src/terraform/protocol/item-address.ts'
import { MIRRORED_PROGRAMS } from '../../../src/terraform/protocol/programs.ts'
import { formatProviderAddress } from '../../../src/terraform/protocol/provider-address.ts'
import { parseRepositoryAddress } from '../../../src/terraform/protocol/repository-address.ts'
import { parseVersionOrThrow } from '../../../src/terraform/protocol/versions/version.ts'

const STAMP = { mirror: '3f2b8c1e-7a54-4d09-9c6b-52e1a0d4f7b3', exportedAt: '2027-01-05T10:00:00.000Z' }
const HOSTS = ['registry.terraform.io', 'tf.example:8443', 'bücher.example']
const PROGRAMS = Object.values(MIRRORED_PROGRAMS)
const ADDRESSES = [
  ...HOSTS.flatMap((host) => [`${host}/acme/net`, `${host}/acme/net/aws`, `${host}/other/dns`]),
  ...PROGRAMS.map(({ address }) => formatProviderAddress(address)),
]
const VERSIONS = ['0.9.0', '1.0.0', '1.0.0-rc.1', '1.2.0', '1.2.3', '1.2.3+build', '2.0.0'].map((text) =>
  parseVersionOrThrow(text),
)
const REPOSITORIES = ['acme/net', 'net', 'My Project/_git/net'].map((path) =>
  parseRepositoryAddress('git.example', path),
)

const host = fc.constantFrom('', '*/', ...HOSTS.map((each) => `${each}/`))
const provider = fc.tuple(host, fc.constantFrom('acme/net', 'Acme/*', '*/*')).map((parts) => parts.join(''))
const module = fc.tuple(host, fc.constantFrom('acme/net/aws', 'ACME/*/*')).map((parts) => parts.join(''))
const program = fc.constantFrom(...PROGRAMS.map(({ name }) => name))
const repository = fc.constantFrom('git.example/acme/*', '*/**', 'git.example/net.git', 'git.example/My Project/**')
const term = fc.tuple(fc.constantFrom('', '!=', '>= ', '<', '~>'), fc.constantFrom('1', '1.2', ...VERSIONS))
const constraint = fc
  .array(term, { minLength: 1, maxLength: 3 })
  .map((terms) => terms.map((each) => each.join('')).join(','))
const excluding = (pattern: fc.Arbitrary<string>) => fc.record({ exclude: fc.array(pattern, { maxLength: 2 }) })

function carry(settings: object): { original: Policy; carried: Policy } {
  const original = { name: 'policy', ...policyRulesSchema().parse(settings) }
  const text = JSON.stringify({ ...STAMP, ...extractBanRules(original) })
  return { original, carried: toBanPolicy(BanList.parse(JSON.parse(text))) }
}

function listHidden(policy: Policy): string[] {
  const hidden = REPOSITORIES.filter((each) => findRepositoryPolicyViolations(policy, each).length > 0).map(
    ({ path }) => path,
  )
  for (const item of ADDRESSES.map(parseFullItemAddress)) {
    const address = Object.values(item.address).join('/')
    if (findAddressPolicyViolations(policy, item).length > 0) hidden.push(address)
    const rules = selectPolicyRules(policy, address)
    for (const version of VERSIONS)
      if (findVersionPolicyViolations(rules, { version }, 0).length > 0) hidden.push(`${address} ${version}`)
  }
  return hidden
}

test('bans hide the same items after a transfer, however the configuration spells them', () => {
  const settings = fc.record({
    providers: excluding(provider),
    modules: excluding(module),
    programs: excluding(program),
    git: excluding(repository),
    versions: fc.dictionary(fc.oneof(provider, module, program), constraint, { maxKeys: 4 }),
  })
  fc.assert(
    fc.property(settings, (each) => {
      const { original, carried } = carry(each)
      expect(listHidden(carried)).toEqual(listHidden(original))
    }),
  )
})

test('the longest constraint that the configuration accepts can be carried', () => {
  const terms = Array.from({ length: 500 }, (_, index) => `>${index}`.slice(0, 4))
  const longest = terms
    .join(',')
    .slice(0, 2_048)
    .replace(/,[^,]*$/, '')
  expect(carry({ versions: { 'acme/net': longest } }).carried.versions).toHaveLength(1)
})

test.each([
  { mirror: 'one' },
  { exportedAt: 'yesterday' },
  { versions: [{ pattern: '*/acme/net', constraint: 'newest' }] },
  { versions: [{ pattern: '*/acme/\u001b[2J', constraint: '1.0.0' }] },
  { exclude: { providers: [], modules: [], programs: [], git: ['git.example/\u001b[2J'] } },
])('a list with %j is rejected', (change) => {
  const valid = { ...STAMP, ...extractBanRules(undefined) }
  expect(BanList.safeParse(valid).success).toBe(true)
  expect(BanList.safeParse({ ...valid, ...change }).success).toBe(false)
})

test('reasons are beside the rules, where 2.0.0 ignores them and passes them on', () => {
  const write = (more: object) =>
    extractBanRules(
      policyRulesSchema().parse({
        versions: { 'acme/net': { constraint: '!= 1.0.0', ...more } },
        programs: { exclude: [{ pattern: 'tofu', ...more }] },
      }),
    )
  const { reasons, ...rules } = write({ reason: 'Broken' })
  expect(rules).toStrictEqual(write({}))
  expect(toBanPolicy({ ...STAMP, ...rules, reasons })).toMatchObject({
    versions: [{ reason: 'Broken' }],
    programs: { exclude: [{ reason: 'Broken' }] },
  })
})

test('an imported reason is made safe to print, and an unreadable one leaves its ban in effect', () => {
  const pattern = 'git.example/acme/*'
  const rules = extractBanRules(policyRulesSchema().parse({ git: { exclude: [pattern] } }))
  const read = (reasons: unknown) => toBanPolicy(BanList.parse({ ...STAMP, ...rules, reasons })).git?.exclude
  expect(read([{ rule: 'git', pattern, reason: `a\n\u001bb${'c'.repeat(500)}` }])).toEqual([
    { pattern, reason: `a b${'c'.repeat(196)}` },
  ])
  for (const reasons of ['text', [null], [{ rule: 'git', pattern, reason: 5 }]])
    expect(read(reasons)).toEqual([pattern])
})
