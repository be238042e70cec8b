import type { ChildProcess } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { globSync } from 'node:fs'
import { chmod, readFile, stat, writeFile } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { findClients } from '../clients.ts'
import { freePort } from '../fixtures/free-port.ts'
import { type LocalMirror, startMirror } from '../fixtures/mirror-fixture.ts'
import { HOST } from '../fixtures/mirror-workspace.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import { networkMirrorConfig } from '../fixtures/terraform-cli.ts'
import { hasPrograms } from '../prerequisites.ts'
import { PROGRAM } from '../programs.ts'
import { Laptop, requireProviders } from './laptop.ts'
import { CLIENT_ID, RESOURCE, startProvider, type TestProvider } from './oidc-provider.ts'

const opened = new AsyncDisposableStack()
let provider: TestProvider
let mirror: LocalMirror
let port: number

function configure({ identity = {}, login = {}, auth = {} } = {}): Promise<void> {
  const { issuer, address } = provider
  const staff = { name: 'staff', issuer, address, audience: CLIENT_ID, claims: { sub: 'alice' }, caFile: 'sso.pem' }
  const settings = { identity: 'staff', clientId: CLIENT_ID, ports: [port, port], parameters: { prompt: 'consent' } }
  return mirror.reload({
    defaultOrigin: HOST,
    auth: {
      identities: [{ ...staff, allowPrivateAddresses: true, ...identity }],
      login: { ...settings, ...login },
      ...auth,
    },
    policies: { guests: { providers: {} } },
  })
}

/** It trusts the provider but not the mirror. Its browser only notes that it was started. */
async function createLaptop(): Promise<Laptop> {
  const laptop = await Laptop.create()
  await laptop.write({
    'sso.pem': provider.caPem,
    'ca.pem': mirror.caPem,
    'bin/xdg-open': '#!/bin/sh\necho "$1" > "$HOME/opened"\n',
  })
  await chmod(join(laptop.home, 'bin/xdg-open'), 0o755)
  laptop.env.PATH = join(laptop.home, 'bin') + delimiter + laptop.env.PATH
  laptop.env.NODE_EXTRA_CA_CERTS = join(laptop.home, 'sso.pem')
  return laptop
}

/** Visits the page of the provider that a command prints. */
async function signIn(child: ChildProcess, visit = provider.visit): Promise<{ code: number; output: string }> {
  let output = ''
  let visiting: Promise<unknown> | undefined
  const read = (chunk: Buffer): void => {
    output += chunk
    const [url] = new RegExp(`${provider.issuer}/(?:auth|device)\\S*(?=\\s)`).exec(output) ?? []
    if (url !== undefined) visiting ??= visit(url).catch((error) => child.kill() && Promise.reject(error))
  }
  for (const stream of [child.stdout, child.stderr]) stream?.on('data', read)
  const [code] = await once(child, 'close')
  await visiting
  return { code, output }
}

const logIn = (laptop: Laptop, flags = ['--ca-file', 'ca.pem']) =>
  signIn(laptop.start([...PROGRAM, 'login', mirror.url, ...flags]))
const use = (laptop: Laptop) => laptop.exec(['true'], { flags: ['--mirror', mirror.url] })
const loginFiles = (laptop: Laptop) => globSync(join(laptop.home, '.config/terramirror/logins/*/login.json'))

async function editLogin(laptop: Laptop, changes: object): Promise<void> {
  const [file = ''] = loginFiles(laptop)
  await writeFile(file, JSON.stringify({ ...JSON.parse(await readFile(file, 'utf8')), ...changes }))
}

beforeAll(async () => {
  port = await freePort()
  provider = opened.use(await startProvider(port))
  const origin = opened.use(await startOrigin())
  await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
  mirror = opened.use(await startMirror({ origin, config: { defaultOrigin: HOST } }))
  await writeFile(join(mirror.folder, 'sso.pem'), provider.caPem)
})
beforeEach(async () => {
  Object.assign(provider.state, { user: 'alice', isDown: false, renewals: 0, revocations: 0 })
  await configure()
})
afterAll(() => opened.disposeAsync())

