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
const loadLeniently = (settings: object) => load({ ...settings, strictAccess: false })
const identities = (...entries: object[]) =>
  entries.map((entry, index) => ({ name: `id${index}`, issuer: 'https://sso.example', audience: 'a', ...entry }))

async function loadWithoutWarnings(settings: object) {
  const config = await load(settings)
  expect(config.accessWarnings).toEqual([])
  return config
}

/** The line that is suggested for the only mistake. With default settings, that mistake must have this severity. */
async function suggestionFor(settings: object, severity = 'error'): Promise<string> {
  const { accessWarnings = [] } = await loadLeniently(settings)
  expect(accessWarnings).toHaveLength(1)
  if (severity === 'error') await expect(load(settings)).rejects.toThrow(accessWarnings[0])
  else expect((await load(settings)).accessWarnings).toEqual(accessWarnings)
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
    const line = await suggestionFor(withLine(''), isAllowed ? 'warning' : 'error')
    const policies = getApplicablePolicies(await loadWithoutWarnings(withLine(line)), undefined)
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
  ['a rule for some allowed items', { policies: { p: { ...TEAM, versions: { '*/*/a': '> 1', tofu: '> 1' } } } }],
  ['a rule for a program', { policy: { versions: { terraform: '< 1.6' } } }],
  ['no host at a mirror of one registry', { origins: 'registry.terraform.io', policy: { versions: { 'a/b': '> 1' } } }],
  ['a policy for anonymous callers only', { auth: { anonymous: 'TEAM', identities: identities({}) } }],
  ['a caller that may use everything', { auth: { identities: identities({ policy: 'TEAM' }, { policy: 'ALL' }) } }],
  [
    'a revoked token without a policy',
    { auth: { tokens: { a: { sha256: 'a'.repeat(64), revoked: true } }, identities: identities({ policy: 'TEAM' }) } },
  ],
])('there is no error or warning for %s', async (_, settings) => {
  await loadWithoutWarnings({ policies: { TEAM, ALL }, ...settings })
})

test.each([
  'policy: { providers: { include: "*/hashicorp/*" }, versions: { "*/acme/*": "> 1" } }',
  'policy: { modules: { include: "*/acme/*/*" }, versions: { "*/other/net/aws": ["> 1", "< 3"] } }',
  'policies: { p: { modules: {}, versions: { "*/acme/net": "> 1" } } }',
  'policies: { p: { providers: {}, versions: { "*/acme/net/aws": "> 1" } } }',
])('a version rule for items that its policy does not allow is a warning: %s', async (settings) => {
  const { accessWarnings } = await load(parse(`{ ${settings} }`))
  expect(accessWarnings).toEqual([expect.stringMatching(/versions: \*\/\S+ matches nothing, .* is a module/)])
})

