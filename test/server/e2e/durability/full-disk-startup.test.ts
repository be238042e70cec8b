import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempDisposable, open, rm, statfs } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import {
  assertArchiveServed,
  publishTestArchive,
  requestTestArchive,
  sha256,
  TEST_PLATFORM,
  TEST_PROVIDER,
  TEST_VERSION,
} from '../../../fixtures/cached-archive.ts'
import { prepareMirrorDirectory, type SpawnedMirror, spawnMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { PublishedPackage } from '../../../fixtures/origin/release.ts'
import { prefers } from '../../../prerequisites.ts'

const NEW_PROVIDER = 'acme/gadget'

let origin: TestOrigin
let cached: PublishedPackage
let fresh: PublishedPackage

beforeAll(async () => {
  origin = await startOrigin()
  cached = await publishTestArchive(origin)
  const release = await origin.publish({ provider: NEW_PROVIDER, version: TEST_VERSION, archiveBytes: 900_000 })
  fresh = release.package(TEST_PLATFORM)
})
afterAll(() => origin[Symbol.asyncDispose]())

/** A file system of 4 MB in memory; undefined where mounting is not permitted. */
async function mountDisk(): Promise<(AsyncDisposable & { path: string }) | undefined> {
  const directory = await mkdtempDisposable(join(tmpdir(), 'test-full-restart-'))
  try {
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=4m', 'tmpfs', directory.path], { stdio: 'ignore' })
  } catch {
    await directory.remove()
    return undefined
  }
  const unmount = async (): Promise<void> => {
    execFileSync('umount', ['-l', directory.path])
    await directory.remove()
  }
  return { path: directory.path, [Symbol.asyncDispose]: unmount }
}

/** Writes until not a single block is left. */
async function fill(disk: string): Promise<void> {
  await using file = await open(join(disk, 'filler'), 'a')
  for (const bytes of [64 * 1024, 4096]) {
    try {
      for (;;) await file.appendFile(Buffer.alloc(bytes))
    } catch (error) {
      expect(error).toMatchObject({ code: 'ENOSPC' })
    }
  }
}

const probe = await mountDisk()
await probe?.[Symbol.asyncDispose]()
prefers('permission to mount a tmpfs', probe !== undefined)

describe.skipIf(probe === undefined)('a mirror that starts on a completely full disk', () => {
  /** A mirror with one cached archive, stopped by `signal`. `before` runs before the disk is filled. */
  async function startOnFullDisk(
    directory: string,
    { signal = 'SIGTERM', config = {} }: { signal?: NodeJS.Signals; config?: Record<string, unknown> },
    before: () => Promise<void> = async () => undefined,
  ): Promise<SpawnedMirror> {
    const mirror = await spawnMirror({ origin, directory })
    assertArchiveServed(await requestTestArchive(mirror), cached)
    await stop(mirror, signal)
    await before()
    await prepareMirrorDirectory({ origin, directory, config })
    await fill(directory)
    await mirror.start()
    return mirror
  }

  async function stop(mirror: SpawnedMirror, signal: NodeJS.Signals): Promise<void> {
    const ended = once(mirror.child, 'exit')
    mirror.child.kill(signal)
    await ended
  }

  async function purge(mirror: SpawnedMirror): Promise<void> {
    const path = `/packages/${origin.hosts[0]}/${TEST_PROVIDER}/${TEST_VERSION}`
    expect(await requestAdmin(mirror, path, { method: 'DELETE' })).toMatchObject({ status: 200 })
  }

  test.each<NodeJS.Signals>(['SIGTERM', 'SIGKILL'])(
    'serves cached archives across restarts by %s on a full disk, and a purge frees space',
    async (signal) => {
      await using disk = await mountDisk()
      const directory = disk?.path ?? ''
      await using mirror = await startOnFullDisk(directory, { signal })
      for (let restart = 0; restart < 2; restart += 1) {
        assertArchiveServed(await requestTestArchive(mirror), cached)
        expect((await mirror.request('/readyz')).status).toBe(200)
        await fill(directory)
        await stop(mirror, signal)
        await fill(directory)
        await mirror.start()
      }
      await purge(mirror)
      const response = await mirror.archive(NEW_PROVIDER, TEST_VERSION, TEST_PLATFORM)
      expect(sha256(response.body)).toBe(fresh.sha256)
    },
    60_000,
  )

  test('serves and purges cached archives on a full disk in sealed mode', async () => {
    await using disk = await mountDisk()
    const directory = disk?.path ?? ''
    await using mirror = await startOnFullDisk(directory, { config: { mode: 'sealed' } })
    assertArchiveServed(await requestTestArchive(mirror), cached)
    const { bavail } = await statfs(directory)
    await purge(mirror)
    expect((await statfs(directory)).bavail).toBeGreaterThan(bavail)
  })

  test('evicts cached archives on a full disk to make room for a new one if minFree is set', async () => {
    await using disk = await mountDisk()
    const directory = disk?.path ?? ''
    await using mirror = await startOnFullDisk(directory, { config: { archives: { minFree: '50kB' } } })
    const response = await mirror.archive(NEW_PROVIDER, TEST_VERSION, TEST_PLATFORM)
    expect(sha256(response.body)).toBe(fresh.sha256)
    expect(mirror.logText).toContain('evicted to make space')
  })

  test('starts on a full disk with an older data directory that has no reserve file', async () => {
    await using disk = await mountDisk()
    const directory = disk?.path ?? ''
    await using mirror = await startOnFullDisk(directory, {}, () => rm(join(directory, 'data', 'reserve')))
    assertArchiveServed(await requestTestArchive(mirror), cached)
    await purge(mirror)
  })
})
