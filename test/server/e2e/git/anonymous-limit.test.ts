import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { fetchModuleFiles } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { RecordedRequest } from '../../../fixtures/origin/origin-request.ts'
import { startForwardProxy } from '../../../fixtures/proxy-fixture.ts'

const FORGE = 'forge.example.test'
const FILES = { 'main.tf': '# net\n' }
const MODULE = 'registry.terraform.io/acme/net/aws'
const UNAUTHORIZED = { status: 401, headers: { 'www-authenticate': 'Basic realm="GitHub"' } }

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let proxy: string

const isAnonymous = ({ headers }: RecordedRequest) => headers.authorization === undefined
const limitOneFetch = () => origin.fault({ method: 'POST', when: isAnonymous, times: 1 }, UNAUTHORIZED)

function config(hosts = {}) {
  const upstream = { retries: 0, proxy, caFile: './origin-ca.pem', metadataTimeout: '60s' }
  return { upstream, hosts, git: { [FORGE]: { include: ['**'] } } }
}

const locateOnce = (mirror: TestMirror, version = '1.0.0') =>
  mirror.request(`/v1/modules/${MODULE}/${version}/download`)
const start = (hosts = {}) => startMirror({ origin, config: config(hosts) })

function expectAdviceToSetToken({ logLines, logText }: TestMirror): void {
  const warnings = logLines.filter(({ level }) => level === 'warn').map(({ msg }) => msg)
  expect(warnings).toContainEqual(expect.stringContaining(`anonymous clients; set hosts.${FORGE}.token`))
  expect(logText).not.toMatch(/useHostCredentials|private or deleted/)
}

describe.runIf(findGitHttpBackend())('a 401 from a git host to an anonymous fetch', () => {
  beforeAll(async () => {
    origin = opened.use(await startOrigin({ hosts: ['registry.terraform.io', FORGE] }))
    proxy = `http://127.0.0.1:${opened.use(await startForwardProxy(origin.port)).port}`
    const net = opened.use(await TestGitRepository.create())
    const commit = await net.commit(FILES)
    origin.serveGit('net', net)
    origin.publishModule({
      module: MODULE,
      version: '1.0.0',
      location: `git::https://${FORGE}/git/net.git?ref=${commit}`,
    })
  })
  afterAll(() => opened.disposeAsync())
  beforeEach(() => origin.reset())

  test.each([
    ['has no token', {}],
    ['has an expired token', { [FORGE]: { token: 'expired' } }],
  ])('is waited out as a rate limit if the host lists the refs, and the mirror %s', async (_, hosts) => {
    await using mirror = await start(hosts)
    origin.fault({ kind: 'git', when: (request) => !isAnonymous(request) }, UNAUTHORIZED)
    limitOneFetch()
    expect(await fetchModuleFiles(mirror, MODULE, '1.0.0')).toEqual(FILES)
    expectAdviceToSetToken(mirror)
  })

  test('reaches the client as advice after three attempts, and ends as soon as the mirror has a token', async () => {
    await using mirror = await start()
    const limit = origin.fault({ method: 'POST', when: isAnonymous }, UNAUTHORIZED)
    expect((await locateOnce(mirror)).json()).toMatchObject({
      code: 'UPSTREAM_RATE_LIMITED',
      error: expect.stringContaining(`set hosts.${FORGE}.token`),
    })
    expect(limit.hitCount).toBe(3)
    await mirror.reload(config({ [FORGE]: { token: 'any' } }))
    expect(await fetchModuleFiles(mirror, MODULE, '1.0.0')).toEqual(FILES)
  })

  test('fails no client if only some fetches get it', async () => {
    await using mirror = await start()
    for (const version of ['2.0.0', '3.0.0', '4.0.0']) {
      origin.publishModule({ module: MODULE, version, location: `git::https://${FORGE}/git/net.git` })
    }
    for (const version of ['2.0.0', '3.0.0', '4.0.0']) {
      limitOneFetch()
      expect((await locateOnce(mirror, version)).status).toBe(204)
    }
  })

  test('is waited out for longer by a warm job', async () => {
    await using mirror = await start()
    origin.fault({ method: 'POST', when: isAnonymous, times: 3 }, UNAUTHORIZED)
    expect(await runAdminCommand(mirror, 'warm', `${MODULE}@1.0.0`, '--strict')).toMatchObject({ code: 0 })
  })

  test('is waited out for a git source too', async () => {
    await using mirror = await start()
    limitOneFetch()
    const { status } = await mirror.request(`/git/${FORGE}/git/net.git/info/refs?service=git-upload-pack`)
    expect(status).toBe(200)
    expectAdviceToSetToken(mirror)
  })

  test.each([
    ['401', UNAUTHORIZED],
    ['404', { status: 404 }],
    ['an empty page', { body: '', contentType: 'text/html' }],
  ])('stays a denial if the request for the refs gets %s', async (_, response) => {
    await using mirror = await start()
    limitOneFetch()
    origin.fault({ kind: 'git', when: ({ headers }) => headers['git-protocol'] === undefined }, response)
    expect((await locateOnce(mirror)).json()).toMatchObject({
      code: 'UPSTREAM_STATUS',
      upstream_status: 401,
    })
  })
})
