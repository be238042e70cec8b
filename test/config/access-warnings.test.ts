import { describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { loadConfig } from '../../src/config/load.ts'
import { matchClaims } from '../../src/server/access/claims.ts'
import { getApplicablePolicies } from '../../src/server/access/policies.ts'
import {
  findAddressPolicyViolations,
  findVersionPolicyViolations,
  selectPolicyRules,
} from '../../src/server/policy/policy.ts'
import { matchesGlob } from '../../src/terraform/protocol/glob.ts'
import { parseFullItemAddress } from '../../src/terraform/protocol/item-address.ts'
import type { Version } from '../../src/terraform/protocol/versions/version.ts'
import { repetitions } from '../repetitions.ts'

const KEY = '34365D9472D7468F'
const ALL = { providers: {}, modules: {}, git: {}, programs: {} }
const TEAM = { providers: { include: ['*/acme/*'] } }

const load = (settings: object) => loadConfig({ skipsFile: true, adjust: () => settings, set: [], cwd: '/', env: {} })
const loadStrictly = (settings: object) => load({ ...settings, strictAccess: true })
const identities = (...entries: object[]) =>
  entries.map((entry, index) => ({ name: `id${index}`, issuer: 'https://sso.example', audience: 'a', ...entry }))

/** The line that the only warning suggests. With `strictAccess`, that warning must be an error. */
async function suggestionFor(settings: object): Promise<string> {
  const { accessWarnings = [] } = await load(settings)
  expect(accessWarnings).toHaveLength(1)
  await expect(loadStrictly(settings)).rejects.toThrow(accessWarnings[0])
  return accessWarnings[0]?.split('`')[1] ?? ''
}

describe('a pattern without a host', () => {
  test.each([
    ['providers: { include: [acme/a, acme/b, FIX] }', 'acme/b', true],
    ['providers: { include: ["*/*", FIX] }', 'acme/a', true],
    ['providers: { exclude: [Acme/A, FIX] }', 'acme/a', false],
    ['modules: { include: ["*/*/*", FIX] }', 'acme/a/aws', true],
    ['modules: { exclude: [acme/*/*, FIX] }', 'acme/a/aws', false],
    ['versions: { acme/a: "!= 1.0.0", "*/acme/*": "> 0.1", FIX }', 'acme/a', false],
    ['versions: { acme/a/aws: "!= 1.0.0", FIX }', 'acme/a/aws', false],
    ['minimumAgeFor: { acme/a: 1d, FIX }', 'acme/a', false],
    ['minimumAge: 1d, minimumAgeFor: { acme/a 1.0.0: 0s, FIX }', 'acme/a', true],
    [`signers: { acme/*: [${KEY}], FIX }`, 'acme/a', false],
  ])('in %s, the suggested line extends the rule to OpenTofu, and to no other host', async (rules, item, isAllowed) => {
    const withLine = (line: string) => parse(`policy: { ${rules.replace('FIX', line.replace('KEY', KEY))} }`)
    const policies = getApplicablePolicies(await loadStrictly(withLine(await suggestionFor(withLine('')))), undefined)
    const facts = { version: '1.0.0' as Version, releasedAt: 0, signers: [undefined] }
    const allows = (address: string) =>
      policies.flatMap((each) => [
        ...findAddressPolicyViolations(each, parseFullItemAddress(address)),
        ...findVersionPolicyViolations(selectPolicyRules(each, address), facts, 1),
      ]).length === 0
    const hosts = ['registry.terraform.io', 'registry.opentofu.org', 'private.example']
    expect(hosts.map((host) => allows(`${host}/${item}`))).toEqual([isAllowed, isAllowed, !isAllowed])
  })

  test('a pattern without a host is also reported in a named policy, and as a single value', async () => {
    const policies = { a: { providers: { exclude: 'acme/a' } } }
    expect(await suggestionFor({ policies })).toBe('"registry.opentofu.org/acme/a"')
  })
})

test.each([
  ['a rule for one registry', { policy: { versions: { 'registry.terraform.io/acme/a': '> 1' } } }],
  [
    'another rule for each registry',
    { policy: { versions: { 'acme/a': '> 1', 'registry.opentofu.org/acme/a': '> 2' } } },
  ],
  [
    'teams with separate projects',
    {
      auth: {
        identities: identities(
          { claims: { project_path: 'a/*', ref: 'main' }, policy: 'TEAM' },
          { claims: { project_path: 'b/*' }, policy: 'ALL' },
        ),
      },
    },
  ],
  ['a rule for a program', { policy: { versions: { terraform: '< 1.6' } } }],
  ['no host at a mirror of one registry', { origins: 'registry.terraform.io', policy: { versions: { 'a/b': '> 1' } } }],
  ['a policy for anonymous callers only', { auth: { anonymous: 'TEAM', identities: identities({}) } }],
  ['a caller that may use everything', { auth: { identities: identities({ policy: 'TEAM' }, { policy: 'ALL' }) } }],
  [
    'a revoked token without a policy',
    { auth: { tokens: { a: { sha256: 'a'.repeat(64), revoked: true } }, identities: identities({ policy: 'TEAM' }) } },
  ],
])('strictAccess accepts %s', async (_, settings) => {
  await expect(loadStrictly({ policies: { TEAM, ALL }, ...settings })).resolves.toBeDefined()
})

test('a token without a policy is reported if an identity has one', async () => {
  const auth = { tokens: { a: { sha256: 'a'.repeat(64) } }, identities: identities({ policy: 'TEAM' }) }
  expect(await suggestionFor({ auth, policies: { TEAM } })).toBe('policy: NAME')
})

describe('a missing claim', () => {
  const pair = (first: object, second: object, policies = {}) => ({
    auth: { identities: identities({ claims: { groups: 'a' }, ...first }, second) },
    policies,
  })

  test.each([
    [{}, TEAM],
    [TEAM, { providers: {} }],
    [TEAM, { ...TEAM, git: {} }],
    [TEAM, { ...TEAM, enforce: false }],
    [{ providers: { include: ['*/acme/a'] } }, TEAM],
    [{ ...ALL, providers: { exclude: ['*/acme/a'] } }, ALL],
    [{ ...ALL, versions: { '*/acme/a': '> 1' } }, ALL],
    [{ ...ALL, signers: { '*/acme/a': [KEY] } }, ALL],
    [{ ...ALL, minimumAge: '1d' }, ALL],
    [{ ...ALL, minimumAgeFor: { '*/acme/a': '1d' } }, ALL],
    [{ ...ALL, preReleases: false }, ALL],
  ])(
    'a missing claim causes a warning if it widens the policy from %j to %j, but not the reverse',
    async (less, more) => {
      expect(await suggestionFor(pair({ policy: 'less' }, { policy: 'more' }, { less, more }))).toBe('"groups": "**"')
      await loadStrictly(pair({ policy: 'more' }, { policy: 'less' }, { less, more }))
    },
  )

  test.each([
    [{}, { role: 'metrics' }],
    [{ admin: { role: 'read' } }, { role: 'write' }],
    [{ admin: { role: 'publish', addresses: 'a.example/a/b' } }, { role: 'publish', addresses: 'a.example/a/*' }],
  ])('a missing claim causes a warning if it raises %j to the role %j, but not the reverse', async (less, admin) => {
    expect(await suggestionFor(pair(less, { admin, claims: { team: 'b' } }))).toBe('"groups": "**"')
    await loadStrictly(pair({ admin }, { ...less, claims: { team: 'b' } }))
  })

  test.each([{ audience: 'b' }, { issuer: 'https://b.example' }, { claims: { repository_id: 2 } }])(
    'a missing claim causes no warning if the later identity has %j',
    async (other) => {
      const first = { claims: { repository_id: 1, environment: 'test' }, policy: 'TEAM' }
      await expect(loadStrictly(pair(first, { ...other, policy: 'ALL' }, { TEAM, ALL }))).resolves.toBeDefined()
    },
  )
})

const listKeySources = (name: string): object[] => [
  { keys: `/${name}.json` },
  { keysUrl: `https://${name}.example/keys` },
  { address: `${name}.example:443` },
]
const SOURCES = ['a', 'b'].flatMap(listKeySources)

test.each([{}, ...listKeySources('a'), ...repetitions(...listKeySources('b'))])(
  'a blocking identity with the key source %j causes a warning if a wider one has another',
  async (own) => {
    const before = (first: object, later: object) => ({
      auth: { identities: identities({ claims: { sub: 'a' }, policy: 'none', ...first }, later) },
      policies: { none: {} },
    })
    for (const other of [{}, ...SOURCES].filter((each) => JSON.stringify(each) !== JSON.stringify(own))) {
      const suggested = parse(await suggestionFor(before(own, other)))
      expect([own, other]).toContainEqual(suggested)
      await loadStrictly(before(suggested, suggested))
    }
  },
)

describe('a missing claim that leads to the anonymous policy', () => {
  const team = { claims: { groups: 'a' }, policy: 'TEAM' }
  const open = (...entries: object[]) => ({
    auth: { anonymous: 'ALL', identities: identities(...entries) },
    policies: { TEAM, ALL },
  })

  test('falling back to a wider anonymous policy causes a warning, except with strictAccess', async () => {
    expect((await load(open(team))).accessWarnings).toEqual([expect.stringMatching(/"groups".*`strictAccess: true`/)])
    await loadStrictly(open(team))
  })

  test.each([
    ['the anonymous policy allows no more', [{ ...team, policy: 'ALL' }]],
    ['every token has the claim', [{ ...team, claims: { sub: 'a' } }]],
    ['another identity takes the token', [team, { ...team, claims: { sub: '*' } }]],
  ])('there is no warning about falling back to anonymous if %s', async (_, entries) => {
    expect((await load(open(...entries))).accessWarnings).toEqual([])
  })
})

test.each(['repo:acme/**', 'repo:acme/a*:ref:refs/heads/main'])(
  "the suggested replacement for %s matches both forms of GitHub's sub claim",
  async (sub) => {
    const issuer = 'https://token.actions.githubusercontent.com'
    const withClaims = (claims: object) => ({ auth: { identities: identities({ issuer, claims }) } })
    const claims = parse(`{ ${await suggestionFor(withClaims({ sub }))} }`)
    await loadStrictly(withClaims(claims))
    expect(claims.repository_owner).toBe('acme')
    for (const name of ['acme/app', 'acme@1/app@2'])
      expect(matchesGlob(claims.sub, `repo:${name}:ref:refs/heads/main`)).toBe(true)
  },
)

describe('an identity that blocks one person or repository', () => {
  const block = { claims: { sub: 'kim' }, policy: 'none' }
  const staff = { claims: { groups: 'staff' } }
  const inOrder = (...entries: object[]) => ({ auth: { identities: identities(...entries) }, policies: { none: {} } })

  test.each([
    ['is listed last', [staff, block], 'move it above id0'],
    ['has another audience', [{ ...block, audience: 'b' }, staff], 'blocks no token'],
    ['has a misspelled issuer', [{ ...block, issuer: 'https://sso.example/' }, staff], 'blocks no token'],
  ])('a blocking identity is reported as ineffective if it %s', async (_, entries, text) => {
    await expect(loadStrictly(inOrder(...entries))).rejects.toThrow(text)
  })

  test.each([{}, { sub: '*' }, { groups: 'admins' }])(
    'a blocking identity is reported as incomplete if a second audience accepts %j',
    async (claims) => {
      const entries = [block, staff, { audience: 'b', claims }]
      await loadStrictly(inOrder({ ...block, ...parse(await suggestionFor(inOrder(...entries))) }, ...entries))
    },
  )

  test.each([
    ['another cluster', { ...staff, keysUrl: 'https://b.example/keys' }],
    ['jobs instead of people', { claims: { namespace_id: 1 } }],
    ['other subjects', { claims: { sub: 'job:*' } }],
    ['the same person, as an exception', { claims: block.claims }],
  ])('a blocking identity need not cover an audience that is for %s', async (_, other) => {
    await loadStrictly(inOrder(block, staff, { ...other, audience: 'b' }))
  })

  test('at Entra ID, blocking identities may have a different sub for each audience', async () => {
    const entries = [block, { ...block, audience: 'b', claims: { sub: 'kim-b' } }, staff, { ...staff, audience: 'b' }]
    await expect(loadStrictly(inOrder(...entries))).rejects.toThrow('only for its own audience')
    await loadStrictly(
      inOrder(...entries.map((each) => ({ ...each, issuer: 'https://login.microsoftonline.com/a/v2.0' }))),
    )
  })

  test('blocking by a claim that GitHub always issues needs no change to other identities', async () => {
    const issuer = 'https://token.actions.githubusercontent.com'
    const entries = [
      { issuer, claims: { repository_id: 7 }, policy: 'none' },
      { issuer, claims: { repository_owner_id: 1 } },
    ]
    const { auth } = await loadStrictly(inOrder(...entries))
    const lacking = { iss: issuer, aud: 'a', repository_owner_id: '1' }
    expect(auth?.identities.map((each) => matchClaims(each, lacking, true).result)).toEqual(['undecided', 'yes'])
  })
})

describe('an identity that blocks a group', () => {
  const block = { claims: { groups: 'suspended' }, policy: 'none' }
  const staff = { claims: { groups: 'staff' } }

  async function warningsFor(entries: object[]): Promise<string[]> {
    const warnings: string[] = []
    const adjust = () => ({ strictAccess: true, auth: { identities: identities(...entries) }, policies: { none: {} } })
    await loadConfig({ skipsFile: true, adjust, set: [], cwd: '/', env: {}, onWarning: (text) => warnings.push(text) })
    return warnings
  }

  test.each([staff.claims, block.claims, {}, { groups: '**' }, { email: '*@acme.example' }])(
    'an earlier identity with the claims %j causes a warning, which is no error with strictAccess',
    async (claims) => {
      expect(await warningsFor([{ claims }, block])).toEqual([expect.stringMatching(/id1 does not block.*above id0/)])
    },
  )

  test.each([
    ['is listed first', [block, staff]],
    ['follows another block', [{ ...staff, policy: 'none' }, block]],
    ['follows an exception for one member', [{ claims: { ...block.claims, sub: 'kim' } }, block]],
    ['follows an identity of another issuer', [{ ...staff, issuer: 'https://b.example' }, block]],
    ['has no claims', [staff, { policy: 'none' }]],
    ['matches every subject', [staff, { claims: { sub: '*' }, policy: 'none' }]],
  ])('there is no warning if the block %s', async (_, entries) => {
    expect(await warningsFor(entries)).toEqual([])
  })
})

test("minimumAge in a sidecar's policy causes a warning", async () => {
  const settings = { parent: { url: 'https://mirror.example/' }, policy: { minimumAge: '3d' } }
  await expect(loadStrictly(settings)).rejects.toThrow('misses new modules')
})
