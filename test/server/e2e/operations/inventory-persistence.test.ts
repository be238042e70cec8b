import { readFile, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type SpawnedMirror, spawnMirror, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'

/** The inventory and usage counts survive restarts and crashes. */

/** Allows for many process starts on a busy machine. */
const TIMEOUT_MS = 240_000
const PLATFORMS = ['linux_amd64', 'linux_arm64', 'darwin_arm64']

let origin: TestOrigin

beforeAll(async () => {
  origin = await startOrigin()
  await origin.publish({ provider: 'acme/widget', version: '1.0.0', platforms: PLATFORMS })
})
afterAll(() => origin[Symbol.asyncDispose]())

async function stateLine(mirror: TestMirror): Promise<string> {
  const page = (await mirror.request('/', { headers: { accept: 'text/html' } })).body.toString()
  return /<p class="state">.*<\/p>/.exec(page)?.[0] ?? ''
}

async function expectPackages(mirror: TestMirror, count: number): Promise<void> {
  await expect.poll(() => stateLine(mirror)).toContain(`>${count} packages cached<`)
}

async function usedItems(mirror: TestMirror): Promise<Map<string, number>> {
  const text = await readFile(join(mirror.dataDir, 'state', 'journals', 'usage.ndjson'), 'utf8').catch(() => '')
  const hits = new Map<string, number>()
  for (const line of text.split('\n').filter((each) => each !== '')) {
    for (const [name, , count] of JSON.parse(line).used ?? []) hits.set(name, count)
  }
  return hits
}

async function download(mirror: TestMirror, platform: string): Promise<void> {
  expect((await mirror.archive('acme/widget', '1.0.0', platform)).status).toBe(200)
}

test(
  'the package count is correct after a restart, after kill -9, and with a lost or damaged inventory',
  async () => {
    await using mirror: SpawnedMirror = await spawnMirror({ origin })
    await expectPackages(mirror, 0)
    for (const platform of PLATFORMS) await download(mirror, platform)
    expect(await stateLine(mirror)).toContain('>3 packages cached<')
    await mirror.restart()
    await expectPackages(mirror, 3)
    await mirror.kill()
    await mirror.start()
    await expectPackages(mirror, 3)
    const inventory = join(mirror.dataDir, 'inventory.ndjson')
    for (const damage of [() => rm(inventory), () => writeFile(inventory, '\0garbage\n{"torn')]) {
      await mirror.kill()
      await damage()
      await mirror.start()
      await expectPackages(mirror, 3)
    }
    expect((await stat(join(mirror.dataDir, 'state', 'journals'))).mode & 0o077).toBe(0)
  },
  TIMEOUT_MS,
)

test(
  'hit counts survive a graceful restart, and also a crash once their batch is written',
  async () => {
    await using mirror: SpawnedMirror = await spawnMirror({ origin })
    const [linux = ''] = PLATFORMS
    const item = `${origin.hosts[0]}/acme/widget 1.0.0 ${linux}`
    for (let round = 0; round < 3; round += 1) await download(mirror, linux)
    await mirror.restart()
    expect((await usedItems(mirror)).get(item)).toBe(3)
    await download(mirror, linux)
    await expect.poll(async () => (await usedItems(mirror)).get(item)).toBe(4)
    await mirror.kill()
    await mirror.start()
    await download(mirror, linux)
    await mirror.restart()
    expect((await usedItems(mirror)).get(item)).toBe(5)
  },
  TIMEOUT_MS,
)

test('startup fails if the state directory cannot be created', async () => {
  await using mirror = await startMirror({ origin })
  await writeFile(join(mirror.directory, 'a-file'), '')
  const stateDir = join(mirror.directory, 'a-file', 'state')
  const starting = startMirror({ origin, config: { listen: { port: 0, tls: 'off' }, stateDir } })
  await expect(starting).rejects.toMatchObject({ code: 'CONFIGURATION', message: expect.stringContaining(stateDir) })
})