describe('login', () => {
  test('is all that other commands need, until logout revokes it', async () => {
    await using laptop = await createLaptop()
    const { code, output } = await logIn(laptop, ['--ca-fingerprint', new X509Certificate(mirror.caPem).fingerprint256])
    expect(code, output).toBe(0)
    expect(output).toContain('as alice')
    expect(await readFile(join(laptop.home, 'opened'), 'utf8')).toContain('code_challenge_method=S256')
    const [file = ''] = loginFiles(laptop)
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
    expect(loginFiles(laptop)).toEqual([])
    expect(provider.state.revocations).toBe(1)
  })

  test('works with a code on another device', async () => {
    await configure({ login: { parameters: {} } })
    await using laptop = await createLaptop()
    const { code, output } = await logIn(laptop, ['--ca-file', 'ca.pem', '--no-browser'])
    expect(code, output).toBe(0)
    expect(output).toMatch(/enter the code [A-Z-]{9}/)
    expect(await use(laptop)).toMatchObject({ code: 0 })
  })

  test('is renewed once by many commands, so that a rotated refresh token is never reused', async () => {
    await using laptop = await createLaptop()
    await logIn(laptop)
    for (const renewals of [1, 2]) {
      await editLogin(laptop, { token: 'old', renewAt: 0, expiresAt: 0 })
      const runs = await Promise.all(Array.from({ length: renewals === 1 ? 5 : 1 }, () => use(laptop)))
      expect(runs.filter(({ code }) => code !== 0)).toEqual([])
      expect(provider.state.renewals).toBe(renewals)
    }
  })

  test('outlasts an outage of the provider until the token expires, and then says what to do', async () => {
    await using laptop = await createLaptop()
    await logIn(laptop)
    provider.state.isDown = true
    await editLogin(laptop, { renewAt: 0 })
    expect(await use(laptop)).toMatchObject({ code: 0 })
    await editLogin(laptop, { expiresAt: 0 })
    const { code, stderr } = await use(laptop)
    expect(code).toBe(1)
    expect(stderr).toMatch(/your login has expired.*HTTP 503.*Run: terramirror login https:/s)
    expect((await laptop.terramirror(['logout', mirror.url])).stderr).toContain('not revoked')
    expect(loginFiles(laptop)).toEqual([])
  })

  test('ignores a redirect that is not its own', async () => {
    await using laptop = await createLaptop()
    const child = laptop.start([...PROGRAM, 'login', mirror.url, '--ca-file', 'ca.pem'])
    const { code, output } = await signIn(child, async (url) => {
      expect((await fetch(`http://127.0.0.1:${port}/login?code=x&state=y`)).status).toBe(404)
      return await provider.visit(url)
    })
    expect(code, output).toBe(0)
  })

  test.each([
    ['the user declines', undefined, {}, 'access_denied'],
    ['the mirror rejects the user', 'bob', {}, 'its claims match no identity'],
    ['the mirror takes the user for a guest', 'bob', { auth: { anonymous: 'guests' } }, 'does not accept bob'],
    ['no token has the audience', 'alice', { identity: { audience: 'other' } }, 'no JWT for the audience other'],
    ['the mirror has no login', 'alice', { auth: { login: undefined } }, 'offers no login'],
  ])('stores nothing if %s', async (_, user, settings, reason) => {
    provider.state.user = user
    await configure(settings)
    await using laptop = await createLaptop()
    expect(await logIn(laptop)).toEqual({ code: 1, output: expect.stringContaining(reason) })
    expect(loginFiles(laptop)).toEqual([])
  })
})

describe('with access tokens that are JWTs', () => {
  beforeEach(() => configure({ identity: { audience: RESOURCE }, login: { parameters: { resource: RESOURCE } } }))

  test('login uses the access token, and says when it cannot be renewed', async () => {
    await using laptop = await createLaptop()
    expect(await logIn(laptop)).toEqual({ code: 0, output: expect.stringContaining('issued no refresh token') })
  })

  test.runIf(hasPrograms('terraform')).each(findClients())(
    'the login of $name is enough for init',
    async ({ program }) => {
      await using laptop = await createLaptop()
      await laptop.write({
        '.terraform.d/exists': '',
        'all.pem': `${mirror.caPem}\n${provider.caPem}`,
        '.terraformrc': networkMirrorConfig(mirror.baseUrl),
      })
      laptop.env.SSL_CERT_FILE = join(laptop.home, 'all.pem')
      const child = laptop.start([program, 'login', '-no-color', new URL(mirror.url).host])
      child.stdin?.end('yes\n')
      expect(await signIn(child)).toEqual({ code: 0, output: expect.stringContaining('Success!') })
      const cwd = await laptop.project({ 'main.tf': requireProviders({ widget: '1.0.0' }) })
      expect(await signIn(laptop.start([program, 'init'], { cwd }))).toMatchObject({ code: 0 })
    },
  )
})

test('service discovery names the other services while the provider is down', async () => {
  provider.state.isDown = true
  expect(Object.keys((await mirror.ask('/.well-known/terraform.json')).json())).toEqual(['modules.v1', 'providers.v1'])
})
