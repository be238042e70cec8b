import { glob, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { type InProcessTestMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import { TestClock } from '../../fixtures/test-clock.ts'
import { createIdentityConfig, TestJwtSigningKey } from './issuer.ts'
import {
  createTokenConfig,
  fetchDownloadLinks,
  getMetadataPaths,
  getStatusAndErrorCode,
  getTestToken,
  SHARED_REGISTRY_HOST,
  startTwoTeamsOrigin,
  stripLinkSignature,
  twoTeamsConfig,
  withTestToken,
} from './two-teams.ts'

const documents = getMetadataPaths(`${SHARED_REGISTRY_HOST}/red`)
const { index } = documents
const basic = (login: string) => ({ headers: { authorization: `Basic ${Buffer.from(login).toString('base64')}` } })
const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: InProcessTestMirror

beforeAll(async () => {
  origin = opened.use(await startTwoTeamsOrigin())
  mirror = opened.use(await startMirror({ origin, config: twoTeamsConfig() }))
})
afterAll(() => opened.disposeAsync())

describe('a mirror with auth', () => {
  test.each([
    ['CREDENTIALS_MISSING', {}],
    ['TOKEN_UNKNOWN', withTestToken('foreign')],
    ['TOKEN_REVOKED', withTestToken('revoked')],
    ['TOKEN_EXPIRED', withTestToken('expired')],
  ])('responds with 401 %s on every protected route, even for metadata that was just served', async (code, options) => {
    const files = Object.values(
      await fetchDownloadLinks(mirror, `${SHARED_REGISTRY_HOST}/red`, withTestToken('red')),
    ).map(stripLinkSignature)
    for (const path of [...Object.values(documents), ...files, '/', '/docs/limits.md', '/metrics', '/nothing']) {
      for (let round = 0; round < 2; round++) await mirror.request(path, withTestToken('red'))
      const response = await mirror.request(path, options)
      expect([path, response.status, response.json().code]).toEqual([path, 401, code])
      expect(response.headers['www-authenticate']).toMatch(/^Basic .*, Bearer /)
    }
  })

  test.each([
    ['Bearer', index, withTestToken('red')],
    ['bearer in lower case', index, { headers: { authorization: `bearer ${getTestToken('red')}` } }],
    ['the password', index, basic(`anybody:${getTestToken('red')}`)],
    ['the user name alone', index, basic(`${getTestToken('red')}:`)],
    [
      'a part of the path, beside the token of an origin',
      `/t/${getTestToken('red')}${index}`,
      withTestToken('foreign'),
    ],
  ])('accepts a token as %s, and logs its name', async (_, path, options) => {
    const { status, headers } = await mirror.request(path, options)
    expect(status).toBe(200)
    const line = () => mirror.logLines.find(({ requestId }) => requestId === headers['x-request-id'])
    await expect.poll(line).toMatchObject({ caller: 'red' })
  })

  test('accepts a token in the URL path only if it has inPath, and only for protocol routes', async () => {
    expect(await getStatusAndErrorCode(mirror.request(`/t/${getTestToken('blue')}${index}`))).toBe('401 TOKEN_REFUSED')
    for (const path of ['/', '/metrics'])
      expect((await mirror.request(`/t/${getTestToken('red')}${path}`)).status).toBe(401)
  })

  test.each(['/healthz', '/readyz', '/ca.pem', '/ca-bundle.pem', '/any.example/.well-known/terraform.json'])(
    'serves %s without credentials',
    async (path) => {
      for (const options of [{}, withTestToken('revoked')])
        expect((await mirror.request(path, options)).status).toBe(200)
    },
  )

  test('serves metrics only on the admin listener, which rejects client tokens', async () => {
    await mirror.request(index, withTestToken('revoked'))
    expect((await mirror.request('/metrics', withTestToken('red'))).status).toBe(404)
    expect((await requestAdmin(mirror, '//metrics')).text).toContain(
      'terramirror_auth_refusals_total{code="TOKEN_REVOKED"}',
    )
    for (const path of ['//metrics', '/stats']) {
      expect((await requestAdmin(mirror, path, { token: getTestToken('red') })).status).toBe(401)
    }
  })

  test('rejects a token once it expires, even for cached metadata and signed links', async () => {
    const clock = new TestClock()
    const red = createTokenConfig('red', { policy: 'red', expires: new Date(Date.now() + 240_000).toISOString() })
    await using own = await startMirror({ origin, now: clock.now, config: twoTeamsConfig({ tokens: { red } }) })
    const { archive } = await fetchDownloadLinks(own, `${SHARED_REGISTRY_HOST}/red`, withTestToken('red'))
    for (let round = 0; round < 3; round++)
      expect(await getStatusAndErrorCode(own.request(index, withTestToken('red')))).toBe('200')
    clock.advance(240_000)
    expect(await getStatusAndErrorCode(own.request(index, withTestToken('red')))).toBe('401 TOKEN_EXPIRED')
    expect(await getStatusAndErrorCode(own.request(archive))).toBe('401 TOKEN_EXPIRED')
  })

  test('treats an unknown token as anonymous if that is allowed, but rejects revoked and expired tokens', async () => {
    await using own = await startMirror({ origin, config: twoTeamsConfig({ anonymous: 'public' }) })
    for (const options of [{}, withTestToken('foreign')]) {
      expect(
        await getStatusAndErrorCode(
          own.request((await fetchDownloadLinks(own, `${SHARED_REGISTRY_HOST}/acme`, options)).archive),
        ),
      ).toBe('200')
      expect(await getStatusAndErrorCode(own.request(index, options))).toBe('404 PROVIDER_NOT_FOUND')
      expect(await getStatusAndErrorCode(own.request('/sign-in', options))).toBe('401 CREDENTIALS_MISSING')
    }
    expect(await getStatusAndErrorCode(own.request('/sign-in', withTestToken('red')))).toBe('200')
    for (const name of ['revoked', 'expired'])
      expect((await own.index('acme/widget', withTestToken(name))).status).toBe(401)
  })

  test('leaks no secret to logs, errors, metrics, stored files, admin responses or origins', async () => {
    const key = new TestJwtSigningKey().publishAt(origin)
    const jwts = [key.jwt(), key.jwt({ exp: 1 }), key.jwt({ ref: 'other' })]
    const config = twoTeamsConfig({ identities: [createIdentityConfig(origin)], linkKey: 'planted'.repeat(5) })
    await using own = await startMirror({ origin, config })
    const links = Object.values(await fetchDownloadLinks(own, `${SHARED_REGISTRY_HOST}/red`, withTestToken('red')))
    const shown: unknown[] = []
    for (const token of [...['red', 'blue', 'foreign', 'revoked'].map(getTestToken), ...jwts]) {
      for (const path of [index, '/providers/', '/providers/%00', ...links, ...links.map((link) => `${link}/more`)]) {
        for (const response of [
          await own.request(path, basic(`me:${token}`)),
          await own.request(`/t/${token}${path}`),
        ]) {
          shown.push(response.headers, response.body.toString())
        }
      }
      shown.push((await requestAdmin(own, '/stats', { token })).text)
    }
    for (const path of ['//metrics', '/audit', '/stats', '/packages', '/modules', '/origins']) {
      shown.push((await requestAdmin(own, path)).text)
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
