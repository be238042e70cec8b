import { randomBytes } from 'node:crypto'
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { DIAGNOSTIC_REQUEST_HEADER } from '../../../../src/terraform/protocol/diagnostic-request.ts'
import {
  formatRequiredProviders,
  getClientCommandName,
  TestLaptop,
  waitForProcessResult,
} from '../../../client/laptop.ts'
import { sampleClients } from '../../../clients.ts'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { gitClientEnv } from '../../../fixtures/git-client.ts'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles, formatModuleCalls, recommendedCliConfig } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { publishModuleFiles } from '../../../fixtures/origin/sample-modules.ts'
import { startReleaseSite, type TestReleaseSite } from '../../../fixtures/release-site.ts'
import { CURRENT_PLATFORM } from '../../../fixtures/terraform-cli.ts'
import { requires } from '../../../prerequisites.ts'

const DAY = 24 * 3_600_000
const ARCHIVES = { maxSize: '12MB', maxArchiveSize: '2MB' }
const LARGE_BYTES = 1_000_000
const clients = sampleClients()

/** Something that an origin has published. */
interface Item {
  /** A part of its name at the mirror that no other item has. */
  readonly name: string
  readonly warmArgs: readonly string[]
  /** The configuration that needs it. Programs have none. */
  readonly code: string
  download(from: TestMirror): Promise<unknown>
}

let testbed: GitTestbed
let site: TestReleaseSite
let mirror: TestMirror
let count = 100

async function publishProvider(options: { archiveBytes?: number } = {}): Promise<Item> {
  const type = `item${count++}`
  await testbed.origin.publish({
    provider: `acme/${type}`,
    version: '1.0.0',
    platforms: [CURRENT_PLATFORM],
    ...options,
  })
  const name = `${REGISTRY_HOST}/acme/${type}`
  return {
    name,
    warmArgs: [`${name}@1.0.0`],
    code: formatRequiredProviders({ [type]: '1.0.0' }),
    download: async (from) => expect((await from.archive(name, '1.0.0', CURRENT_PLATFORM)).status).toBe(200),
  }
}

async function publishModule(files: Record<string, string> = {}): Promise<Item> {
  const module = `acme/item${count++}/aws`
  publishModuleFiles(testbed.origin, module, '1.0.0', { 'main.tf': `# ${module}`, ...files })
  const name = `${REGISTRY_HOST}/${module}`
  return {
    name,
    warmArgs: ['--module', `${name}@1.0.0`],
    code: formatModuleCalls({ [`m${count}`]: { source: name, version: '1.0.0' } }),
    download: (from) => fetchModuleFiles(from, module, '1.0.0'),
  }
}

async function publishRepository(): Promise<Item> {
  const repository = `item${count++}`
  await testbed.publish(repository)
  const name = getGitItemName(repository)
  const source = `${name}.git?ref=v1.0.0`
  return {
    name,
    warmArgs: ['--module', source],
    code: formatModuleCalls({ [repository]: { source } }),
    download: (from) => testbed.clone(from, repository),
  }
}

async function publishProgram(): Promise<Item> {
  const version = `1.0.${count++}`
  const { archive } = await site.publish('terraform', version)
  return {
    name: version,
    warmArgs: [`terraform@${version}`],
    code: '',
    download: async (from) => expect((await from.request(archive)).status).toBe(200),
  }
}

const publishLarge = (length: number): Promise<Item[]> =>
  Array.fromAsync({ length }, () => publishProvider({ archiveBytes: LARGE_BYTES }))

async function downloadAll(items: readonly Item[], from = mirror): Promise<void> {
  for (const item of items) await item.download(from)
}

/** Each module can have only one `required_providers` block. */
function toRootFiles(items: readonly Item[]): Record<string, string> {
  const calls = Object.fromEntries(items.map((_, index) => [`m${index}`, { source: `./${index}` }]))
  const modules = Object.fromEntries(items.map(({ code }, index) => [`${index}/main.tf`, code]))
  return { 'main.tf': formatModuleCalls(calls), ...modules }
}

async function warm(...args: string[]) {
  const result = await runAdminCommand(mirror, 'warm', '--strict', '--platform', CURRENT_PLATFORM, ...args)
  expect(result).toMatchObject({ code: 0 })
  return result
}

/** The mirror's row for each item; undefined if the item is not cached. */
async function listRows(items: readonly Item[]) {
  const lists = await Promise.all(['/packages', '/modules', '/repositories'].map((path) => requestAdmin(mirror, path)))
  const rows: { item: string; lastUsedAt: string | null; hits: number; pins: string[] }[] = lists.flatMap(
    ({ json }) => json.items,
  )
  return items.map(({ name }) => rows.find(({ item }) => item.includes(name)))
}

