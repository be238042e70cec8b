import { afterAll, beforeAll, expect, test } from 'vitest'
import { parse } from 'yaml'
import { commandOf, Laptop } from '../../client/laptop.ts'
import { findClients } from '../../clients.ts'
import { askAdmin } from '../../fixtures/admin-client.ts'
import { type LocalMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { signIn } from '../ui/console-client.ts'
import { IssuerKey, identityEntry } from './issuer.ts'
import { HOST, ISSUER_HOST, tokenEntry, tokenOf } from './two-teams.ts'

const OPENTOFU = 'registry.opentofu.org'
const opened = new AsyncDisposableStack()
const key = new IssuerKey()
let origin: TestOrigin
let mirror: LocalMirror

beforeAll(async () => {
  origin = opened.use(await startOrigin({ hosts: [HOST, ISSUER_HOST, OPENTOFU] }))
  key.publishAt(origin)
  await origin.publish({ provider: 'blue/widget', version: '1.0.0' })
  mirror = opened.use(await startMirror({ origin }))
})
afterAll(() => opened.disposeAsync())

function configure(entries: object[], strictAccess = false): Promise<void> {
  return mirror.reload({
    strictAccess,
    auth: { identities: entries.map((entry, index) => identityEntry(origin, { name: `id${index}`, ...entry })) },
    policies: { red: { providers: { include: ['*/red/*'] } }, all: { providers: {} } },
    admin: { tokens: { oncall: tokenEntry('oncall', { role: 'read' }) } },
  })
}

const readSuggestion = async () => parse((await askAdmin(mirror, '/stats')).json.accessWarnings[0].split('`')[1])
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
  const { open } = await signIn(mirror, tokenOf('oncall'))
  await configure([{ policy: undefined }, {}], true)
  expect((await open('')).text).toMatch(/was rejected.*id0 has no policy.*no change.*id1 has no policy/s)
  expect(mirror.logText).toContain('new bans and revocations are not in effect')
  await configure([{}], true)
  expect((await open('')).text).not.toContain('has no policy')
  expect(mirror.logText).not.toContain('accessWarnings')
})

test.runIf(hasPrograms('terraform')).each([
  [false, [HOST], /Bypassed the mirror: any download from registry.opentofu.org \(not mirrored/],
  [true, [HOST, OPENTOFU], /this mirror does not serve registry.opentofu.org/],
])(
  'with strictAccess: %s, exec routes %j to the mirror and names the registry that the policy hides',
  async (strictAccess, origins, message) => {
    await mirror.reload({
      strictAccess,
      policy: { providers: { include: `${HOST}/*/*` }, modules: { exclude: '*/*/*/*' } },
    })
    expect((await mirror.request('/v1/client')).json().origins).toEqual(origins)
    const [client] = findClients()
    await using laptop = await Laptop.create(client)
    await laptop.useMirror(mirror)
    const cwd = await laptop.project({
      'main.tf.json': JSON.stringify({ terraform: { required_providers: { a: { source: `${OPENTOFU}/acme/a` } } } }),
    })
    const { code, stderr } = await laptop.exec([client ? commandOf(client) : '', 'init'], { cwd })
    expect([code, stderr]).toEqual([1, expect.stringMatching(message)])
  },
)
