import fc from 'fast-check'
import { expect, test } from 'vitest'
import { CallerAccessProfile } from '../../../src/terraform/protocol/client-profile.ts'
import { matchesGlob } from '../../../src/terraform/protocol/glob.ts'
import { matchesRepositoryPatterns } from '../../../src/terraform/protocol/repository-patterns.ts'
import { startMirror } from '../../fixtures/mirror-fixture.ts'
import { NO_UPSTREAM_ORIGIN } from '../in-house/in-house-fixture.ts'

test.each([
  [
    'git.example.com',
    '**',
    { include: ['git.example.com/scm/red/*'] },
    ['scm/', 'scm/red/'],
    ['scm/blue/', 'scm/red/net/'],
  ],
  ['git.example.com', 'scm/**', { exclude: ['git.example.com/scm/blue/**'] }, ['scm/red/a/'], ['scm/Blue/', 'other/']],
  ['dev.azure.com', '*/**', { include: ['dev.azure.com/red/**'] }, ['v3/', 'v3/red/'], ['v3/blue/']],
])(
  'for the git host %s with %s and the policy %j, the client profile lists only usable aliases',
  async (host, pattern, git, shown, hidden) => {
    const aliases = [undefined, ...shown, ...hidden].map((path, index) => ({
      prefix: `git@alias${index}.example:`,
      path,
    }))
    const config = {
      mode: 'sealed',
      origins: { 'a.example': {} },
      git: { [host]: { include: [pattern], aliases } },
      policies: { own: { git } },
      auth: { anonymous: 'own' },
    }
    await using mirror = await startMirror({ origin: NO_UPSTREAM_ORIGIN, config })
    expect((await mirror.request('/v1/client')).json().git[host].aliases).toEqual(aliases.slice(0, 1 + shown.length))
  },
)

const BAN = { providers: { exclude: ['b.example/*/*'] }, modules: { exclude: ['b.example/*/*/*'] } }
const ONLY_A = { providers: { include: ['a.example/*/*'] }, modules: { include: ['a.example/*/*/*'] } }

test.each([
  ['a ban for all callers', { policy: BAN }, ['a.example', 'b.example']],
  [
    'a ban of one kind and an include list',
    { policy: { ...ONLY_A, modules: BAN.modules } },
    ['a.example', 'b.example'],
  ],
  [
    'a ban of one kind and a named policy',
    { policy: { modules: BAN.modules }, policies: { own: ONLY_A }, auth: { anonymous: 'own' } },
    ['a.example'],
  ],
  ['a ban of all modules anywhere', { policy: { ...ONLY_A, modules: { exclude: ['*/*/*/*'] } } }, ['a.example']],
  ['a named policy', { policies: { own: BAN }, auth: { anonymous: 'own' } }, ['a.example']],
  ['an include list', { policy: ONLY_A }, ['a.example']],
])('a private registry that %s denies is listed only so that exec cannot bypass a ban', async (_, rules, listed) => {
  const config = { mode: 'sealed', origins: { 'a.example': {}, 'b.example': {} }, ...rules }
  await using mirror = await startMirror({ origin: NO_UPSTREAM_ORIGIN, config })
  const { origins } = CallerAccessProfile.parse((await mirror.request('/v1/client')).json())
  expect(origins.filter((origin) => origin.endsWith('.example'))).toEqual(listed)
})

const HOST = 'git.example.com'

/** The patterns of each host in the profile of a caller who has the policy `own`. */
async function fetchPatterns(hosts: Record<string, string[]>, policy: object, own: object = {}) {
  const config = {
    mode: 'sealed',
    origins: { 'a.example': {} },
    git: Object.fromEntries(Object.entries(hosts).map(([host, include]) => [host, { include }])),
    policy,
    policies: { own: { git: own }, other: { git: { include: ['*/a/secret'] } } },
    auth: { anonymous: 'own' },
  }
  await using mirror = await startMirror({ origin: NO_UPSTREAM_ORIGIN, config })
  const { git } = CallerAccessProfile.parse((await mirror.request('/v1/client')).json())
  return (host: string) => git[host]?.include ?? []
}