async function startSidecar(): Promise<TestMirror> {
  return await testbed.start({
    parent: { url: mirror.url, caFile: join(mirror.dataDir, 'trust/ca.pem') },
    git: { [REGISTRY_HOST]: { include: ['**'] } },
    hosts: {},
    programs: { terraform: { keys: site.programs.terraform.keys } },
  })
}

/** Returns a function that runs `init` under `exec`. The lock file and the cache of `exec` stay between the runs. */
async function prepareExec(items: readonly Item[]): Promise<() => Promise<void>> {
  const laptop = await TestLaptop.create(clients[0])
  onTestFinished(() => laptop[Symbol.asyncDispose]())
  await laptop.useMirror(mirror)
  const cwd = await laptop.project(toRootFiles(items))
  const [command = ''] = clients.map(getClientCommandName)
  return async () => {
    expect(await laptop.exec([command, 'init'], { cwd })).toMatchObject({ code: 0 })
    await rm(join(cwd, '.terraform'), { recursive: true })
  }
}

const INIT_KINDS = { provider: publishProvider, module: publishModule, repository: publishRepository }
const ALL_KINDS = { ...INIT_KINDS, program: publishProgram }

/** Each way to use items. `prepare` returns the use, which caches the items the first time. */
const ROUTES: {
  route: string
  kinds: Record<string, () => Promise<Item>>
  prepare(items: Item[]): Promise<() => Promise<unknown>>
}[] = [
  { route: 'a client', kinds: ALL_KINDS, prepare: async (items) => () => downloadAll(items) },
  { route: 'exec', kinds: INIT_KINDS, prepare: prepareExec },
  {
    route: 'a warm',
    kinds: ALL_KINDS,
    prepare: async (items) => () => warm(...items.flatMap((item) => item.warmArgs)),
  },
  {
    route: 'a sidecar',
    kinds: ALL_KINDS,
    async prepare(items) {
      const sidecar = await startSidecar()
      onTestFinished(() => sidecar[Symbol.asyncDispose]())
      return () => downloadAll(items, sidecar)
    },
  },
]

