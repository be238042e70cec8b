import { join } from 'node:path'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { EXPLAIN_MISSING_VERSION_PATH } from '../../../src/terraform/protocol/missing-version.ts'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { type InProcessTestMirror, startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { createTokenConfig, withTestToken } from '../access/two-teams.ts'
import { signInToConsole } from './console-client.ts'
import { readable } from './page-text.ts'

const WIDGET = `${REGISTRY_HOST}/acme/widget`
const LINUX = 'linux_amd64'
const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: InProcessTestMirror
let sealed: TestMirror

/** `red` and `blue` may use the widget, and `green` has other items. */
const configWith = ({ policy = {}, red = {} }: { policy?: object; red?: object } = {}) => ({
  policy,
  policies: { red: { providers: {}, ...red }, blue: { providers: {} }, green: { modules: {} } },
  auth: {
    tokens: Object.fromEntries(['red', 'blue'].map((name) => [name, createTokenConfig(name, { policy: name })])),
  },
})
const ban = (constraint: string) => ({ versions: { '*/acme/widget': constraint } })

async function open(at: TestMirror, page: string, q: string): Promise<string> {
  const operator = await signInToConsole(at, await readAdminToken(at))
  return readable((await operator.open(`${page}?${new URLSearchParams({ q })}`)).text)
}
const paste = (constraint: string, at: TestMirror = mirror) =>
  open(at, 'search', `Error: provider ${WIDGET}: no available releases match the given constraints ${constraint}`)

async function run(at: TestMirror, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runAdminCommand(at, ...args)
  expect(code, stderr).toBe(0)
  return stdout
}

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  for (const version of ['1.0.0', '1.1.0', '2.0.0', '2.1.0'])
    await origin.publish({ provider: 'acme/widget', version, platforms: [LINUX, 'darwin_arm64'] })
  mirror = opened.use(await startMirror({ origin, config: configWith() }))
  sealed = opened.use(await startMirror({ origin, config: { mode: 'sealed' } }))
}, 120_000)
afterAll(() => opened.disposeAsync())
beforeEach(() => mirror.reload(configWith()))

describe('a version that a policy hides', () => {
  const listAsBothTeams = () => Promise.all(['red', 'blue'].map((team) => mirror.index(WIDGET, withTestToken(team))))

  test('is explained by each policy that hid it, with the callers of that policy', async () => {
    await mirror.reload(configWith({ policy: ban('!= 1.1.0'), red: ban('>= 2.0.0') }))
    await listAsBothTeams()
    const text = await paste('1.1.0')
    expect(text).toMatch(/hidden from (?:red , blue|blue , red) .{0,30}It is hidden by policy.versions: .*"!= 1.1.0"/)
    expect(text).toMatch(/hidden from red .{0,30}It is hidden by policies.red.versions: .*">= 2.0.0"/)
  })

  test('is not the cause if the caller saw another version in the range', async () => {
    await mirror.reload(configWith({ policy: ban('!= 1.1.0') }))
    await listAsBothTeams()
    expect(await paste('~> 1.0')).toMatch(/Resolved: the mirror offers \S+ 1.0.0 now/)
    expect(await paste('>= 2.0.0, < 1.0.0')).toContain('which no version can satisfy. The mirror is not the cause.')
  })

  test('stays the cause after the ban is lifted, and is called resolved', async () => {
    await mirror.reload(configWith({ red: ban('< 2.0.0') }))
    await listAsBothTeams()
    await mirror.version(WIDGET, '2.0.0', withTestToken('red'))
    expect(await paste('~> 2.0')).not.toContain('Resolved')
    await mirror.reload(configWith())
    const text = await paste('~> 2.0')
    expect(text).toMatch(/2.1.0 and 2.0.0 hidden from red .*It was hidden by policies.red.versions. Resolved/)
    expect(text).toMatch(/Other rejections .*VERSION_NOT_FOUND .*Resolved: that rule no longer hides it/)
  })

  test.each([
    ['its policy is renamed', { policies: { rose: { providers: {}, ...ban('!= 2.1.0') } }, auth: {} }, 'rose.versions'],
    ['the whole provider is banned', configWith({ policy: { providers: { exclude: [WIDGET] } } }), 'policy.providers'],
  ])('is not resolved if %s', async (_, config, rule) => {
    await mirror.reload(configWith({ red: ban('!= 2.1.0') }))
    await listAsBothTeams()
    await mirror.reload(config)
    const [cause] = (await paste('2.1.0')).split('Other rejections')
    expect(cause).toMatch(new RegExp(`still hidden by “\\S*${rule}”`))
    expect(cause).not.toContain('Resolved')
  })

  test('from one team is not the cause if the version does not exist', async () => {
    await mirror.reload(configWith({ red: ban('< 2.0.0') }))
    await listAsBothTeams()
    const [cause] = (await paste('7.0.0')).split('Other rejections')
    expect(cause).toMatch(/knows no such version.*its origin does not list it/)
    expect(cause).not.toContain('change “policies.red.versions”')
  })

  test('is resolved after the caller has listed it', async () => {
    await listAsBothTeams()
    expect(await paste('1.1.0')).toMatch(/Resolved: the mirror offers \S+ 1.1.0 now/)
  })

  test('is explained without a history of callers', async () => {
    await using anonymous = await startMirror({
      origin,
      config: { policy: ban('!= 1.1.0'), history: { callers: false } },
    })
    await anonymous.index(WIDGET)
    expect(await paste('1.1.0', anonymous)).toContain('It is hidden by policy.versions')
  })

  test('from one team says so on its page and in explain, where a team without the item is only listed', async () => {
    await mirror.reload(configWith({ red: ban('!= 2.0.0') }))
    await mirror.archive(WIDGET, '2.0.0', LINUX, withTestToken('blue'))
    const summary = 'It is hidden from callers with the policy red.'
    expect(await open(mirror, 'item', `${WIDGET} 2.0.0`)).toMatch(
      new RegExp(`${summary}.*change “policies.red.versions”`),
    )
    const explained = await run(mirror, 'explain', WIDGET, '2.0.0')
    expect(explained).toContain(summary)
    expect(explained).toContain('It is not included in the policy green.')
    expect(await run(mirror, 'explain', WIDGET, '1.0.0')).not.toContain('hidden')
  })
})

