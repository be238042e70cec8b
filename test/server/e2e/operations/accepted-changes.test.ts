import { afterAll, beforeAll, expect, test } from 'vitest'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { sha256 } from '../../../fixtures/cached-archive.ts'
import { runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { spawnMirror, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { startSidecarOf } from '../../../fixtures/sidecar.ts'

const [LINUX, MAC] = ['linux_amd64', 'darwin_arm64']
const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: TestMirror

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  mirror = opened.use(await startMirror({ origin, config: { admin: { listen: { socket: './admin/admin.sock' } } } }))
})
afterAll(() => opened.disposeAsync())

const publish = (provider: string, platforms = [LINUX, MAC]) =>
  origin.publish({ provider, version: '1.0.0', platforms })
const accept = (provider: string, at = mirror) =>
  runAdminCommand(at, 'refresh', `${REGISTRY_HOST}/${provider}`, '1.0.0', '--accept')
const listCached = async (provider: string, at = mirror) =>
  (await requestAdmin(at, `/packages?type=${provider.split('/')[1]}`)).json.items.map(
    ({ platform }: { platform: string }) => platform,
  )

test('accepting a change caches the same platforms as before, also at a sidecar, and audits both checksums', async () => {
  const provider = 'acme/kept'
  const first = (await publish(provider)).package(LINUX)
  await using sidecar = await startSidecarOf(mirror, REGISTRY_HOST)
  const path = mirror.archivePath(provider, '1.0.0', LINUX)
  await sidecar.request(path)
  const second = (await publish(provider)).package(LINUX)
  for (const at of [mirror, sidecar]) {
    expect(await accept(provider, at)).toMatchObject({ code: 0 })
    expect(await listCached(provider, at)).toEqual([LINUX])
    const downloads = origin.count('archive')
    expect(sha256((await at.request(path)).body)).toBe(second.sha256)
    expect(origin.count('archive')).toBe(downloads)
  }
  expect((await runAdminCommand(mirror, 'audit')).stdout).toContain(`from ${first.sha256} to ${second.sha256}`)
})

test('accepting a release that lacks a cached platform succeeds', async () => {
  const provider = 'acme/shrunk'
  await publish(provider)
  for (const platform of [LINUX, MAC]) await mirror.archive(provider, '1.0.0', platform)
  await publish(provider, [LINUX])
  expect(await accept(provider)).toMatchObject({ code: 0 })
  expect(await listCached(provider)).toEqual([LINUX])
})

test('if a new archive cannot be downloaded, the command fails and advises a warm that works', async () => {
  const provider = 'acme/lost'
  await publish(provider)
  await mirror.archive(provider, '1.0.0', LINUX)
  await publish(provider)
  const fault = origin.fault({ kind: 'archive' }, { status: 404 })
  const { code, stderr } = await accept(provider)
  expect([code, stderr]).toEqual([1, expect.stringContaining(`was accepted, but it is not cached for ${LINUX} now`)])
  expect((await requestAdmin(mirror, '/audit')).json.items[0]).toMatchObject({ effect: 'replaced', result: 'failed' })
  fault.clear()
  const [, advice = ''] = /"terramirror warm (.*?)"/.exec(stderr) ?? []
  expect(await runAdminCommand(mirror, 'warm', ...advice.split(' '))).toMatchObject({ code: 0 })
  expect(await listCached(provider)).toEqual([LINUX])
})

test('a pinned provider is cached again after a crash between an accepted change and its download', async () => {
  const provider = 'acme/interrupted'
  await publish(provider)
  await using crashing = await spawnMirror({ origin })
  await runAdminCommand(crashing, 'warm', `${REGISTRY_HOST}/${provider}`, `--platform=${LINUX}`, '--pin=prod')
  const second = (await publish(provider)).package(LINUX)
  using stuck = origin.fault({ kind: 'archive' }, { hang: true })
  const accepting = accept(provider, crashing)
  await expect.poll(() => stuck.hitCount).toBe(1)
  await crashing.kill()
  await accepting
  stuck.clear()
  await crashing.restart()
  await expect.poll(() => listCached(provider, crashing)).toEqual([LINUX])
  using _down = origin.fault({}, { status: 503 })
  expect(sha256((await crashing.archive(provider, '1.0.0', LINUX)).body)).toBe(second.sha256)
})
