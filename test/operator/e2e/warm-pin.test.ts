import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { MIRROR_PROCESS_ENV, startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { TempSourceDirectory } from '../../fixtures/temp-source-directory.ts'
import { PROGRAM } from '../../programs.ts'

const PLATFORM = 'linux_amd64'
const OLD_ITEM = `${REGISTRY_HOST}/acme/old 1.0.0`

let origin: TestOrigin
let mirror: TestMirror

beforeEach(async () => {
  origin = await startOrigin()
  mirror = await startMirror({ origin, config: { archives: { maxSize: '4MB', maxArchiveSize: '4MB' } } })
})
afterEach(async () => {
  for (const each of [mirror, origin]) await each[Symbol.asyncDispose]()
})

const toWarmArgs = (items: string[]) => ['warm', ...items, '--platform', PLATFORM, '--pin', 'prod']
const warm = (...items: string[]) => runAdminCommand(mirror, ...toWarmArgs(items))
const getSet = async () => (await requestAdmin(mirror, '/pins/prod')).json
const putSet = async (name: string, item: string) =>
  (await requestAdmin(mirror, `/pins/${name}`, { method: 'PUT', body: { items: [item] } })).json
const listCached = async () => (await requestAdmin(mirror, '/packages')).text
const download = async (address: string) => (await mirror.archive(address, '1.0.0', PLATFORM)).status
const waitForJob = () =>
  expect.poll(async () => (await requestAdmin(mirror, '/jobs')).json.items).toMatchObject([{ state: 'done' }])

async function publish(type: string, archiveBytes = 1_000): Promise<string> {
  await origin.publish({ provider: `acme/${type}`, version: '1.0.0', platforms: [PLATFORM], archiveBytes })
  return `${REGISTRY_HOST}/acme/${type}`
}

/** Holds back the archive of a provider until `release`. */
function stall(type: string) {
  const { promise: until, resolve: release } = Promise.withResolvers<void>()
  const fault = origin.fault({ kind: 'archive', provider: `acme/${type}` }, { until })
  return { release, waitForRequest: () => expect.poll(() => fault.hitCount).toBeGreaterThan(0) }
}

async function spawnWarm(item: string) {
  const [program, ...first] = PROGRAM
  const server = ['--server', mirror.adminUrl, '--ca-file', join(mirror.dataDir, 'trust/ca.pem')]
  const env = { ...MIRROR_PROCESS_ENV, TERRAMIRROR_ADMIN_TOKEN: await readAdminToken(mirror) }
  const child = spawn(program, [...first, ...toWarmArgs([item]), ...server], { env, stdio: 'ignore' })
  onTestFinished(() => void child.kill('SIGKILL'))
  return { child, exited: once(child, 'exit') }
}

test('the job of a killed command still pins', async () => {
  const [address, archive] = [await publish('widget'), stall('widget')]
  const { child, exited } = await spawnWarm(address)
  await archive.waitForRequest()
  child.kill('SIGKILL')
  await exited
  archive.release()
  await waitForJob()
  expect(await getSet()).toMatchObject({ items: [expect.stringContaining(address)], held: 1 })
})

test('after exit code 0, an item installs in an outage, although the cache was trimmed before the command ended', async () => {
  const [address, archive] = [await publish('widget', 1_000_000), stall('widget')]
  const { child, exited } = await spawnWarm(address)
  await archive.waitForRequest()
  child.kill('SIGSTOP')
  archive.release()
  await waitForJob()
  for (const count of [1, 2, 3, 4]) await download(await publish(`later${count}`, 1_000_000))
  await expect.poll(listCached).not.toContain('later1')
  child.kill('SIGCONT')
  expect(await exited).toEqual([0, null])
  await origin.stop()
  expect(await download(address)).toBe(200)
})

test('an item that is evicted before the pin fails the command, which names the full cache', async () => {
  await putSet('other', await publish('pinned', 2_500_000))
  await download('acme/pinned')
  const [evicted, slow, archive] = [await publish('evicted', 1_000_000), await publish('slow'), stall('slow')]
  const running = warm(evicted, slow)
  await expect.poll(listCached).toContain(evicted)
  await download(await publish('later', 1_000_000))
  await expect.poll(listCached).not.toContain(evicted)
  archive.release()
  expect(await running).toMatchObject({ code: 1, stdout: expect.stringMatching(/evicted 1\.0\.0.*the full cache/) })
  expect(await getSet()).toMatchObject({ items: [expect.stringContaining(slow)], incomplete: expect.any(String) })
})

test.each([
  [2, 404],
  [1, 403],
])('the command exits with %i if every item gets a %i, and the set keeps its items', async (code, status) => {
  await putSet('prod', OLD_ITEM)
  origin.fault({ provider: 'acme/missing' }, { status })
  expect(await warm(`${REGISTRY_HOST}/acme/missing`)).toMatchObject({
    code,
    stderr: expect.stringContaining('the job cached nothing, so there is nothing to pin'),
  })
  expect(await getSet()).toMatchObject({ items: [OLD_ITEM], incomplete: expect.any(String) })
})

test('the command exits with 2 for a directory without requirements, and leaves the set unchanged', async () => {
  const before = await putSet('prod', OLD_ITEM)
  await using directory = await TempSourceDirectory.create({ 'main.tf': 'variable "region" {}\n' })
  expect(await warm(directory.path)).toMatchObject({ code: 2, stderr: expect.stringContaining('nothing to pin') })
  expect(await getSet()).toEqual(before)
})

test('a warm that succeeds replaces a set that changed while its job ran', async () => {
  const [address, archive] = [await publish('widget'), stall('widget')]
  const running = warm(address)
  await archive.waitForRequest()
  await putSet('prod', OLD_ITEM)
  archive.release()
  expect(await running).toMatchObject({ code: 0, stderr: expect.stringContaining(`dropped from prod: ${OLD_ITEM}`) })
  expect((await getSet()).items).toEqual([expect.stringContaining(address)])
})

test('the command reports what its job dropped from the set, and the audit action pin names the gains and losses', async () => {
  await putSet('prod', OLD_ITEM)
  const address = await publish('widget')
  expect(await warm(address)).toMatchObject({
    code: 0,
    stderr: expect.stringContaining(`dropped from prod: ${OLD_ITEM}`),
  })
  const entries: { target: string }[] = (await requestAdmin(mirror, '/audit?action=pin')).json.items
  const entry = { who: 'admin-token', result: 'done' }
  expect(entries.filter(({ target }) => target === 'prod')).toMatchObject([
    { ...entry, effect: 'unpinned', versions: [OLD_ITEM] },
    { ...entry, effect: 'pinned', versions: [`${address} 1.0.0`] },
    { ...entry, effect: 'pinned', versions: [OLD_ITEM] },
  ])
})