describe('explain with a request ID', () => {
  test('gives the cause, the caller, and what that caller would get now', async () => {
    await mirror.reload(configWith({ red: ban('!= 1.0.0') }))
    const path = `/v1/providers/${WIDGET}/1.0.0/download/linux/amd64`
    const { request_id: id } = (await mirror.request(path, withTestToken('red'))).json()
    const explained = await run(mirror, 'explain', id.toUpperCase())
    expect(explained).toMatch(/failed with VERSION_NOT_FOUND: it is hidden by policies.red.versions/)
    expect(explained).toContain('The caller was red.')
  })

  test('gives the true cause where a policy keeps it from the caller', async () => {
    const { request_id: requestId } = (await mirror.index('acme/absent', withTestToken('red'))).json()
    const { summary } = (await requestAdmin(mirror, `/explain?${new URLSearchParams({ requestId })}`)).json
    expect(summary).toMatch(/^The request failed with PROVIDER_NOT_FOUND: \S+ has no provider acme\/absent/)
  })

  test('explains a rejected token, which has no item', async () => {
    const { request_id: id } = (await mirror.index(WIDGET, withTestToken('stranger'))).json()
    expect(await run(mirror, 'explain', id)).toMatch(/^The request failed with TOKEN_UNKNOWN/)
  })

  test.each([
    ['requestId=0b7c6c1e-5d2a-4f39-9a41-7e3d2c8f6b10', 404, 'Search the log'],
    ['requestId=', 400, 'requestId'],
    [`requestId=1&address=${WIDGET}`, 400, 'cannot be combined'],
    ['policy=red', 400, 'query.address: missing'],
  ])('says what is wrong with %s', async (query, status, problem) => {
    expect(await requestAdmin(mirror, `/explain?${query}`)).toMatchObject({
      status,
      text: expect.stringContaining(problem),
    })
  })
})

describe('an old rejection', () => {
  async function transfer(version: string): Promise<void> {
    const file = join(mirror.directory, `${version}.tar`)
    await mirror.archive(WIDGET, version, LINUX, withTestToken('blue'))
    await run(mirror, 'export', file, `${WIDGET}@${version}`)
    await run(sealed, 'import', file)
  }

  test('is resolved by the import of what it needed, and by no other import', async () => {
    const requests = [
      `/v1/providers/${WIDGET}/1.0.0/download/linux/amd64`,
      `/v1/providers/${WIDGET}/1.1.0/download/darwin/arm64`,
      `/${EXPLAIN_MISSING_VERSION_PATH}${WIDGET}?${new URLSearchParams({ version: '~> 2.0' })}`,
    ]
    const ids: string[] = []
    for (const path of requests) ids.push((await sealed.request(path)).json().request_id)
    const findResolved = () =>
      Promise.all(ids.map(async (id) => (await open(sealed, 'search', id)).includes('Resolved')))
    expect(await findResolved()).toEqual([false, false, false])
    for (const version of ['1.0.0', '1.1.0']) await transfer(version)
    expect(await findResolved()).toEqual([true, false, false])
    expect(await paste('~> 2.0', sealed)).toMatch(/knows no such version.*terramirror warm/)
    await transfer('2.1.0')
    expect(await paste('~> 2.0', sealed)).toMatch(/Resolved: the mirror offers \S+ 2.1.0 now/)
    expect(await findResolved()).toEqual([true, false, true])
  })

  test('of a changed release is resolved once the change is accepted', async () => {
    const publish = () => origin.publish({ provider: 'acme/changed', version: '1.0.0', platforms: [LINUX] })
    const name = `${REGISTRY_HOST}/acme/changed`
    await publish()
    await mirror.archive(name, '1.0.0', LINUX, withTestToken('blue'))
    await publish()
    await runAdminCommand(mirror, 'refresh', name, '1.0.0')
    expect(await open(mirror, 'search', 'RELEASE_CHANGED')).toContain('refresh the item and accept it')
    await run(mirror, 'refresh', name, '1.0.0', '--accept')
    expect(await open(mirror, 'search', 'RELEASE_CHANGED')).toMatch(/RELEASE_CHANGED Resolved/)
  })
})

test('a version that an imported ban hides gets the remedy for that ban, on its page and for a pasted error', async () => {
  await mirror.reload(configWith({ policy: ban('!= 2.0.0') }))
  await mirror.archive(WIDGET, '1.0.0', LINUX, withTestToken('blue'))
  const file = join(mirror.directory, 'ban.tar')
  await run(mirror, 'export', file, `${WIDGET}@1.0.0`)
  await run(sealed, 'import', file)
  for (const text of [await open(sealed, 'item', `${WIDGET} 2.0.0`), await paste('2.0.0', sealed)]) {
    expect(text).toMatch(/importedBans.versions.*Lift the ban at the mirror that exported it/)
    expect(text).not.toContain('Edit the configuration file')
  }
})