test.each([
  ['acme/*', { git: { include: ['*/acme/net'] } }, ['acme/net']],
  ['acme/*', { git: { include: [`${HOST}/*/tf-*`, 'other.example/acme/*'] } }, ['acme/tf-*']],
  ['Acme/My%20Net*', { git: { include: ['*/acme/**', '*/acme/my net'] } }, ['Acme/My%20Net*']],
  ['acme/*', { git: { include: ['*/*/a%22%2541'] } }, ['acme/a%22%2541']],
  ['Acme/*', { git: { include: ['*/Acme/net'] } }, ['Acme/net']],
  ['**', { git: { include: [`${HOST}/Acme/*`] } }, ['acme/*', 'Acme/*']],
  ['acme/*', { git: { include: ['*/acme/My%20Net*'] } }, ['acme/my net*', 'acme/My%20Net*']],
  ['acme/**', { git: { include: ['*/acme/*'] } }, ['acme/**']],
  ['acme/*', { git: { include: ['*/acme/net'] }, enforce: false }, ['acme/*']],
])('for the repositories %s and the policy %j, the client profile has %j', async (pattern, policy, expected) => {
  expect((await fetchPatterns({ [HOST]: [pattern] }, policy))(HOST)).toEqual(expected)
})

test('a repository that is banned for all callers stays in the client profile, so that exec does not bypass the ban', async () => {
  const hosts = { [HOST]: ['acme/*'], 'other.example': ['acme/net', 'acme/dns'] }
  const patternsOf = await fetchPatterns(hosts, { git: { exclude: [`${HOST}/**`, '*/acme/net'] } })
  expect(Object.keys(hosts).map(patternsOf)).toEqual(Object.values(hosts))
})

test.each([
  ['acme/**', { exclude: ['*/acme/*'] }, ['acme/**']],
  ['acme/**', { exclude: ['*/acme/*', '*/acme/*/**'] }, []],
  ['**/a'.repeat(16), { exclude: ['*/**'] }, []],
  ['*/net', { include: ['*/red/*'] }, ['red/net']],
  ['blue/net', { include: ['*/red/*'] }, []],
])('a ban reveals nothing of %s that the named policy %j hides', async (pattern, own, expected) => {
  const patternsOf = await fetchPatterns({ [HOST]: [pattern] }, { git: { exclude: ['*/**'] } }, own)
  expect(patternsOf(HOST)).toEqual(expected)
})

test('for any patterns, the client profile covers all that the caller may fetch, and nothing of another team', async () => {
  const segment = fc.constantFrom('a', 'b', '*', '**', 'a*', '*b', 'a**', '**b')
  const glob = fc.array(segment, { minLength: 2, maxLength: 3 }).map((segments) => segments.join('/'))
  const globs = fc.record({ served: glob, global: fc.oneof(fc.constant('**'), glob), own: glob, excluded: glob })
  // Each case has its own host, so that one mirror is enough.
  const cases = fc.sample(globs, 150).map((each, index) => ({ ...each, host: `git${index}.example` }))
  const rules = (key: 'global' | 'own' | 'excluded') => cases.map((each) => `${each.host}/${each[key]}`)
  const patternsOf = await fetchPatterns(
    Object.fromEntries(cases.map(({ host, served }) => [host, [served]])),
    { git: { include: rules('global') } },
    { include: rules('own'), exclude: rules('excluded') },
  )
  const listPaths = (depth: number): string[] =>
    depth === 0
      ? []
      : ['a', 'b', 'ab', 'c'].flatMap((name) => [name, ...listPaths(depth - 1).map((rest) => `${name}/${rest}`)])
  const paths = listPaths(4)
  for (const { host, excluded, ...included } of cases) {
    const staysWhole = [included.global, included.own].every((pattern) => matchesGlob(pattern, included.served))
    const wrong = paths.filter((path) => {
      const isCovered = matchesRepositoryPatterns(patternsOf(host), { host, path })
      const isIncluded = Object.values(included).every((pattern) => matchesGlob(pattern, path))
      return isCovered ? !isIncluded && !staysWhole : isIncluded && !matchesGlob(excluded, path)
    })
    expect(wrong, JSON.stringify({ ...included, excluded })).toEqual([])
    expect(patternsOf(host).join()).not.toContain('secret')
  }
})
