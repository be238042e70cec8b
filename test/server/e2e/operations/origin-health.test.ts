import type { ServerResponse } from 'node:http'
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { readAdminToken, requestAdmin } from '../../../fixtures/admin-client.ts'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST as HOST } from '../../../fixtures/mirror-workspace.ts'
import { jsonReply } from '../../../fixtures/origin/reply.ts'
import { RELEASE_SITE_PATHS, startReleaseSite, type TestReleaseSite } from '../../../fixtures/release-site.ts'
import { startReverseProxy } from '../../../fixtures/reverse-proxy.ts'
import { hasPrograms } from '../../../prerequisites.ts'
import { signInToConsole } from '../../ui/console-client.ts'

const NETWORK_MIRROR = 'other.example.test'
const GIT_HOST = `git::${HOST}`
const ALL_CLEAR = 'Nothing needs attention'
const WITH_TOKEN = { hosts: { [HOST]: { caFile: './origin-ca.pem', token: 'a-token' } } }
const VERSIONS = `/providers/${HOST}/acme/widget/index.json`
const refsOf = (name: string) => `/git/${HOST}/git/acme/${name}.git/info/refs?service=git-upload-pack`

let testbed: GitTestbed
let site: TestReleaseSite

async function start(config: Record<string, unknown> = {}, options = {}) {
  const mirror = await startMirror({ ...testbed.options({ programs: site.programs, ...config }), ...options })
  onTestFinished(() => mirror[Symbol.asyncDispose]())
  return mirror
}

/** Requests paths after everything cached has expired. */
async function use(mirror: TestMirror, ...paths: string[]): Promise<void> {
  testbed.expire(3_600_000)
  for (const path of paths) await mirror.request(path)
}

/** Expects the same failing origins in the admin API and the metrics, and returns the text of the overview. */
async function expectFailing(mirror: TestMirror, hosts: string[]): Promise<string> {
  const list = async (): Promise<{ host: string; health: string }[]> =>
    (await requestAdmin(mirror, '/origins')).json.items
  await expect
    .poll(async () => (await list()).flatMap((row) => (row.health === 'failing' ? row.host : [])))
    .toEqual(hosts)
  const series = (await mirror.metrics()).matchAll(/^terramirror_origin_failing\{origin="(.+)"\} 1$/gm)
  expect(Array.from(series, ([, origin]) => origin)).toEqual(hosts)
  const { text } = await (await signInToConsole(mirror, await readAdminToken(mirror))).open('')
  expect(text).toContain(hosts.length === 0 ? ALL_CLEAR : `${hosts.length} thing`)
  return text
}

function breakReleaseSite(): Disposable {
  site.faults.set(RELEASE_SITE_PATHS.terraform, [503])
  return { [Symbol.dispose]: () => site.faults.clear() }
}

