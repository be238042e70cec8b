import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { readAdminToken } from '../../fixtures/admin-client.ts'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles } from '../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../fixtures/origin/git-host.ts'
import { isPseudoTerminalAvailable, runInPseudoTerminal } from '../../operator/pseudo-terminal.ts'
import { createTokenConfig, getTestToken } from '../access/two-teams.ts'
import { signInToConsole } from '../ui/console-client.ts'
import { extractMainText, fetchHtmlPage } from '../ui/visit.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import {
  cacheWidgetInBucket,
  downloadWidgetProvider,
  expectAdminSuccess,
  publishWidgetProvider,
} from './fleet-client.ts'
import {
  LINUX_PLATFORM,
  NET_MODULE,
  publishNetModule,
  type TestFleet,
  type TestReplica,
  WIDGET_PROVIDER,
} from './fleet-fixture.ts'
import { openFleetWithClock } from './fleet-with-clock.ts'

const WIDGET = `${REGISTRY_HOST}/${WIDGET_PROVIDER}`
const MODULE = `${REGISTRY_HOST}/${NET_MODULE}`
const LAG = /usage covers all replicas, but can lack the last minute/i
const CONFIG = {
  page: { catalog: 'all' },
  admin: { listen: { port: 0 }, tokens: { oncall: createTokenConfig('oncall', { role: 'write' }) } },
}

const openFleet = useFleetS3Server('memory')

async function openConsole(replica: TestReplica) {
  const { open, post } = await signInToConsole(replica, getTestToken('oncall'))
  return {
    read: async (page: string, q?: string) => (await open(q ? `${page}?q=${encodeURIComponent(q)}` : page)).text,
    purge: async (q: string, options = {}) => extractMainText((await post('purge', { q, ...options })).text),
  }
}

function explain(replica: TestReplica, address: string, version?: string) {
  return expectAdminSuccess(replica, `GET /explain?${new URLSearchParams({ address, ...(version && { version }) })}`)
}

describe('a replica at which no client has requested what another replica served', () => {
  let fleet: TestFleet
  let idle: TestReplica
  let pages: Awaited<ReturnType<typeof openConsole>>

  beforeAll(async () => {
    fleet = await openFleet()
    const busy = await fleet.start()
    for (const [version, downloads] of Object.entries({ '1.0.0': 6, '2.0.0': 2, '3.0.0': 1 })) {
      await publishWidgetProvider(fleet.origin, version)
      // A warm ends when the bucket has the archive.
      await expectAdminSuccess(busy, 'POST /warm?wait=true', { providers: [`${WIDGET} ${version}`] })
      for (let count = 0; count < downloads; count++) await downloadWidgetProvider(busy, version)
    }
    publishNetModule(fleet.origin, '1.0.0')
    await fetchModuleFiles(busy, NET_MODULE, '1.0.0')
    await expectAdminSuccess(busy, 'PUT /pins/base', { items: [`${WIDGET} 2.0.0`] })
    // A replica reports all usage and history when it stops.
    await busy.restart()
    idle = await fleet.start({ config: CONFIG })
    await expectAdminSuccess(idle, 'POST /warm?wait=true', { providers: [`${WIDGET} 3.0.0`] })
    pages = await openConsole(idle)
  })
  afterAll(() => fleet[Symbol.asyncDispose]())

  test.each([
    [WIDGET, '1.0.0', '1 archive is cached'],
    [WIDGET, '3.0.0', '1 archive is cached'],
    [WIDGET, undefined, '3 versions are cached'],
    [MODULE, '1.0.0', '1 archive is cached'],
    [MODULE, undefined, '1 version is cached'],
  ])('explains %s %s as cached', async (address, version, expected) => {
    const { summary, findings } = await explain(idle, address, version)
    expect(summary).toContain(expected)
    expect(JSON.stringify(findings)).not.toMatch(/not cached|no version is cached|no record|no client/i)
  })

  test('shows the downloads of all replicas on every page, and says how late they can be', async () => {
    expect(await pages.read('item', `${WIDGET} 1.0.0`)).toMatch(/Cached in the bucket.*linux_amd64 .* 6 /)
    expect(await pages.read('purge', `${WIDGET} 1.0.0`)).toMatch(/downloaded them 6 times.*1 caller fetched them/)
    for (const page of ['item', 'purge']) expect(await pages.read(page, WIDGET)).toMatch(LAG)
    expect(await pages.read('items')).toMatch(LAG)
    for (const path of ['', `/${WIDGET}`])
      expect((await fetchHtmlPage(idle, `/browse/providers${path}`)).text).toMatch(LAG)
    expect(await pages.read('')).toMatch(/cover only this replica.*covers all replicas, but can lack the last minute/)
  })

  test('list and show count the hits at all replicas, and their JSON stays that of the replica', async () => {
    const list = await runAdminCommand(idle, 'list')
    const show = await runAdminCommand(idle, 'show', WIDGET)
    const json = await runAdminCommand(idle, 'list', '--json')
    const dryRun = await runAdminCommand(idle, 'purge', '--dry-run', WIDGET)
    expect(list.stdout).toMatch(/3\.0\.0 .* 1 *$/m)
    expect(show.stdout).toMatch(/hits:? +1$/m)
    for (const { stderr } of [list, show, dryRun]) expect(stderr).toMatch(LAG)
    expect(JSON.parse(json.stdout).items).toMatchObject([{ version: '3.0.0', hits: 0 }])
    expect(json.stderr).toContain('usage covers only the replica')
  })

  test.runIf(isPseudoTerminalAvailable())('purge names the downloads at all replicas before it asks', async () => {
    const env = { TERRAMIRROR_ADMIN_TOKEN: await readAdminToken(idle) }
    await using terminal = runInPseudoTerminal(['purge', WIDGET, '1.0.0', '--server', idle.adminUrl], env)
    await terminal.waitFor(/downloaded it 6 times.*can lack the last minute.*Remove /s)
  })

  test("a pin set counts the bucket's archives, each of them once", async () => {
    expect(await pages.read('pin-set?name=base')).toContain('Protects 1 cached archive')
    const set = await expectAdminSuccess(idle, 'PUT /pins/all', { items: [WIDGET] })
    expect([set.held, set.replica]).toEqual([3, undefined])
    expect((await expectAdminSuccess(idle, 'GET /pins')).items).toMatchObject([{ held: 3 }, { held: 1 }])
    await expectAdminSuccess(idle, 'DELETE /pins/all')
  })

  test('a purge that keeps everything does not say that it purged', async () => {
    expect(await pages.purge(`${WIDGET} 2.0.0`)).toMatch(/Did not purge .* Kept 1 pinned archive/)
  })

  test.each([`${WIDGET} 1.0.0`, `${WIDGET} 3.0.0`, MODULE])('a purge of %s frees what it previewed', async (name) => {
    const [, size] = /Deletes 1 archive \((.+?)\)/.exec(await pages.read('purge', name)) ?? []
    expect(await pages.purge(name)).toContain(`Deleted 1 archive and freed ${size}.`)
  })

  test('a purge that only forgets checksums says so', async () => {
    expect(await pages.purge(`${WIDGET} 1.0.0`, { forget: 'on' })).toContain('Forgot the checksums of')
  })

  test('says that its figures are old while the bucket cannot be read, and stops when it can', async () => {
    const name = `${WIDGET} 2.0.0`
    await expectAdminSuccess(idle, 'PUT /pins/base', { items: [MODULE] })
    idle.link.fault = () => 403
    await expect.poll(() => pages.read('items')).toContain('The bucket cannot be read')
    for (const page of ['item', 'purge']) expect(await pages.read(page, name)).toContain('The bucket cannot be read')
    expect(await pages.read('purge', name)).toMatch(/downloaded them 2 times.*The history cannot be read/)
    expect(await pages.read('')).toContain('The bucket cannot be read')
    expect((await fetchHtmlPage(idle, '/browse/providers')).text).toContain('The bucket cannot be read')
    expect((await explain(idle, WIDGET, '2.0.0')).summary).toContain('The bucket cannot be read')
    idle.link.fault = undefined
    await expect.poll(() => pages.read('items')).not.toContain('The bucket cannot be read')
  })

  test('labels its own figures if it has never been able to list the bucket', async () => {
    const cutOff = await fleet.start({ config: CONFIG })
    await downloadWidgetProvider(cutOff, '2.0.0')
    cutOff.link.fault = (request) => (request.startsWith('LIST') && !request.includes('pins') ? 403 : undefined)
    const { read } = await openConsole(cutOff)
    expect((await explain(cutOff, MODULE)).summary).toContain('so this covers only this replica')
    expect(await read('pins')).toContain('only those at this replica')
    expect(await read('')).toContain('Cached at this replica: 1 package')
    expect((await runAdminCommand(cutOff, 'list')).stderr).toContain('the usage in the bucket could not be read')
    expect((await runAdminCommand(cutOff, 'pin', 'list')).stderr).toContain('cover only the replica')
    cutOff.link.fault = (request) => (request.startsWith('LIST') ? 503 : undefined)
    expect((await fetchHtmlPage(cutOff, '/browse/providers')).text).toContain('BUCKET_')
  })
})

