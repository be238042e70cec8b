import { randomBytes } from 'node:crypto'
import { mkdir, mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { sha256 } from '../../../fixtures/cached-archive.ts'
import { DiskUsageMonitor, measureBlobDiskUsage } from '../../../fixtures/disk-usage.ts'
import { type SpawnedMirror, spawnMirror, startMirror } from '../../../fixtures/mirror-fixture.ts'
import { requestModuleDownload } from '../../../fixtures/module-client.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { createZipArchive } from '../../../fixtures/origin/provider-archive.ts'
import type { PublishedPackage } from '../../../fixtures/origin/release.ts'
import { fileReply } from '../../../fixtures/origin/reply.ts'
import { NET_MODULE, publishNetModule } from '../../fleet/fleet-fixture.ts'

const PLATFORM = 'linux_amd64'
const ARCHIVE_BYTES = 1_000_000
const MAX_SIZE = 10_000_000
/** Three times as much as fits into the cache. */
const PROVIDERS = Array.from({ length: 30 }, (_, index) => `acme/provider${index}`)
const PINNED = PROVIDERS.slice(0, 2)
const CLIENTS = 20

let origin: TestOrigin
const archives = new Map<string, PublishedPackage>()

beforeAll(async () => {
  origin = await startOrigin()
  for (const provider of PROVIDERS) {
    const publication = { provider, version: '1.0.0', platforms: [PLATFORM], archiveBytes: ARCHIVE_BYTES }
    archives.set(provider, (await origin.publish(publication)).package(PLATFORM))
  }
})
afterAll(() => origin[Symbol.asyncDispose]())

interface Outcomes {
  right: number
  hits: number
  readonly failures: string[]
}

/** Simulates a client that requests `rounds` random archives, some preceded by VERSION.json or a HEAD request. */
async function run(mirror: SpawnedMirror, seed: number, rounds: number, outcomes: Outcomes): Promise<void> {
  let state = seed
  const random = (below: number): number => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0
    return state % below
  }
  for (let round = 0; round < rounds; round++) {
    const provider = PROVIDERS[random(PROVIDERS.length)] ?? ''
    if (round % 3 === 0) expect((await mirror.version(provider, '1.0.0')).status).toBe(200)
    if (round % 3 === 1) await mirror.archive(provider, '1.0.0', PLATFORM, { method: 'HEAD' })
    const response = await mirror.archive(provider, '1.0.0', PLATFORM)
    if (response.status !== 200) outcomes.failures.push(`${provider}: ${response.status} ${response.body}`)
    else if (sha256(response.body) !== archives.get(provider)?.sha256)
      outcomes.failures.push(`${provider}: wrong bytes`)
    else outcomes.right += 1
    if (response.headers['terramirror-cache'] === 'hit') outcomes.hits += 1
  }
}

async function runClients(mirror: SpawnedMirror, rounds: number): Promise<Outcomes> {
  const outcomes: Outcomes = { right: 0, hits: 0, failures: [] }
  const seeds = Array.from({ length: CLIENTS }, (_, index) => 7_919 * (index + 1))
  await Promise.all(seeds.map((seed) => run(mirror, seed, rounds, outcomes)))
  return outcomes
}

async function gauge(mirror: SpawnedMirror, name: string): Promise<number> {
  const [, value] = new RegExp(`^${name}(?:\\{.*\\})? (\\S+)$`, 'm').exec(await mirror.metrics()) ?? []
  return Number(value)
}

/** The difference between the reported and the actual disk usage, in bytes. */
async function diskUsageError(mirror: SpawnedMirror): Promise<number> {
  return (await gauge(mirror, 'terramirror_disk_used_bytes')) - measureBlobDiskUsage(mirror.dataDir)
}

async function arePinnedCached(mirror: SpawnedMirror): Promise<boolean> {
  const responses = await Promise.all(PINNED.map((provider) => mirror.archive(provider, '1.0.0', PLATFORM)))
  return responses.every(({ headers }) => headers['terramirror-cache'] === 'hit')
}

