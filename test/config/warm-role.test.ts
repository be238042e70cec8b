import { hash } from 'node:crypto'
import { describe, expect, test } from 'vitest'
import { loadConfig } from '../../src/config/load.ts'
import { runCommand } from '../fixtures/run-command.ts'

const policies = { red: { providers: { include: ['*/red/*'] } }, blue: { providers: { include: ['*/blue/*'] } } }

async function load(entries: Record<string, object>, more: object = {}) {
  const named = Object.entries(entries).map(([name, entry]) => [name, { sha256: hash('sha256', name), ...entry }])
  const settings = { policies, admin: { tokens: Object.fromEntries(named) }, ...more }
  const warnings: string[] = []
  const onWarning = (text: string) => void warnings.push(text)
  const config = await loadConfig({ skipsFile: true, adjust: () => settings, set: [], cwd: '/', env: {}, onWarning })
  return { config, warnings }
}

const ROLE_MISTAKES = [
  [{ role: 'warm' }, 'the role warm needs the names of its pin sets'],
  [{ role: 'warm', pins: [] }, 'the role warm needs the names of its pin sets'],
  [{ role: 'write', pins: ['red'] }, 'only the role warm takes "pins"'],
  [{ role: 'warm', pins: ['Red'] }, 'in lowercase'],
  [{ role: 'warm', pins: ['red'], addresses: ['a.example/red/*'] }, 'no other role takes one'],
] as const

test.each([
  ...ROLE_MISTAKES,
  [{ role: 'read', policy: 'red' }, 'no policy limits the role read'],
  [{ role: 'warm', pins: ['red'], policy: 'green' }, 'admin.tokens.ci.policy: expected the name of a policy'],
  [{ role: 'warm', pins: ['red'], policy: 'constructor' }, 'expected the name of a policy'],
] as const)('the admin token %j is a configuration error', async (ci, message) => {
  await expect(load({ ci })).rejects.toThrow(message)
})

test.each(ROLE_MISTAKES)('an identity with the role %j is a configuration error', async (admin, message) => {
  const identity = { name: 'ci', issuer: 'https://sso.example', audience: 'a', claims: { team: 'red' }, admin }
  await expect(load({}, { auth: { identities: [identity] } })).rejects.toThrow(message)
})

test.each([
  [{ pins: ['red-*'], policy: 'red' }, { pins: ['blue-*'], policy: 'blue' }, []],
  [{ pins: ['red-*'], policy: 'red' }, { pins: ['red-live'], policy: 'red' }, []],
  [{ pins: ['red-*'] }, { pins: ['blue-*'] }, []],
  [{ pins: ['team*'], policy: 'red' }, { pins: ['team-b'], policy: 'blue' }, ['some of the same pin sets']],
  [{ pins: ['red-*'], policy: 'red' }, { pins: ['blue-*'] }, ['second has no policy']],
])('the warm roles %j and %j get a warning only if one reaches into the other team', async (a, b, expected) => {
  const { warnings } = await load({ first: { role: 'warm', ...a }, second: { role: 'warm', ...b } })
  expect(warnings).toEqual(expected.map((text) => expect.stringContaining(text)))
})

/** Loads one identity for each entry, named `first` and `second`. */
function loadIdentities(entries: readonly { pins: readonly string[] }[], more: object = {}) {
  const identities = entries.map(({ pins, ...settings }, index) => ({
    name: ['first', 'second'][index],
    issuer: 'https://sso.example',
    audience: 'a',
    claims: { sub: `team-${index}:*` },
    admin: { role: 'warm', pins },
    ...settings,
  }))
  return load({}, { auth: { identities }, ...more })
}