test('a first download, and a use after an idle day, are reported long before the regular report', async () => {
  await using testbed = await openFleetWithClock()
  const { fleet, advance } = testbed
  // Its regular report is a minute away, which no poll waits for.
  const [busy, idle] = await Promise.all([fleet.start({ shared: { syncEvery: '1s' } }), fleet.start()])
  const readHits = async () => (await expectAdminSuccess(idle, 'GET /packages?scope=fleet')).items[0]?.hits
  await cacheWidgetInBucket(fleet, busy, '1.0.0')
  await expect.poll(readHits, { timeout: 20_000 }).toBe(1)
  await advance(25 * 3_600_000, busy)
  await busy.archive(WIDGET_PROVIDER, '1.0.0', LINUX_PLATFORM)
  await expect.poll(readHits, { timeout: 20_000 }).toBe(2)
})

test.skipIf(findGitHttpBackend() === undefined)(
  'a replica without a clone shows a repository as cached, with its tags, and frees what it previewed',
  async () => {
    await using testbed = await GitTestbed.open()
    await using fleet = await openFleet()
    const name = getGitItemName('net')
    await testbed.publish('net')
    const holder = await fleet.start(testbed.options())
    await expectAdminSuccess(holder, 'POST /warm?wait=true', { modules: [name] })
    const empty = await fleet.start(testbed.options(CONFIG))
    const pages = await openConsole(empty)

    expect((await explain(empty, name)).summary).toBe(`${name} is cached in the bucket.`)
    expect((await explain(empty, name, 'v1.0.0')).summary).toContain('its repository is cached in the bucket')
    expect(await pages.read('item', name)).not.toMatch(/not cached/i)
    expect((await fetchHtmlPage(empty, `/browse/repositories/${REGISTRY_HOST}/git/acme/net`)).text).toContain('v1.0.0')
    expect((await runAdminCommand(empty, 'show', name)).stderr).toContain('the bucket may have it')
    const [, size] = /Deletes 1 archive \((.+?)\)/.exec(await pages.read('purge', name)) ?? []
    expect(await pages.purge(name)).toContain(`freed ${size}.`)
  },
)
