import { glob, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { askAdmin } from '../../fixtures/admin-client.ts'
import { type LocalMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import { TestClock } from '../../fixtures/test-clock.ts'
import { IssuerKey, identityEntry } from './issuer.ts'
import {
  as,
  documentsOf,
  HOST,
  linksOf,
  resultOf,
  startTeamsOrigin,
  tokenEntry,
  tokenOf,
  twoTeams,
  unsigned,
} from './two-teams.ts'

const documents = documentsOf(`${HOST}/red`)
const { index } = documents
const basic = (login: string) => ({ headers: { authorization: `Basic ${Buffer.from(login).toString('base64')}` } })
const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: LocalMirror

beforeAll(async () => {
  origin = opened.use(await startTeamsOrigin())
  mirror = opened.use(await startMirror({ origin, config: twoTeams() }))
})
afterAll(() => opened.disposeAsync())

describe('a mirror with auth', () => {
  test.each([
    ['CREDENTIALS_MISSING', {}],
    ['TOKEN_UNKNOWN', as('foreign')],
    ['TOKEN_REVOKED', as('revoked')],
    ['TOKEN_EXPIRED', as('expired')],
  ])('responds with 401 %s on every protected route, even for metadata that was just served', async (code, options) => {
    const files = Object.values(await linksOf(mirror, `${HOST}/red`, as('red'))).map(unsigned)
    for (const path of [...Object.values(documents), ...files, '/', '/docs/limits.md', '/metrics', '/nothing']) {
      for (let round = 0; round < 2; round++) await mirror.request(path, as('red'))
      const response = await mirror.request(path, options)
      expect([path, response.status, response.json().code]).toEqual([path, 401, code])
      expect(response.headers['www-authenticate']).toMatch(/^Basic .*, Bearer /)
    }
  })

  test.each([
    ['Bearer', index, as('red')],
    ['bearer in lower case', index, { headers: { authorization: `bearer ${tokenOf('red')}` } }],
    ['the password', index, basic(`anybody:${tokenOf('red')}`)],
    ['the user name alone', index, basic(`${tokenOf('red')}:`)],
    ['a part of the path, beside the token of an origin', `/t/${tokenOf('red')}${index}`, as('foreign')],
  ])('accepts a token as %s, and logs its name', async (_, path, options) => {
    const { status, headers } = await mirror.request(path, options)
    expect(status).toBe(200)
    const line = () => mirror.logLines.find(({ requestId }) => requestId === headers['x-request-id'])
    await expect.poll(line).toMatchObject({ caller: 'red' })
  })

  test('accepts a token in the URL path only if it has inPath, and only for protocol routes', async () => {
    expect(await resultOf(mirror.request(`/t/${tokenOf('blue')}${index}`))).toBe('401 TOKEN_REFUSED')
    for (const path of ['/', '/metrics']) expect((await mirror.request(`/t/${tokenOf('red')}${path}`)).status).toBe(401)
  })

  test.each(['/healthz', '/readyz', '/ca.pem', '/ca-bundle.pem', '/any.example/.well-known/terraform.json'])(
    'serves %s without credentials',
    async (path) => {
      for (const options of [{}, as('revoked')]) expect((await mirror.request(path, options)).status).toBe(200)
    },
  )

  test('serves metrics only on the admin listener, which rejects client tokens', async () => {
    await mirror.request(index, as('revoked'))
    expect((await mirror.request('/metrics', as('red'))).status).toBe(404)
    expect((await askAdmin(mirror, '//metrics')).text).toContain(
      'terramirror_auth_refusals_total{code="TOKEN_REVOKED"}',
    )
    for (const path of ['//metrics', '/stats']) {
      expect((await askAdmin(mirror, path, { token: tokenOf('red') })).status).toBe(401)
    }
  })

  test('rejects a token once it expires, even for cached metadata and signed links', async () => {
    const clock = new TestClock()
    const red = tokenEntry('red', { expires: new Date(Date.now() + 240_000).toISOString() })
    await using own = await startMirror({ origin, now: clock.now, config: twoTeams({ tokens: { red } }) })
    const { archive } = await linksOf(own, `${HOST}/red`, as('red'))
    for (let round = 0; round < 3; round++) expect(await resultOf(own.request(index, as('red')))).toBe('200')
    clock.advance(240_000)
    expect(await resultOf(own.request(index, as('red')))).toBe('401 TOKEN_EXPIRED')
    expect(await resultOf(own.request(archive))).toBe('401 TOKEN_EXPIRED')
  })

  test('treats an unknown token as anonymous if that is allowed, but rejects revoked and expired tokens', async () => {
    await using own = await startMirror({ origin, config: twoTeams({ anonymous: 'public' }) })
    for (const options of [{}, as('foreign')]) {
      expect(await resultOf(own.request((await linksOf(own, `${HOST}/acme`, options)).archive))).toBe('200')
      expect(await resultOf(own.request(index, options))).toBe('404 PROVIDER_NOT_FOUND')
      expect(await resultOf(own.request('/sign-in', options))).toBe('401 CREDENTIALS_MISSING')
    }
    expect(await resultOf(own.request('/sign-in', as('red')))).toBe('200')
    for (const name of ['revoked', 'expired']) expect((await own.index('acme/widget', as(name))).status).toBe(401)
  })

  test('leaks no secret to logs, errors, metrics, stored files, admin responses or origins', async () => {
    const key = new IssuerKey().publishAt(origin)
    const jwts = [key.jwt(), key.jwt({ exp: 1 }), key.jwt({ ref: 'other' })]
    const config = twoTeams({ identities: [identityEntry(origin)], linkKey: 'planted'.repeat(5) })
    await using own = await startMirror({ origin, config })
    const links = Object.values(await linksOf(own, `${HOST}/red`, as('red')))
    const shown: unknown[] = []
    for (const token of [...['red', 'blue', 'foreign', 'revoked'].map(tokenOf), ...jwts]) {
      for (const path of [index, '/providers/', '/providers/%00', ...links, ...links.map((link) => `${link}/more`)]) {
        for (const response of [
          await own.request(path, basic(`me:${token}`)),
          await own.request(`/t/${token}${path}`),
        ]) {
          shown.push(response.headers, response.body.toString())
        }
      }
      shown.push((await askAdmin(own, '/stats', { token })).text)
    }
    for (const path of ['//metrics', '/audit', '/stats', '/packages', '/modules', '/origins']) {
      shown.push((await askAdmin(own, path)).text)
    }
    await own.reload(config)
    await own.restart()
    for await (const file of glob('**', { cwd: own.dataDir })) {
      shown.push(await readFile(join(own.dataDir, file), 'latin1').catch(() => ''))
    }
    const text = JSON.stringify([shown, own.logText, origin.requests])
    const signatures = links.map((link) => /\/~[^/]+\.([^/]+)/.exec(link)?.[1] ?? '')
    const secrets = ['planted', ...jwts.flatMap((jwt) => jwt.split('.').slice(1)), ...signatures]
    expect(secrets.filter((secret) => text.includes(secret))).toEqual([])
  })
})

test.each([
  [['127.0.0.0/8'], '192.0.2.7'],
  [[], '127.0.0.1'],
])(
  'with the trusted proxies %j, the log names the client %s, also for repeated requests',
  async (trustedProxies, client) => {
    await using own = await startMirror({ origin, config: { listen: { port: 0, trustedProxies } } })
    const headers = { connection: 'keep-alive', 'x-forwarded-for': '198.51.100.1, 192.0.2.7, 127.0.0.9' }
    for (const more of [{}, {}, {}, { cookie: 'a' }]) await own.request(index, { headers: { ...headers, ...more } })
    const clients = () => own.logLines.filter(({ msg }) => msg === 'request').map((line) => line.client)
    await expect.poll(clients).toEqual(Array(4).fill(client))
  },
)