describe('pins with a claim', () => {
  test.each([
    [['ci-{project}', 'ci-{project}.*', 'ci-{project}.live-*']],
    [['ci.{kubernetes.io.namespace}', 'circle-{oidc.circleci.com/project-id}']],
    [['ci-{project}', 'ci-x.{project}']],
    [['ci{project}', 'ci', 'shared-*']],
  ])('%j gives each project its own sets, and loads without a warning', async (pins) => {
    expect((await loadIdentities([{ pins }])).warnings).toEqual([])
  })

  test.each([
    ['{project}', 'expected a prefix before the claim'],
    ['ci-*-{project}', 'the prefix cannot have a *'],
    ['CI-{project}', 'expected a prefix of a-z'],
    ['.{project}', 'expected a prefix of a-z'],
    ['ci-{project}-*', 'only a dot can follow the claim'],
    ['ci-{project}*', 'only a dot can follow the claim'],
    ['ci-{project}-live', 'only a dot can follow the claim'],
    ['ci-{project}.', 'expected a pattern'],
    ['ci-{project}.Live', 'expected a pattern'],
    ['ci-{owner}-{project}', 'exactly one claim'],
    ['ci-{owner}.{project}', 'exactly one claim'],
    ['ci-{{project}}', 'exactly one claim'],
    ['ci-{project', 'exactly one claim'],
    ['ci-project}', 'exactly one claim'],
    ['ci-{}', 'expected the name of a claim'],
    ['ci-{a,b}', 'expected the name of a claim'],
    [`${'x'.repeat(100)}{project}`, 'at most 100 characters'],
  ])('%s is a configuration error that says why', async (entry, reason) => {
    const loading = loadIdentities([{ pins: ['other', entry] }], { strictAccess: false })
    await expect(loading).rejects.toThrow('auth.identities[0].admin.pins[1]: ')
    await expect(loading).rejects.toThrow(reason)
  })

  test('a static token cannot have one, in the file or from `token`', async () => {
    await expect(load({ ci: { role: 'warm', pins: ['ci-{project}'] } })).rejects.toThrow('a static token has no claims')
    const result = await runCommand('token ci --role warm --pin ci-{project}'.split(' '))
    expect(result).toMatchObject({ code: 2, stderr: expect.stringContaining('a static token has no claims') })
  })

  test.each([
    ['ci-{project}', 'ci-x-{project}', 'ci-x-x'],
    ['ci-{project}', 'ci-{owner}', 'ci-x'],
    ['ci-{project}.*', 'ci-x.{project}', 'ci-x.x'],
    ['ci{project}.live', 'ci-{project}.*', 'ci-x.live'],
  ])('%s with %s is an error in one identity or two, because both match %s', async (a, b, name) => {
    const message = `can both match a pin set such as ${name}, so one project could replace the set of another`
    await expect(loadIdentities([{ pins: [a, b] }])).rejects.toThrow(message)
    await expect(loadIdentities([{ pins: [a] }, { pins: [b] }])).rejects.toThrow(message)
  })

  test.each(['ci-*', 'ci-shared', '*-live'])('an identity cannot also give %s to all its projects', async (shared) => {
    await expect(loadIdentities([{ pins: ['ci-{project}', shared] }])).rejects.toThrow('one project could replace')
  })

  test('identities can share an entry, but only if the same issuer signs their claims', async () => {
    const red = { pins: ['ci-{project}'], policy: 'red' }
    const blue = { ...red, policy: 'blue' }
    expect((await loadIdentities([red, blue])).warnings).toEqual([])
    for (const signer of [{ issuer: 'https://other.example' }, { keys: 'other-cluster.json' }])
      await expect(loadIdentities([red, { ...red, ...signer }])).rejects.toThrow('one project could replace')
  })

  test('a plain pattern of another holder that reaches into the sets is a warning, whatever the policies', async () => {
    const { warnings } = await loadIdentities([{ pins: ['ci-{project}'] }, { pins: ['ci-pay'] }])
    expect(warnings).toEqual([
      expect.stringContaining('ci-pay of second and ci-{project} of first can both match a pin set such as ci-pay'),
    ])
  })

  test("a token cannot skip an identity whose pattern only matches the claim's name", async () => {
    const first = { pins: ['*project*'], claims: { group: 'red' } }
    const second = { pins: ['ci-{project}'], claims: { sub: 'team:*' } }
    await expect(loadIdentities([first, second])).rejects.toThrow('skips first and matches second')
  })
})

test('`token --role warm` prints a valid entry with its pin sets and policy', async () => {
  const { stdout } = await runCommand('token ci --role warm --pin red --pin red-* --policy red --json'.split(' '))
  const { config } = await load({ ci: JSON.parse(stdout).entry })
  expect(config.admin).toMatchObject({ tokens: { ci: { role: 'warm', pins: ['red', 'red-*'], policy: 'red' } } })
})
