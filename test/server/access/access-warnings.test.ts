import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { parse } from 'yaml'
import { runHealthcheck } from '../../../src/healthcheck.ts'
import { getClientCommandName, TestLaptop } from '../../client/laptop.ts'
import { findClients } from '../../clients.ts'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { type InProcessTestMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { runCommand } from '../../fixtures/run-command.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { signInToConsole } from '../ui/console-client.ts'
import { createIdentityConfig, TestJwtSigningKey } from './issuer.ts'
import { createTokenConfig, getTestToken, ISSUER_HOST, SHARED_REGISTRY_HOST } from './two-teams.ts'

const OPENTOFU = 'registry.opentofu.org'
const opened = new AsyncDisposableStack()
const key = new TestJwtSigningKey()
let origin: TestOrigin
let mirror: InProcessTestMirror

beforeAll(async () => {
  origin = opened.use(await startOrigin({ hosts: [SHARED_REGISTRY_HOST, ISSUER_HOST, OPENTOFU] }))
  key.publishAt(origin)
  await origin.publish({ provider: 'blue/widget', version: '1.0.0' })
  mirror = opened.use(await startMirror({ origin }))
})
afterAll(() => opened.disposeAsync())

function configure(entries: object[], strictAccess = false): Promise<void> {
  return mirror.reload({
    strictAccess,
    auth: { identities: entries.map((entry, index) => createIdentityConfig(origin, { name: `id${index}`, ...entry })) },
    policies: { red: { providers: { include: ['*/red/*'] } }, all: { providers: {} } },
    admin: { tokens: { oncall: createTokenConfig('oncall', { role: 'read' }) } },
  })
}

const readSuggestion = async () => parse((await requestAdmin(mirror, '/stats')).json.accessWarnings[0].split('`')[1])
const readBlue = async (claims = {}) =>
  (await mirror.index('blue/widget', { headers: { authorization: `Bearer ${key.jwt(claims)}` } })).status

test("the policy that an access warning suggests limits a publishing job to its team's providers", async () => {
  const release = { policy: undefined, admin: { role: 'publish', addresses: ['a.example/red/*'] } }
  const others = [{ policy: 'all', claims: { repository: 'b/c', ref: '**' } }, { claims: { repository: 'acme/*' } }]
  await configure([release, ...others])
  expect(await readBlue()).toBe(200)
  await configure([{ ...release, ...(await readSuggestion()) }, ...others], true)
  expect(await readBlue()).toBe(404)
})

test('the claim that an access warning suggests rejects only the JWTs that lack it', async () => {
  const guests = { claims: { groups: 'guests' } }
  await configure([guests, { policy: 'all', claims: {} }])
  expect(await readBlue()).toBe(200)
  await configure([guests, { policy: 'all', claims: await readSuggestion() }], true)
  expect([await readBlue(), await readBlue({ groups: ['/staff/a'] })]).toEqual([401, 200])
})

test('the console shows a reload that strictAccess rejected, followed by the current access warnings', async () => {
  await configure([{}, { policy: undefined }])
  const { open } = await signInToConsole(mirror, getTestToken('oncall'))
  await configure([{ policy: undefined }, {}], true)
  expect((await open('')).text).toMatch(/rejected its configuration.*id0 has no policy.*id1 has no policy/s)
  expect(mirror.logText).toContain('new bans and revocations are not in effect')
  await configure([{}], true)
  expect((await open('')).text).not.toContain('has no policy')
  expect(mirror.logText).not.toContain('accessWarnings')
})

test('healthcheck and client-config work after a reload rejected an unsafe rule', async () => {
  await configure([{ policy: undefined }, {}], true)
  const file = join(mirror.directory, 'config.yaml')
  const port = `listen.port=${new URL(mirror.url).port}`
  expect(await runCommand(['config', '--config', file])).toMatchObject({ code: 1 })
  expect(await runCommand(['client-config', '--config', file, '--set', port])).toMatchObject({ code: 0 })
  await runHealthcheck({ config: file, set: [port] })
  expect(process.exitCode).toBeFalsy()
})

test.runIf(hasPrograms('terraform')).each([
  [false, [SHARED_REGISTRY_HOST], /Bypassed the mirror: any download from registry.opentofu.org \(not mirrored/],
  [true, [SHARED_REGISTRY_HOST, OPENTOFU], /this mirror does not serve registry.opentofu.org/],
])(
  'with strictAccess: %s, exec routes %j to the mirror and names the registry that the policy hides',
  async (strictAccess, origins, message) => {
    await mirror.reload({
      strictAccess,
      policy: { providers: { include: `${SHARED_REGISTRY_HOST}/*/*` }, modules: { exclude: '*/*/*/*' } },
    })
    expect((await mirror.request('/v1/client')).json().origins).toEqual(origins)
    const [client] = findClients()
    await using laptop = await TestLaptop.create(client)
    await laptop.useMirror(mirror)
    const cwd = await laptop.project({
      'main.tf.json': JSON.stringify({ terraform: { required_providers: { a: { source: `${OPENTOFU}/acme/a` } } } }),
    })
    const { code, stderr } = await laptop.exec([client ? getClientCommandName(client) : '', 'init'], { cwd })
    expect([code, stderr]).toEqual([1, expect.stringMatching(message)])
  },
)
