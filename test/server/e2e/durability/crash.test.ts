import { createHash } from 'node:crypto'
import { readdir, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type SpawnedMirror, spawnMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'

const ARCHIVE_BYTES = 6_000_000
const PLATFORM = 'linux_amd64'

let origin: TestOrigin

beforeAll(async () => {
  origin = await startOrigin()
})

afterAll(() => origin[Symbol.asyncDispose]())

/** The same seed gives the same kill times (mulberry32). */
function createRandom(seed: number): () => number {
  let state = seed
  return () => {
    state = (state + 0x6d2b79f5) | 0
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state)
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 4_294_967_296
  }
}

async function filesBelow(directory: string): Promise<string[]> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true })
  return entries.filter((entry) => entry.isFile()).map((entry) => join(entry.parentPath, entry.name))
}

/** Bytes of the largest unfinished file. */
async function unfinishedBytes(dataDir: string): Promise<number> {
  const files = await filesBelow(join(dataDir, 'tmp'))
  const sizes = await Promise.all(
    files.map((file) =>
      stat(file).then(
        ({ size }) => size,
        () => 0,
      ),
    ),
  )
  return Math.max(0, ...sizes)
}

async function isPublished(dataDir: string, digest: string): Promise<boolean> {
  return stat(join(dataDir, 'blobs', 'sha256', digest.slice(0, 2), digest)).then(
    () => true,
    () => false,
  )
}

async function assertDataDirIntact({ dataDir }: SpawnedMirror, label: string): Promise<void> {
  await expect.poll(() => readdir(join(dataDir, 'tmp')), { message: label }).toEqual([])
  expect(await readdir(join(dataDir, 'quarantine')), label).toEqual([])
  for (const file of await filesBelow(join(dataDir, 'blobs'))) {
    const digest = createHash('sha256')
      .update(await readFile(file))
      .digest('hex')
    expect(file.endsWith(`/${digest}`), `${file} ${label}`).toBe(true)
  }
  for (const file of await filesBelow(join(dataDir, 'records'))) {
    const record = JSON.parse(await readFile(file, 'utf8'))
    expect(record.format, `${file} ${label}`).toBe(1)
  }
}

test('kill -9 at six random points of a write leaves no corrupt or partial files, and responses stay correct', {
  timeout: 180_000,
}, async () => {
  const seed = Number(process.env.TEST_SEED ?? 1)
  console.info(`seed of the moments: ${seed}`)
  const random = createRandom(seed)
  await using mirror = await spawnMirror({ origin })
  const provider = 'acme/widget'
  let killedUnfinished = 0
  let killedPublished = 0
  // Three kills fall within the download, one around fsync and rename, two while the records are written.
  const phases = ['download', 'download', 'download', 'commit', 'record', 'record'] as const
  for (const [round, phase] of phases.entries()) {
    const version = `1.${round}.0`
    const release = await origin.publish({ provider, version, platforms: [PLATFORM], archiveBytes: ARCHIVE_BYTES })
    const { sha256: digest, body } = release.package(PLATFORM)
    const fraction = random()
    const label = `in round ${round} with seed ${seed}: ${phase} at ${fraction}`
    const fault = origin.fault({ kind: 'archive', times: 1 }, phase === 'download' ? { trickle: 12_000_000 } : {})
    await mirror.index(provider)
    const lost = mirror.archive(provider, version, PLATFORM).catch((error: unknown) => error)
    if (phase === 'download') {
      await expect
        .poll(() => unfinishedBytes(mirror.dataDir), { interval: 5 })
        .toBeGreaterThan(fraction * (body.size - 2_500_000))
    } else {
      const nearlyWhole = async () => (await unfinishedBytes(mirror.dataDir)) > body.size - 1_100_000
      const published = () => isPublished(mirror.dataDir, digest)
      // The window between fsync and rename lasts only a fraction of a millisecond.
      const isPhaseReached = async () => (phase === 'commit' && (await nearlyWhole())) || (await published())
      await expect.poll(isPhaseReached, { interval: 0 }).toBe(true)
      await delay(fraction * 15)
    }
    await mirror.kill()
    await lost
    fault.clear()
    if (await isPublished(mirror.dataDir, digest)) killedPublished += 1
    else if ((await readdir(join(mirror.dataDir, 'tmp'))).length > 0) killedUnfinished += 1

    await mirror.start()
    await assertDataDirIntact(mirror, label)
    const response = await mirror.archive(provider, version, PLATFORM)
    expect(response.status, label).toBe(200)
    expect(createHash('sha256').update(response.body).digest('hex'), label).toBe(digest)
    const metadata = await mirror.version(provider, version)
    expect(metadata.json().archives[PLATFORM].hashes[0], label).toBe(`zh:${digest}`)
  }
  console.info(`killed before the blob had its name: ${killedUnfinished}, after: ${killedPublished}`)
  // Otherwise the kills hit an idle mirror, and the test proves nothing.
  expect(killedUnfinished).toBeGreaterThanOrEqual(2)
  expect(killedPublished).toBeGreaterThanOrEqual(2)

  await mirror.restart()
  await origin.stop()
  for (let round = 0; round < 6; round++) {
    expect((await mirror.archive(provider, `1.${round}.0`, PLATFORM)).headers['terramirror-cache']).toBe('hit')
  }
  await assertDataDirIntact(mirror, 'at the end')
})
