import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { chown, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { sampleClients } from '../clients.ts'
import { freePort } from '../fixtures/free-port.ts'
import { type InProcessTestMirror, startMirror } from '../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import { networkMirrorConfig } from '../fixtures/terraform-cli.ts'
import { hasPrograms, prefers, runsAsRoot } from '../prerequisites.ts'
import { PROGRAM } from '../programs.ts'
import { formatRequiredProviders, type TestLaptop } from './laptop.ts'
import { completeCliSignIn, createLaptopForLogin, editStoredLogin, listLoginFiles } from './login-fixture.ts'
import {
  OIDC_CLIENT_ID,
  OIDC_DESKTOP_CLIENT,
  OIDC_RESOURCE_URL,
  startOidcProvider,
  type TestOidcProvider,
} from './oidc-provider.ts'

const opened = new AsyncDisposableStack()
let provider: TestOidcProvider
let mirror: InProcessTestMirror
let port: number
const hasIpv6 = Object.values(networkInterfaces()).some((each) => each?.some(({ address }) => address === '::1'))

function configure({ identity = {}, login = {}, auth = {} } = {}): Promise<void> {
  const { issuer, address } = provider
  const staff = {
    name: 'staff',
    issuer,
    address,
    audience: OIDC_CLIENT_ID,
    claims: { sub: 'alice' },
    caFile: 'sso.pem',
  }
  const settings = {
    identity: 'staff',
    clientId: OIDC_CLIENT_ID,
    ports: [port, port],
    parameters: { prompt: 'consent' },
  }
  return mirror.reload({
    defaultOrigin: REGISTRY_HOST,
    auth: {
      identities: [{ ...staff, allowPrivateAddresses: true, ...identity }],
      login: { ...settings, ...login },
      ...auth,
    },
    policies: { guests: { providers: {} } },
  })
}

const logIn = (laptop: TestLaptop, flags = ['--ca-file', 'ca.pem']) =>
  completeCliSignIn(laptop.start([...PROGRAM, 'login', mirror.url, ...flags]), provider)
const use = (laptop: TestLaptop) => laptop.exec(['true'], { flags: ['--mirror', mirror.url] })
/** Names the account, but no mirror accepts it. */
const OLD_TOKEN = `old.${Buffer.from('{"sub":"alice"}').toString('base64url')}`
const expire = (laptop: TestLaptop, more = {}) =>
  editStoredLogin(laptop, { token: OLD_TOKEN, renewAt: 0, expiresAt: 0, ...more })

beforeAll(async () => {
  port = await freePort()
  provider = opened.use(await startOidcProvider(port))
  const origin = opened.use(await startOrigin())
  await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
  mirror = opened.use(await startMirror({ origin, config: { defaultOrigin: REGISTRY_HOST } }))
  await writeFile(join(mirror.directory, 'sso.pem'), provider.caPem)
})
beforeEach(async () => {
  Object.assign(provider.state, { user: 'alice', failures: [], renewals: 0, revocations: 0 })
  await configure()
})
afterAll(() => opened.disposeAsync())

describe('login', () => {
  test('one login authenticates all other commands, until logout revokes it', async () => {
    await using laptop = await createLaptopForLogin(provider, mirror)
    const { code, output } = await logIn(laptop, ['--ca-fingerprint', new X509Certificate(mirror.caPem).fingerprint256])
    expect(code, output).toBe(0)
    expect(output).toContain('as alice')
    expect(await readFile(join(laptop.home, 'opened'), 'utf8')).toContain('code_challenge_method=S256')
    const [file = ''] = listLoginFiles(laptop)
    expect((await stat(file)).mode & 0o777).toBe(0o600)
    const { token, refreshToken } = JSON.parse(await readFile(file, 'utf8'))
    for (const secret of [token, refreshToken]) expect(output + mirror.logText).not.toContain(secret)

    expect(await use(laptop)).toMatchObject({ code: 0 })
    const printed = await laptop.terramirror(['client-config', '--protocol', 'host', '--mirror', mirror.url])
    expect(printed.stdout).toContain('host "other.example.test"')
    expect(provider.state.renewals).toBe(0)
    laptop.env.TERRAMIRROR_TOKEN = 'wrong'
    expect((await use(laptop)).stderr).toContain('The token came from TERRAMIRROR_TOKEN')

    expect(await laptop.terramirror(['logout', new URL(mirror.url).host])).toMatchObject({ code: 0, stderr: '' })
    expect(listLoginFiles(laptop)).toEqual([])
    expect(provider.state.revocations).toBe(1)
  })

  test('--no-browser signs in with a device code', async () => {
    await configure({ login: { parameters: {} } })
    await using laptop = await createLaptopForLogin(provider, mirror)
    const { code, output } = await logIn(laptop, ['--ca-file', 'ca.pem', '--no-browser'])
    expect(code, output).toBe(0)
    expect(output).toMatch(/enter the code [A-Z-]{9}/)
    expect(await use(laptop)).toMatchObject({ code: 0 })
  })

  test('concurrent commands renew a login only once, so a rotated refresh token is never reused', async () => {
    await using laptop = await createLaptopForLogin(provider, mirror)
    await logIn(laptop)
    for (const renewals of [1, 2]) {
      await expire(laptop)
      const runs = await Promise.all(Array.from({ length: renewals === 1 ? 5 : 1 }, () => use(laptop)))
      expect(runs.filter(({ code }) => code !== 0)).toEqual([])
      expect(provider.state.renewals).toBe(renewals)
    }
  })

  test('a login survives a brief provider outage, and a failed renewal says to log in again', async () => {
    await using laptop = await createLaptopForLogin(provider, mirror)
    await logIn(laptop)
    provider.state.failures = [503]
    await editStoredLogin(laptop, { renewAt: 0 })
    expect(await use(laptop)).toMatchObject({ code: 0 })
    provider.state.failures = [503, 429]
    await expire(laptop)
    expect(await use(laptop)).toMatchObject({ code: 0 })
    expect(provider.state.renewals).toBe(1)
    provider.state.failures = [403, 503]
    await expire(laptop)
    const { code, stderr } = await use(laptop)
    expect(code).toBe(1)
    expect(stderr).toMatch(/your login has expired.*HTTP 403.*Run: terramirror login https:/s)
    expect((await laptop.terramirror(['logout', mirror.url])).stderr).toContain('not revoked')
    expect(listLoginFiles(laptop)).toEqual([])
  })

  test('ignores a browser redirect with the wrong state', async () => {
    await using laptop = await createLaptopForLogin(provider, mirror)
    const child = laptop.start([...PROGRAM, 'login', mirror.url, '--ca-file', 'ca.pem'])
    const visit = async (url: string) => {
      for (const host of hasIpv6 ? ['127.0.0.1', '[::1]'] : ['127.0.0.1']) {
        expect((await fetch(`http://${host}:${port}/login?code=x&state=y`)).status).toBe(404)
      }
      return await provider.visit(url)
    }
    const { code, output } = await completeCliSignIn(child, { ...provider, visit })
    expect(code, output).toBe(0)
  })

  test.runIf(runsAsRoot())(
    'login files that root creates or renews still belong to the owner of the home directory',
    async () => {
      await using laptop = await createLaptopForLogin(provider, mirror)
      await chown(laptop.home, 65_534, 65_534)
      await logIn(laptop)
      await expire(laptop)
      expect(await use(laptop)).toMatchObject({ code: 0 })
      expect(provider.state.renewals).toBe(1)
      const config = join(laptop.home, '.config')
      for (const name of ['.', ...(await readdir(config, { recursive: true }))])
        expect([name, (await stat(join(config, name))).uid]).toEqual([name, 65_534])
    },
  )

  test.runIf(prefers('IPv6', hasIpv6))('does not use a port that another program has for IPv6', async () => {
    await using laptop = await createLaptopForLogin(provider, mirror)
    await using other = createServer().listen(port, '::1')
    await once(other, 'listening')
    expect(await logIn(laptop)).toEqual({ code: 1, output: expect.stringContaining('are in use') })
  })

  test('works with a desktop client that has a secret and no device flow, as at Google', async () => {
    const { id: clientId, secret: publicClientSecret } = OIDC_DESKTOP_CLIENT
    await configure({ identity: { audience: clientId }, login: { clientId, publicClientSecret } })
    await using laptop = await createLaptopForLogin(provider, mirror)
    const { code, output } = await logIn(laptop, ['--ca-file', 'ca.pem', '--no-browser'])
    expect(code, output).toBe(0)
    expect(output).toContain(`ssh -L ${port}:`)
    await expire(laptop)
    expect(await use(laptop)).toMatchObject({ code: 0 })
    expect(await laptop.terramirror(['logout'])).toMatchObject({ code: 0, stderr: '' })
    expect(provider.state).toMatchObject({ renewals: 1, revocations: 1 })
  })

  test('makes its mirror the default until logout, and never falls back to another', async () => {
    await using laptop = await createLaptopForLogin(provider, mirror)
    await logIn(laptop)
    const { host } = new URL(mirror.url)
    const nested = await laptop.exec([...PROGRAM, 'install', 'tofu@1.0.0', '--dir', '.'])
    expect(nested.stderr).toContain(`${host} does not serve tofu`)
    expect((await laptop.terramirror(['client-config'])).stdout).toContain(mirror.baseUrl)
    expect((await laptop.terramirror(['client-config', '--set', 'listen.port=1'])).stdout).toContain('localhost:1/')
    const named = await laptop.exec(['true'], { env: { TERRAMIRROR_URL: 'https://localhost:1/' } })
    expect(named.stderr).toMatch(/^terramirror: cannot use the mirror https:\/\/localhost:1\/.*\n$/)
    expect((await laptop.terramirror(['logout', 'other.example.test'])).stdout).toContain('not logged in')

    await expire(laptop, { refreshToken: 'revoked' })
    const { code, stderr } = await laptop.exec(['true'])
    expect(code).toBe(1)
    expect(stderr).toMatch(/login has expired.*default because you logged in.*--local/s)
    expect(await laptop.readBuiltInMirrorState()).toBeUndefined()
    expect(await laptop.exec(['true'], { flags: ['--local'] })).toMatchObject({ code: 0 })
    expect(await laptop.readBuiltInMirrorState()).toBeDefined()

    await rm(listLoginFiles(laptop)[0] ?? '')
    expect((await laptop.terramirror(['logout'])).stdout).toBe(`Logged out of ${mirror.url}.\n`)
    expect(await laptop.exec(['true'])).toMatchObject({ code: 0 })
  })

  test('a login from an older release is renewed, but does not become the default', async () => {
    await using laptop = await createLaptopForLogin(provider, mirror)
    await logIn(laptop)
    await rm(join(laptop.home, '.config/terramirror/logins/default'))
    await expire(laptop, { kind: undefined, scopes: undefined, parameters: undefined })
    expect(await use(laptop)).toMatchObject({ code: 0 })
    expect((await laptop.terramirror(['logout'])).stderr).toContain("name the mirror's URL")
  })

  test.each([
    ['the user declines', undefined, {}, 'access_denied'],
    ['the mirror rejects the user', 'bob', {}, 'its claims match no identity'],
    ['the mirror admits guests, but not the user', 'bob', { auth: { anonymous: 'guests' } }, 'match no identity'],
    ['no token has the audience', 'alice', { identity: { audience: 'other' } }, 'no JWT for the audience other'],
    ['the mirror has no login', 'alice', { auth: { login: undefined } }, 'offers no login'],
  ])('no login is stored if %s', async (_, user, settings, reason) => {
    provider.state.user = user
    await configure(settings)
    await using laptop = await createLaptopForLogin(provider, mirror)
    expect(await logIn(laptop)).toEqual({ code: 1, output: expect.stringContaining(reason) })
    expect(listLoginFiles(laptop)).toEqual([])
  })
})

describe('login with JWT access tokens', () => {
  beforeEach(() =>
    configure({ identity: { audience: OIDC_RESOURCE_URL }, login: { parameters: { resource: OIDC_RESOURCE_URL } } }),
  )

  test('login uses the access token, and says when it cannot be renewed', async () => {
    await using laptop = await createLaptopForLogin(provider, mirror)
    expect(await logIn(laptop)).toEqual({ code: 0, output: expect.stringContaining('issued no refresh token') })
  })

  test('a renewal sends the resource parameter again', async () => {
    const parameters = { resource: OIDC_RESOURCE_URL, prompt: 'consent' }
    await configure({ identity: { audience: OIDC_RESOURCE_URL }, login: { parameters } })
    await using laptop = await createLaptopForLogin(provider, mirror)
    await logIn(laptop, ['--ca-file', 'ca.pem', '--no-browser'])
    await expire(laptop)
    expect(await use(laptop)).toMatchObject({ code: 0 })
  })

  test.runIf(hasPrograms('terraform')).each(sampleClients())(
    'the login command of $name itself is enough to run init through the mirror',
    async ({ program }) => {
      // These clients omit `resource` from the token request. Without `openid`, the provider does not need it.
      const login = { scopes: ['mirror'], parameters: { resource: OIDC_RESOURCE_URL } }
      await configure({ identity: { audience: OIDC_RESOURCE_URL }, login })
      await using laptop = await createLaptopForLogin(provider, mirror)
      await laptop.write({
        '.terraform.d/exists': '',
        'all.pem': `${mirror.caPem}\n${provider.caPem}`,
        '.terraformrc': networkMirrorConfig(mirror.baseUrl),
      })
      laptop.env.SSL_CERT_FILE = join(laptop.home, 'all.pem')
      const child = laptop.start([program, 'login', '-no-color', new URL(mirror.url).host])
      child.stdin?.end('yes\n')
      expect(await completeCliSignIn(child, provider)).toEqual({ code: 0, output: expect.stringContaining('Success!') })
      const cwd = await laptop.project({ 'main.tf': formatRequiredProviders({ widget: '1.0.0' }) })
      expect(await completeCliSignIn(laptop.start([program, 'init'], { cwd }), provider)).toMatchObject({ code: 0 })
    },
  )
})

test('service discovery still lists modules and providers while the OIDC provider is down', async () => {
  provider.state.failures = Array(100).fill(503)
  expect(Object.keys((await mirror.request('/.well-known/terraform.json')).json())).toEqual([
    'modules.v1',
    'providers.v1',
  ])
})