describe('a mistake is an error only if it can give more access', () => {
  const GITHUB = 'https://token.actions.githubusercontent.com'
  const TOFU_ONLY = 'origins: registry.opentofu.org'
  const GIT = 'git: { github.com: { include: [acme/*] } }'
  const TOKENS = `auth: { tokens: { a: { sha256: ${'a'.repeat(64)}, policy: p }, b: { sha256: ${'b'.repeat(64)} } } }`
  const BY_SUB = { issuer: GITHUB, claims: { sub: 'repo:acme/**' } }
  const BLOCK = { claims: { sub: 'kim' }, policy: 'p' }
  const auth = (...entries: object[]) => `auth: ${JSON.stringify({ identities: identities(...entries) })}`
  const withRole = (role: string) => auth({ claims: { sub: 'kim' }, admin: { role } }, { policy: 'p' })

  test.each([
    ['warning', 'policy: { providers: { include: typo.example/a/b } }'],
    ['error', 'policy: { providers: { exclude: typo.example/a/b } }'],
    ['error', 'policy: { modules: { exclude: typo.example/a/b/c } }'],
    ['error', 'policy: { versions: { typo.example/a/b: "> 1" } }'],
    ['error', `policy: { signers: { typo.example/a/b: [${KEY}] } }`],
    ['error', 'policy: { minimumAge: 1d, minimumAgeFor: { typo.example/a/b: 2d } }'],
    ['warning', 'policy: { minimumAge: 1d, minimumAgeFor: { typo.example/a/b: 0s } }'],
    ['error', 'policy: { minimumAge: 3d, minimumAgeFor: { "*/a/*": 0s, a/b: 1d } }'],
    ['warning', 'policy: { minimumAge: 3d, minimumAgeFor: { "*/c/*": 0s, a/b: 1d } }'],
    ['error', 'policy: { providers: { include: "*/a/*", exclude: a/b } }'],
    ['warning', 'policy: { providers: { include: registry.terraform.io/a/*, exclude: a/b } }'],
    ['error', 'policy: { providers: { include: registry.terraform.io/a/* }, versions: { a/b/c: "> 1" } }'],
    ['warning', `${TOFU_ONLY}, policy: { providers: { include: a/b } }`],
    ['error', `${TOFU_ONLY}, policy: { providers: { exclude: a/b } }`],
    ['warning', `${TOFU_ONLY}, policy: { providers: { exclude: registry.terraform.io/a/b } }`],
    ['warning', 'origins: registry.terraform.io, policy: { versions: { registry.opentofu.org/a/b: "> 1" } }'],
    ['warning', `${GIT}, policy: { git: { include: typo.example/a/b } }`],
    ['error', `${GIT}, policy: { git: { exclude: typo.example/a/b } }`],
    ['warning', 'policy: { git: { exclude: github.com/a/b } }'],
    ['warning', 'policy: { enforce: false, providers: { exclude: a/b } }'],
    ['warning', 'parent: { url: "https://a.example/" }, policy: { enforce: false, minimumAge: 1d }'],
    ['warning', 'policy: { ageFromFirstSeen: true }'],
    ['error', 'policy: { ageFromFirstSeen: true }, policies: { p: { providers: {}, minimumAge: 1d } }'],
    ['warning', 'policies: { p: { preReleases: false } }'],
    ['error', `${TOKENS}, policies: { p: { providers: {} } }`],
    ['warning', `${TOKENS}, policies: { p: { providers: {}, enforce: false } }`],
    ['warning', `${TOKENS}, policies: { p: ${JSON.stringify(ALL)} }`],
    ['error', `${withRole('read')}, policies: { p: { providers: {} } }`],
    ['warning', `${withRole('write')}, policies: { p: { providers: {} } }`],
    ['warning', auth({ issuer: GITHUB, claims: { repository_id: 1 } }, BY_SUB, {})],
    ['error', auth(BY_SUB, { issuer: GITHUB, claims: { repository_owner_id: 1 } })],
  ])('%s: %s', async (severity, settings) => {
    await suggestionFor(parse(`{ ${settings} }`), severity)
  })

  test('a misplaced block is only a warning if its policy is not enforced', async () => {
    const { accessWarnings } = await load(parse(`{ ${auth({}, BLOCK)}, policies: { p: { enforce: false } } }`))
    expect(accessWarnings).toContainEqual(expect.stringContaining('move it above id0'))
  })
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
  ])('a missing claim is an error if it widens the policy from %j to %j, but not the reverse', async (less, more) => {
    expect(await suggestionFor(pair({ policy: 'less' }, { policy: 'more' }, { less, more }))).toBe('"groups": "**"')
    await loadWithoutWarnings(pair({ policy: 'more' }, { policy: 'less' }, { less, more }))
  })

  test.each([
    [{}, { role: 'metrics' }],
    [{ admin: { role: 'read' } }, { role: 'write' }],
    [{ admin: { role: 'publish', addresses: 'a.example/a/b' } }, { role: 'publish', addresses: 'a.example/a/*' }],
    [{ admin: { role: 'warm', pins: 'a' } }, { role: 'warm', pins: 'a*' }],
  ])('a missing claim is an error if it raises %j to the role %j, but not the reverse', async (less, admin) => {
    expect(await suggestionFor(pair(less, { admin, claims: { team: 'b' } }))).toBe('"groups": "**"')
    await loadWithoutWarnings(pair({ admin }, { ...less, claims: { team: 'b' } }))
  })

  test.each([
    ['https://agent.buildkite.com', { organization_slug: 'a' }, { pipeline_slug: 'b' }, { build_tag: 'v*' }],
    ['https://gitlab.example', { namespace_id: 1 }, { project_path: 'a/b' }, { environment: 'test' }],
    ['https://token.actions.githubusercontent.com', { repository_id: 1 }, { event_name: 'push' }, { environment: 'a' }],
  ])('at %s, only a claim that a job can lack is an error', async (issuer, owner, always, optional) => {
    const narrowBy = (claims: object) =>
      pair(
        { issuer, claims: { ...owner, ...claims }, policy: 'TEAM' },
        { issuer, claims: owner, policy: 'ALL' },
        { TEAM, ALL },
      )
    await loadWithoutWarnings(narrowBy(always))
    await suggestionFor(narrowBy(optional))
  })

  test.each([{ audience: 'b' }, { issuer: 'https://b.example' }, { claims: { repository_id: 2 } }])(
    'a missing claim causes no warning if the later identity has %j',
    async (other) => {
      const first = { claims: { repository_id: 1, environment: 'test' }, policy: 'TEAM' }
      await loadWithoutWarnings(pair(first, { ...other, policy: 'ALL' }, { TEAM, ALL }))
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
  'a blocking identity with the key source %j is an error if a wider one has another',
  async (own) => {
    const before = (first: object, later: object) => ({
      auth: { identities: identities({ claims: { sub: 'a' }, policy: 'none', ...first }, later) },
      policies: { none: {} },
    })
    for (const other of [{}, ...SOURCES].filter((each) => JSON.stringify(each) !== JSON.stringify(own))) {
      const suggested = parse(await suggestionFor(before(own, other)))
      expect([own, other]).toContainEqual(suggested)
      await loadWithoutWarnings(before(suggested, suggested))
    }
  },
)

describe('a missing claim that leads to the anonymous policy', () => {
  const team = { claims: { groups: 'a' }, policy: 'TEAM' }
  const open = (...entries: object[]) => ({
    auth: { anonymous: 'ALL', identities: identities(...entries) },
    policies: { TEAM, ALL },
  })

  test('falling back to a wider anonymous policy causes a warning only with strictAccess: false', async () => {
    const { accessWarnings } = await loadLeniently(open(team))
    expect(accessWarnings).toEqual([expect.stringMatching(/"groups".*remove `strictAccess: false`/)])
    await loadWithoutWarnings(open(team))
  })

  test.each([
    ['the anonymous policy allows no more', [{ ...team, policy: 'ALL' }]],
    ['every token has the claim', [{ ...team, claims: { sub: 'a' } }]],
    ['another identity takes the token', [team, { ...team, claims: { sub: '*' } }]],
  ])('there is no warning about falling back to anonymous if %s', async (_, entries) => {
    expect((await loadLeniently(open(...entries))).accessWarnings).toEqual([])
  })
})

test.each(['repo:acme/**', 'repo:acme/a*:ref:refs/heads/main'])(
  "the suggested replacement for %s matches both forms of GitHub's sub claim",
  async (sub) => {
    const issuer = 'https://token.actions.githubusercontent.com'
    const withClaims = (claims: object) => ({ auth: { identities: identities({ issuer, claims }) } })
    const claims = parse(`{ ${await suggestionFor(withClaims({ sub }), 'warning')} }`)
    await loadWithoutWarnings(withClaims(claims))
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
    await expect(load(inOrder(...entries))).rejects.toThrow(text)
  })

  test.each([{}, { sub: '*' }, { groups: 'admins' }])(
    'a blocking identity is reported as incomplete if a second audience accepts %j',
    async (claims) => {
      const entries = [block, staff, { audience: 'b', claims }]
      await loadWithoutWarnings(inOrder({ ...block, ...parse(await suggestionFor(inOrder(...entries))) }, ...entries))
    },
  )

  test.each([
    ['another cluster', { ...staff, keysUrl: 'https://b.example/keys' }],
    ['jobs instead of people', { claims: { namespace_id: 1 } }],
    ['other subjects', { claims: { sub: 'job:*' } }],
    ['the same person, as an exception', { claims: block.claims }],
  ])('a blocking identity need not cover an audience that is for %s', async (_, other) => {
    await loadWithoutWarnings(inOrder(block, staff, { ...other, audience: 'b' }))
  })

  test('at Entra ID, blocking identities may have a different sub for each audience', async () => {
    const entries = [block, { ...block, audience: 'b', claims: { sub: 'kim-b' } }, staff, { ...staff, audience: 'b' }]
    await expect(load(inOrder(...entries))).rejects.toThrow('only for its own audience')
    await loadWithoutWarnings(
      inOrder(...entries.map((each) => ({ ...each, issuer: 'https://login.microsoftonline.com/a/v2.0' }))),
    )
  })

  test('blocking by a claim that GitHub always issues needs no change to other identities', async () => {
    const issuer = 'https://token.actions.githubusercontent.com'
    const entries = [
      { issuer, claims: { repository_id: 7 }, policy: 'none' },
      { issuer, claims: { repository_owner_id: 1 } },
    ]
    const { auth } = await loadWithoutWarnings(inOrder(...entries))
    const lacking = { iss: issuer, aud: 'a', repository_owner_id: '1' }
    expect(auth?.identities.map((each) => matchClaims(each, lacking, true).result)).toEqual(['undecided', 'yes'])
  })
})

