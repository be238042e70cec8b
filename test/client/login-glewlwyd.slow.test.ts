import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { freePort } from '../fixtures/free-port.ts'
import { GLEWLWYD_AUDIENCE, type GlewlwydServer, startGlewlwyd } from '../fixtures/glewlwyd.ts'
import { type InProcessTestMirror, startMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import { hasPrograms } from '../prerequisites.ts'
import { PROGRAM } from '../programs.ts'
import type { TestLaptop } from './laptop.ts'
import { completeCliSignIn, createLaptopForLogin, editStoredLogin } from './login-fixture.ts'

describe.runIf(hasPrograms('glewlwyd'))('login at Glewlwyd', () => {
  const opened = new AsyncDisposableStack()
  let provider: GlewlwydServer
  let mirror: InProcessTestMirror
  let port: number

  beforeAll(async () => {
    port = await freePort()
    provider = opened.use(await startGlewlwyd())
    await provider.addClient({ id: 'terramirror', redirectUris: [`http://localhost:${port}/login`] })
    await provider.addUser({ name: 'alice', email: 'alice@example.test', groups: ['sales', 'engineering'] })
    await provider.addUser({ name: 'bob', email: 'bob@example.test', groups: ['sales'] })
    mirror = opened.use(await startMirror({ origin: opened.use(await startOrigin()) }))
    await writeFile(join(mirror.directory, 'sso.pem'), provider.caPem)
  })
  afterAll(() => opened.disposeAsync())

  function configure(audience: string, claims: object, parameters = {}): Promise<void> {
    const { issuer, address } = provider
    const connection = { address, caFile: 'sso.pem', allowPrivateAddresses: true }
    const identities = [{ name: 'staff', issuer, audience, claims, admin: { role: 'read' }, ...connection }]
    const login = { identity: 'staff', clientId: 'terramirror', ports: [port, port], parameters }
    return mirror.reload({ auth: { identities, login } })
  }

  function logIn(laptop: TestLaptop, user: string, flags: readonly string[] = []) {
    const visit = async (url: string): Promise<void> => {
      const next = await provider.authorize(url, user)
      if (next.startsWith('http:')) await (await fetch(next)).text()
    }
    const child = laptop.start([...PROGRAM, 'login', mirror.url, '--ca-file', 'ca.pem', ...flags])
    return completeCliSignIn(child, { issuer: provider.issuer, visit })
  }

  test.each([[[]], [['--no-browser']]])(
    'login with the flags %j gets an access token, which any command can renew',
    async (flags) => {
      await configure(GLEWLWYD_AUDIENCE, { email: '*@example.test' }, { resource: GLEWLWYD_AUDIENCE })
      await using laptop = await createLaptopForLogin(provider, mirror)
      const { code, output } = await logIn(laptop, 'alice', flags)
      expect(code, output).toBe(0)
      expect(output.includes('enter the code')).toBe(flags.length > 0)
      await editStoredLogin(laptop, { token: 'old', renewAt: 0, expiresAt: 0 })
      expect(await laptop.exec(['true'])).toMatchObject({ code: 0 })
      await editStoredLogin(laptop, { token: 'old', renewAt: 0, expiresAt: 0 })
      expect(await laptop.terramirror(['stats', '--server', mirror.adminUrl])).toMatchObject({ code: 0 })
      expect(await laptop.terramirror(['logout'])).toMatchObject({ code: 0, stderr: '' })
    },
  )

  test("accepts a group member's ID token, and reports a renewal that returns no ID token", async () => {
    await configure('terramirror', { groups: 'engineering' })
    await using laptop = await createLaptopForLogin(provider, mirror)
    expect(await logIn(laptop, 'bob')).toEqual({ code: 1, output: expect.stringContaining('match no identity') })
    expect(await logIn(laptop, 'alice')).toEqual({ code: 0, output: expect.stringContaining('as alice@example.test') })
    await editStoredLogin(laptop, { renewAt: 0 })
    expect(await laptop.exec(['true'])).toMatchObject({ code: 0 })
    await editStoredLogin(laptop, { renewAt: 0, expiresAt: 0 })
    expect((await laptop.exec(['true'])).stderr).toContain('renewed it without an ID token')
  })
})