describe.runIf(hasPrograms('git'))('the health of origins', () => {
  beforeAll(async () => {
    testbed = await GitTestbed.open()
    site = await startReleaseSite()
    await site.publish('terraform', '1.0.0')
    await testbed.origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    const versions = jsonReply(200, { versions: { '1.0.0': {} } })
    testbed.origin.page(NETWORK_MIRROR, `/static/${NETWORK_MIRROR}/acme/widget/index.json`, versions)
    await testbed.publish('net')
    await testbed.publish('dns')
  })
  afterEach(() => testbed.origin.reset())
  afterAll(() => Promise.all([testbed[Symbol.asyncDispose](), site[Symbol.asyncDispose]()]))

  test.each([
    ['registry', HOST, VERSIONS, `${HOST} is failing`, () => testbed.origin.fault({ host: HOST }, { status: 503 })],
    [
      'network mirror',
      NETWORK_MIRROR,
      `/providers/${NETWORK_MIRROR}/acme/widget/index.json`,
      `${NETWORK_MIRROR} is failing`,
      () => testbed.origin.fault({ host: NETWORK_MIRROR }, { status: 503 }),
    ],
    [
      'git host',
      GIT_HOST,
      refsOf('net'),
      `${getGitItemName('net')} cannot be updated`,
      () => testbed.origin.fault({ kind: 'git' }, { status: 401 }),
    ],
    [
      'release site',
      'programs::terraform',
      RELEASE_SITE_PATHS.terraform,
      'Release site of terraform is failing',
      breakReleaseSite,
    ],
  ])('the overview shows a failing %s until it recovers', async (_, host, path, title, fail) => {
    const mirror = await start({
      origins: {
        [NETWORK_MIRROR]: {
          networkMirror: `https://${NETWORK_MIRROR}/static/`,
          verification: { signatures: 'whenListed' },
        },
      },
    })
    expect((await mirror.request(path)).status).toBe(200)
    {
      using _fault = fail()
      await use(mirror, path)
      expect(await expectFailing(mirror, [host])).toContain(title)
    }
    await use(mirror, path)
    await expectFailing(mirror, [])
  })

  test('a repository fails until it is fetched or purged, whatever else succeeds at its host', async () => {
    const mirror = await start()
    await use(mirror, refsOf('net'), refsOf('dns'))
    const hidden = testbed.origin.fault({ kind: 'git' }, { status: 404 })
    await use(mirror, refsOf('net'), refsOf('dns'))
    expect(await expectFailing(mirror, [GIT_HOST])).toContain('acme/dns and 1 other repository cannot be updated')
    const { code, stdout } = await runAdminCommand(mirror, 'origins')
    expect(code).toBe(0)
    expect(stdout).toMatch(/has 2 failing repositories:\n.*acme\/dns, .*MODULE_NOT_FOUND.*\n.*acme\/net, /)

    hidden[Symbol.dispose]()
    await use(mirror, refsOf('dns'), VERSIONS)
    const text = await expectFailing(mirror, [GIT_HOST])
    expect(text).toContain('acme/net cannot be updated')
    expect(text).toContain(`no repository https://${HOST}/git/acme/net.git`)
    expect(text).not.toContain('acme/dns')
    await runAdminCommand(mirror, 'purge', getGitItemName('net'), '--yes')
    await expectFailing(mirror, [])
  })

  test('a host that rejects the token fails once, until any fetch there succeeds', async () => {
    const mirror = await start(WITH_TOKEN)
    for (const when of ['from the start', 'after it was accepted']) {
      {
        using _rejected = testbed.origin.fault({ kind: 'git' }, { status: 401 })
        await use(mirror, refsOf('dns'), refsOf('other'))
        expect(await expectFailing(mirror, [GIT_HOST]), when).toContain(`Git host ${HOST} is failing`)
      }
      await use(mirror, refsOf('net'))
      await expectFailing(mirror, [])
    }
  })

  test.each([
    ['a 401 without a token', {}, 401, 401],
    ['a 403', WITH_TOKEN, 403, 403],
    ['a 403 to the only form of the token that the host knows', WITH_TOKEN, 401, 403],
  ])('an uncached repository raises no alert after %s', async (_, config, status, bearerStatus) => {
    const mirror = await start(config)
    const isBearer = (authorization: unknown) => String(authorization).startsWith('Bearer')
    testbed.origin.fault(
      { kind: 'git', when: ({ headers }) => isBearer(headers.authorization) },
      { status: bearerStatus },
    )
    testbed.origin.fault({ kind: 'git', when: ({ headers }) => !isBearer(headers.authorization) }, { status })
    await use(mirror, refsOf('missing'))
    expect(await expectFailing(mirror, [])).toContain('UPSTREAM_STATUS')
  })

  test('a mistyped repository or program version raises no alert', async () => {
    const mirror = await start(WITH_TOKEN)
    await use(mirror, refsOf('net'))
    // Hosts hide from anonymous clients whether a repository exists.
    testbed.origin.fault({ kind: 'git', when: ({ url }) => url.includes('nte') }, { status: 404 })
    testbed.origin.fault({ kind: 'git', when: ({ headers }) => !headers.authorization }, { status: 401 })
    await use(mirror, refsOf('nte'), refsOf('missing'), `${RELEASE_SITE_PATHS.terraform}9.9.9/`)
    expect((await requestAdmin(mirror, '/origins')).text).not.toContain('acme/nte')
    await expectFailing(mirror, [])
  })

  test('a git host is not listed before its first use, or after it is removed from the configuration', async () => {
    const mirror = await start()
    await mirror.request(refsOf('net'))
    await mirror.restart()
    expect((await requestAdmin(mirror, '/origins')).text).not.toContain('::')
    using _denied = testbed.origin.fault({ kind: 'git' }, { status: 401 })
    await use(mirror, refsOf('net'))
    await expectFailing(mirror, [GIT_HOST])
    await mirror.reload({ git: {} })
    await expectFailing(mirror, [])
  })

  test("a sidecar shows its parent's outage, and does not blame the parent for an origin's outage", async () => {
    const parent = await start({ listen: { port: 0, tls: 'off' } })
    let fault: ((outgoing: ServerResponse) => unknown) | undefined
    const intercept = (_: string, outgoing: ServerResponse) => Boolean(fault?.(outgoing))
    await using proxy = await startReverseProxy({ prefix: '/central', target: parent.url, intercept })
    const settings = {
      parent: { url: proxy.url, caFile: './origin-ca.pem' },
      origins: { [HOST]: {} },
      git: { [HOST]: { include: ['**'] } },
      hosts: {},
      programs: { terraform: { keys: site.programs.terraform.keys } },
    }
    const sidecar = await start(settings, { origin: { hosts: [], address: '', caPem: proxy.caPem } })
    const { host } = new URL(proxy.url)
    const paths = [VERSIONS, refsOf('net'), RELEASE_SITE_PATHS.terraform]
    await use(sidecar, ...paths)
    for (const status of [0, 401, 404, 502]) {
      fault = (outgoing) => (status === 0 ? outgoing.destroy() : outgoing.writeHead(status).end())
      await use(sidecar, ...paths)
      expect(await expectFailing(sidecar, [HOST, `parent::${host}`])).toContain(`Parent ${host} is failing`)
      fault = undefined
      await use(sidecar, VERSIONS)
      await expectFailing(sidecar, [])
    }
    using _down = testbed.origin.fault({ host: HOST }, { status: 503 })
    await use(sidecar, `/providers/${HOST}/acme/uncached/index.json`)
    await expectFailing(sidecar, [HOST])
  })
})
