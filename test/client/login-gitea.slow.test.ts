import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { GitFetcher } from '../../src/server/upstream/git/git-fetcher.ts'
import { REVALIDATE_GIT_REFS_HEADER } from '../../src/terraform/protocol/git-rules.ts'
import { freePort } from '../fixtures/free-port.ts'
import { type GiteaServer, startGitea } from '../fixtures/gitea.ts'
import { type InProcessTestMirror, startMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import { hasPrograms } from '../prerequisites.ts'
import { PROGRAM } from '../programs.ts'
import { completeCliSignIn, createLaptopForLogin, editStoredLogin } from './login-fixture.ts'

/** Gitea stores the latest nonce of each person and client, and puts it into every later ID token. */
describe.runIf(hasPrograms('gitea', 'git'))('sign-in at Gitea', () => {
  const opened = new AsyncDisposableStack()
  let gitea: GiteaServer
  let mirror: InProcessTestMirror

  beforeAll(async () => {
    gitea = opened.use(await startGitea())
    mirror = opened.use(await startMirror({ origin: opened.use(await startOrigin()) }))
    await writeFile(join(mirror.directory, 'sso.pem'), gitea.caPem)
    await gitea.create('orgs', { username: 'acme' })
  }, 120_000)
  afterAll(() => opened.disposeAsync())

  /** Registers a new client, so that Gitea has no stored nonce. */
  async function configure(): Promise<void> {
    const port = await freePort()
    const { client_id: clientId } = await gitea.create('user/applications/oauth2', {
      name: 'terramirror',
      confidential_client: false,
      redirect_uris: [`http://localhost:${port}/login`, `${mirror.url}callback`],
    })
    const connection = { issuer: gitea.issuer, address: gitea.address, caFile: 'sso.pem', allowPrivateAddresses: true }
    const identities = [{ name: 'staff', audience: clientId, claims: { groups: 'acme:owners' }, ...connection }]
    const scopes = ['openid', 'email', 'groups']
    const login = { identity: 'staff', clientId, scopes, ports: [port, port], browser: {} }
    await mirror.reload({ auth: { identities, login } })
  }

  async function signInWithBrowser(edit = (url: string) => url) {
    const { headers } = await mirror.request('/sso')
    const { search } = new URL(await gitea.authorize(edit(`${headers.location}`)))
    const cookie = `${headers['set-cookie']}`.replace(/;.*/, '')
    return await mirror.request(`/callback${search}`, { headers: { cookie } })
  }

  test('login works after a browser sign-in, and is renewed after the next one', async () => {
    await configure()
    await using laptop = await createLaptopForLogin(gitea, mirror)
    expect((await signInWithBrowser()).status).toBe(303)
    const child = laptop.start([...PROGRAM, 'login', mirror.url, '--ca-file', 'ca.pem'])
    const visit = async (url: string) => (await fetch(await gitea.authorize(url))).text()
    expect(await completeCliSignIn(child, { issuer: gitea.issuer, visit })).toEqual({
      code: 0,
      output: expect.stringContaining('as alice@example.test'),
    })
    expect((await signInWithBrowser()).status).toBe(303)
    await editStoredLogin(laptop, { token: 'old', renewAt: 0, expiresAt: 0 })
    expect(await laptop.exec(['true'])).toMatchObject({ code: 0 })
  })

  test.each([
    ['no nonce', ''],
    ['another nonce', '&nonce=other'],
  ])('a browser gets no session for an ID token with %s', async (_, parameter) => {
    await configure()
    const response = await signInWithBrowser((url) => url.replace(/&nonce=[^&]+/, parameter))
    expect(response.json()).toMatchObject({ code: 'SIGN_IN_FAILED', error: expect.stringContaining('"nonce"') })
  })

  // This is not about signing in, but a second Gitea would take long to start.
  test('checks of a repository at Gitea find a new commit, a moved tag and a revoked token', async () => {
    const { host } = new URL(gitea.issuer)
    await gitea.create('orgs/acme/repos', { name: 'net', private: true, auto_init: true, default_branch: 'main' })
    const tag = () => gitea.create('repos/acme/net/tags', { tag_name: 'latest', target: 'main', message: 'annotated' })
    await tag()
    const { sha1: token } = await gitea.create('users/alice/tokens', { name: 'mirror', scopes: ['read:repository'] })
    const git = { [host]: { include: ['acme/*'], address: gitea.address } }
    await mirror.reload({ git, hosts: { [host]: { token, caFile: 'sso.pem' } } })
    // A new git host needs a restart.
    await mirror.restart()
    const path = `/git/${host}/acme/net.git/info/refs?service=git-upload-pack`
    const check = () => mirror.request(path, { headers: { [REVALIDATE_GIT_REFS_HEADER]: 'true' } })
    using connect = vi.spyOn(GitFetcher.prototype, 'connect')
    const expectChecksWithoutGit = async () => {
      await check()
      connect.mockClear()
      expect((await check()).headers['terramirror-cache']).toBe('hit')
      expect(connect).not.toHaveBeenCalled()
    }
    await check()

    await expectChecksWithoutGit()
    const { commit } = await gitea.create('repos/acme/net/contents/main.tf', { content: btoa('# two') })
    expect(String((await check()).body)).toContain(`${commit.sha} refs/heads/main`)

    await expectChecksWithoutGit()
    await gitea.delete('repos/acme/net/tags/latest')
    await tag()
    expect(String((await check()).body)).toContain(`${commit.sha} refs/tags/latest^{}`)

    await expectChecksWithoutGit()
    await gitea.delete('users/alice/tokens/mirror')
    expect((await check()).headers['terramirror-cache']).toBe('stale')
    expect(await mirror.metrics()).toContain(`terramirror_origin_failing{origin="git::${host}"} 1`)
  })
})