describe('an identity that blocks a group', () => {
  const block = { claims: { groups: 'suspended' }, policy: 'none' }
  const staff = { claims: { groups: 'staff' } }

  async function warningsFor(entries: object[]): Promise<string[]> {
    const warnings: string[] = []
    const adjust = () => ({ auth: { identities: identities(...entries) }, policies: { none: {} } })
    await loadConfig({ skipsFile: true, adjust, set: [], cwd: '/', env: {}, onWarning: (text) => warnings.push(text) })
    return warnings
  }

  test.each([staff.claims, block.claims, {}, { groups: '**' }, { email: '*@acme.example' }])(
    'an earlier identity with the claims %j causes a warning, but no error',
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

test("minimumAge in a sidecar's policy is an error", async () => {
  const settings = { parent: { url: 'https://mirror.example/' }, policy: { minimumAge: '3d' } }
  await expect(load(settings)).rejects.toThrow('misses new modules')
})

test("a minimum age in a sidecar's policy is no mistake if it applies only to providers", async () => {
  const loadWithAgeFor = (pattern: string) =>
    load({ parent: { url: 'https://mirror.example/' }, policy: { minimumAgeFor: { [pattern]: '3d' } } })
  await loadWithAgeFor('*/hashicorp/aws')
  await expect(loadWithAgeFor('*/acme/net/aws')).rejects.toThrow('misses new modules')
})
