import { execFile } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { gitClientEnv } from '../../fixtures/git-client.ts'
import { TestGitRepository } from '../../fixtures/git-source-fixture.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { findGitHttpBackend } from '../../fixtures/origin/git-host.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { BASE_ENV } from '../../programs.ts'
import { getTestToken, SHARED_REGISTRY_HOST, twoTeamsConfig, withTestToken } from './two-teams.ts'

describe.runIf(findGitHttpBackend())('git access policies for two teams', () => {
  const opened = new AsyncDisposableStack()
  let origin: TestOrigin
  let mirror: TestMirror

  beforeAll(async () => {
    origin = opened.use(await startOrigin())
    const repository = opened.use(await TestGitRepository.create())
    await repository.commit({ 'main.tf': '# net\n' }, { tag: 'v1.0.0' })
    for (const team of ['red', 'blue']) origin.serveGit(`${team}/net`, repository)
    const policy = (team: string) => ({
      git: { include: [`${SHARED_REGISTRY_HOST}/git/${team}/*`, `${SHARED_REGISTRY_HOST}/git/gone/*`] },
    })
    const config = {
      ...twoTeamsConfig({ anonymous: 'refuse' }),
      policies: { red: policy('red'), blue: policy('blue'), none: {} },
      git: { [SHARED_REGISTRY_HOST]: { include: ['git/red/*', 'git/blue/*'], address: origin.address } },
      hosts: { [SHARED_REGISTRY_HOST]: { caFile: './origin-ca.pem' } },
    }
    mirror = opened.use(await startMirror({ origin, config }))
  })
  afterAll(() => opened.disposeAsync())

  async function clone(name: string, team: string, base = mirror.url.replace('//', `//me:${getTestToken(name)}@`)) {
    const env = { ...BASE_ENV, ...(await gitClientEnv(mirror, mirror.directory)) }
    const url = `${base}git/${SHARED_REGISTRY_HOST}/git/${team}/net.git`
    await promisify(execFile)('git', ['clone', url, randomUUID()], { cwd: mirror.directory, env })
  }

  test.each([
    ['red', 'blue'],
    ['blue', 'red'],
  ])(
    'team %s can clone its repository, and team %s can neither clone it nor tell that it exists',
    async (owner, other) => {
      await clone(owner, owner)
      origin.reset()
      await expect(clone(other, owner)).rejects.toThrow(/does not serve/)
      for (const [method, end] of [
        ['GET', 'info/refs?service=git-upload-pack'],
        ['POST', 'git-upload-pack'],
      ] as const) {
        const responses = new Set<string>()
        for (const name of [`${owner}/net`, `${owner}/absent`, 'gone/net']) {
          const { status, body } = await mirror.request(
            `/git/${SHARED_REGISTRY_HOST}/git/${name}.git/${end}`,
            withTestToken(other, { method }),
          )
          responses.add(`${status} ${body.toString().replace(name, '')}`)
        }
        expect([...responses]).toEqual([expect.stringMatching(/^404 /)])
      }
      expect(origin.requests).toEqual([])
    },
  )

  test('git prints why its token was rejected', async () => {
    await expect(clone('revoked', 'red')).rejects.toThrow(/remote: terramirror: the token was revoked/)
  })

  test('the admin API shows which of the used repositories a policy hides', async () => {
    await clone('red', 'red', `${mirror.url}t/${getTestToken('red')}/`)
    const address = `git::https://${SHARED_REGISTRY_HOST}/git/red/net`
    expect((await requestAdmin(mirror, '/policy?policy=blue')).json.items).toContainEqual(
      expect.objectContaining({ item: address }),
    )
    const { summary } = (await requestAdmin(mirror, `/explain?address=${address}&policy=none`)).json
    expect(summary).toContain('is hidden by policies.none.git')
  })
})