describe.runIf(findGitHttpBackend() && requires('terraform', clients.length > 0))('a full cache', () => {
  beforeEach(async () => {
    testbed = await GitTestbed.open()
    site = await startReleaseSite()
    mirror = await testbed.start({ archives: ARCHIVES, programs: site.programs, verify: { every: 'off' } })
  })
  afterEach(async () => {
    for (const each of [mirror, site, testbed]) await each[Symbol.asyncDispose]()
  })

  test.each(ROUTES)(
    'keeps each kind of item that $route used over older archives, also after a restart',
    async ({ kinds, prepare }) => {
      const publishEachKind = () => Array.fromAsync(Object.values(kinds), (publish) => publish())
      const [used, abandoned] = [await publishEachKind(), await publishEachKind()]
      const use = await prepare(used)
      await use()
      await downloadAll(abandoned)
      testbed.expire(10 * DAY)
      const older = await publishLarge(9)
      await downloadAll(older)
      testbed.expire(10 * DAY)
      await use()
      // A sidecar reports its use in the background.
      const isRecent = (row?: { lastUsedAt: string | null }) =>
        Date.parse(row?.lastUsedAt ?? '') > Date.now() + 15 * DAY
      await expect.poll(async () => (await listRows(used)).filter((row) => !isRecent(row))).toEqual([])
      testbed.expire(10 * DAY)

      const expectTrimOf = async (evicted: Item[]) => {
        await downloadAll(await publishLarge(3))
        await expect.poll(async () => (await listRows(evicted)).filter(Boolean)).toEqual([])
        const rows = await listRows(used)
        expect(Object.keys(kinds).filter((_, index) => rows[index] === undefined)).toEqual([])
      }
      await expectTrimOf(older.slice(0, 1))
      await mirror.restart()
      await expectTrimOf([...abandoned, ...older.slice(0, 4)])
    },
  )

  test('counts no hit for a use without a download, and no use for a diagnostic request or a dry run', async () => {
    const [provider, repository] = [await publishProvider(), await publishRepository()]
    const warmArgs = [...provider.warmArgs, ...repository.warmArgs]
    const metadata = `/v1/providers/${provider.name}/1.0.0/download/${CURRENT_PLATFORM.replace('_', '/')}`
    await warm(...warmArgs)
    await mirror.request(metadata)
    const listUses = async () => (await listRows([provider, repository])).map((row) => [row?.hits, row?.lastUsedAt])
    const before = await listUses()
    expect(before).toEqual(Array(2).fill([0, expect.any(String)]))
    testbed.expire(DAY)
    await mirror.request(metadata, { headers: { [DIAGNOSTIC_REQUEST_HEADER]: '1' } })
    await warm(...warmArgs, '--dry-run')
    expect(await listUses()).toEqual(before)
  })

  test("does not report a warm as a client's request, in a cleanup or for a policy", async () => {
    const items = await Array.fromAsync(Object.values(INIT_KINDS), (publish) => publish())
    const only = (pattern: string) => ({ include: [`${REGISTRY_HOST}/other/${pattern}`] })
    const policy = { enforce: false, providers: only('*'), modules: only('*/*'), git: only('*') }
    await using audited = await testbed.start({ policy })
    const run = (...args: string[]) => runAdminCommand(audited, ...args)
    expect(await run('warm', ...items.flatMap((item) => item.warmArgs))).toMatchObject({ code: 0 })
    testbed.expire(2 * DAY)
    expect((await run('purge', '--unused-for', '1d', '--dry-run')).stderr).toContain(
      "no record of any client's request",
    )
    expect((await run('policy')).stdout).not.toContain('acme/item')
    await downloadAll(items, audited)
    const { stdout } = await run('policy')
    for (const { name } of items) expect(stdout).toContain(name)
  })

  test('does not count what a resumed job had finished as used again', async () => {
    const [repository, provider, stalled] = [
      await publishRepository(),
      await publishProvider(),
      await publishProvider(),
    ]
    const cached = await publishProvider()
    await cached.download(mirror)
    const when = ({ provider = '' }) => stalled.name.endsWith(provider)
    const stall = testbed.origin.fault({ kind: 'archive', when }, { hang: true })
    const body = {
      modules: [repository.name],
      providers: [provider.name, cached.name, stalled.name],
      platforms: [CURRENT_PLATFORM],
    }
    const { id } = (await requestAdmin(mirror, '/warm', { method: 'POST', body })).json
    const getJob = async () => (await requestAdmin(mirror, `/jobs/${id}`)).json
    await expect.poll(async () => [(await getJob()).progress.done, stall.hitCount]).toEqual([3, 1])
    const listUses = async () => (await listRows([repository, provider])).map((row) => row?.lastUsedAt)
    const before = await listUses()
    // A crash at this point must not lose the use of a provider that the job found in the cache.
    expect(await readFile(join(mirror.dataDir, 'state/journals/usage.ndjson'), 'utf8')).toContain(cached.name)
    stall.clear()
    await mirror.restart()
    await expect.poll(getJob).toMatchObject({ succeeded: true })
    expect(await listUses()).toEqual(before)
  })

  test.each(['arguments', 'a root'])(
    'a job with %s does not evict its cached items for its new modules',
    async (form) => {
      const publishLargeModule = () => publishModule({ data: randomBytes(400_000).toString('base64') })
      const cached = [await publishProvider(), await publishModule()]
      await downloadAll([...cached, ...(await publishLarge(10))])
      const items = [...(await Array.fromAsync({ length: 5 }, publishLargeModule)), ...cached]
      await using laptop = await TestLaptop.create()
      const args =
        form === 'a root' ? [await laptop.project(toRootFiles(items))] : items.flatMap((item) => item.warmArgs)
      expect((await warm(...args)).stdout).toContain('5 fetched, 2 already cached')
    },
  )

  test('pins a root without a warning beside a dripping download, so that init works in an outage', async () => {
    const [oldest, added] = [await publishLarge(1), await publishLarge(5)]
    const needed = [...added, ...oldest, await publishModule(), await publishRepository()]
    await downloadAll([...oldest, ...(await publishLarge(9))])
    const dripping = await publishProvider({ archiveBytes: LARGE_BYTES })
    const drip = testbed.origin.fault({ kind: 'archive', times: 1 }, { trickle: 1_000 })
    const download = Promise.allSettled([dripping.download(mirror)])
    await expect.poll(() => drip.hitCount).toBe(1)

    await using laptop = await TestLaptop.create()
    const downloadsBefore = testbed.origin.count('archive')
    const { stdout, stderr } = await warm(await laptop.project(toRootFiles(needed)), '--pin', 'root')
    expect(stdout + stderr).not.toMatch(/warning|evict/i)
    expect(testbed.origin.count('archive') - downloadsBefore).toBe(added.length)
    expect(await listRows(needed)).toMatchObject(needed.map(() => ({ pins: ['root'] })))

    await testbed.origin.stop()
    await download
    testbed.expire(DAY)
    await laptop.write({ '.terraformrc': recommendedCliConfig(mirror.url) })
    const env = {
      ...(await gitClientEnv(mirror, laptop.home)),
      SSL_CERT_FILE: join(mirror.dataDir, 'trust/ca.pem'),
      no_proxy: 'localhost',
    }
    for (const { program } of clients) {
      const cwd = await laptop.project(toRootFiles(needed))
      expect(await waitForProcessResult(laptop.start([program, 'init'], { cwd, env }))).toMatchObject({ code: 0 })
    }
  })
})