// Progressive delivery is tested only by `npm run test:large`.
test.each(process.env.HEAVY === undefined ? ['verified'] : ['verified', 'progressive'])(
  'eviction under load with %s delivery keeps maxSize, pins and exact disk usage, even across kill -9',
  async (delivery) => {
    await using directory = await mkdtempDisposable(join(tmpdir(), 'test-space-'))
    const pins = join(directory.path, 'data', 'state', 'records', 'pins')
    await mkdir(pins, { recursive: true })
    const items = PINNED.map((provider) => `${origin.hosts[0]}/${provider} 1.0.0 ${PLATFORM}`)
    await writeFile(join(pins, 'ci.json'), JSON.stringify({ format: 1, updatedAt: new Date().toISOString(), items }))
    const config = { archives: { maxSize: `${MAX_SIZE}B`, delivery } }
    await using mirror = await spawnMirror({ origin, directory: directory.path, config })
    for (const provider of PINNED) await mirror.archive(provider, '1.0.0', PLATFORM)
    // Sequential, because verifying all signatures concurrently may exceed the metadata deadline on a busy machine.
    for (const provider of PROVIDERS) expect((await mirror.version(provider, '1.0.0')).status).toBe(200)
    origin.reset()
    // Slow enough that more archives are downloaded concurrently than fit into the cache.
    origin.fault({ kind: 'archive' }, { trickle: 4_000_000 })

    using monitor = new DiskUsageMonitor(mirror.dataDir)
    const outcomes = await runClients(mirror, 8)
    expect(outcomes.failures).toEqual([])
    expect(outcomes.right).toBe(8 * CLIENTS)
    expect(outcomes.hits).toBeGreaterThan(0)
    const largest = Math.ceil(Math.max(...[...archives.values()].map(({ body }) => body.size)) / 4_096) * 4_096
    expect(monitor.peak).toBeGreaterThan(0.8 * MAX_SIZE)
    expect(monitor.peak).toBeLessThanOrEqual(MAX_SIZE + largest)
    expect(await arePinnedCached(mirror)).toBe(true)
    expect(origin.count(`archive ${PINNED[0]}`) + origin.count(`archive ${PINNED[1]}`)).toBe(0)
    expect(await gauge(mirror, 'terramirror_evicted_bytes_total')).toBeGreaterThan(ARCHIVE_BYTES)

    const interrupted = runClients(mirror, 50).catch(() => undefined)
    await origin.until(() => origin.inFlight >= 5)
    await mirror.kill()
    await interrupted
    await mirror.start()
    await expect.poll(() => diskUsageError(mirror)).toBe(0)
    expect(measureBlobDiskUsage(mirror.dataDir)).toBeGreaterThan(0)

    const after = await runClients(mirror, 5)
    expect(after.failures).toEqual([])
    expect(monitor.peak).toBeLessThanOrEqual(MAX_SIZE + largest)
    expect(await arePinnedCached(mirror)).toBe(true)
    await expect.poll(() => gauge(mirror, 'terramirror_disk_reserved_bytes')).toBe(0)
    await expect.poll(() => diskUsageError(mirror)).toBe(0)
  },
  240_000,
)

test('modules whose location was just served can still be evicted to make room for new ones', async () => {
  await using mirror = await startMirror({ origin, config: { archives: { maxSize: '3MB' } } })
  for (let index = 0; index < 10; index++) {
    const module = `acme/large${index}/aws`
    const zip = await createZipArchive({ 'main.tf': Buffer.from(''), 'data.bin': randomBytes(600_000) })
    const path = `/files/${module}.zip`
    origin.page(origin.hosts[0] ?? '', path, fileReply(zip.body, zip.sha256))
    origin.publishModule({ module, version: '1.0.0', location: path })
    const { status, body } = await requestModuleDownload(mirror, module, '1.0.0')
    expect([status, body.toString()]).toEqual([204, ''])
  }
})

test('concurrent downloads evict no more than they need, so a warm that fits keeps its first item', async () => {
  origin.reset()
  await using mirror = await startMirror({ origin, config: { archives: { maxSize: '3900kB' } } })
  const withHost = (name: string) => `${origin.hosts[0]}/${name}`
  publishNetModule(origin, '1.0.0')
  const warm = async (providers: string[], more = {}) => {
    const body = { providers: providers.map(withHost), platforms: [PLATFORM], ...more }
    const { status, text } = await requestAdmin(mirror, '/warm?wait=true', { method: 'POST', body })
    expect(status, text).toBe(201)
  }
  await warm(PROVIDERS.slice(0, 1), { pin: 'nightly' })
  for (const provider of PROVIDERS.slice(1, 4)) await warm([provider])
  await warm(PROVIDERS.slice(4, 6), { modules: [withHost(NET_MODULE)], pin: 'nightly' })
})
