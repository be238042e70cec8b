import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempDisposable, open, rm, statfs } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { askAdmin } from '../../../fixtures/admin-client.ts'
import {
  askArchive,
  assertRight,
  PLATFORM,
  PROVIDER,
  publishArchive,
  sha256,
  VERSION,
} from '../../../fixtures/cached-archive.ts'
import { prepareFolder, type SpawnedMirror, spawnMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { PublishedPackage } from '../../../fixtures/origin/release.ts'
import { prefers } from '../../../prerequisites.ts'

const NEW_PROVIDER = 'acme/gadget'

let origin: TestOrigin
let cached: PublishedPackage
let fresh: PublishedPackage

beforeAll(async () => {
  origin = await startOrigin()
  cached = await publishArchive(origin)
  const release = await origin.publish({ provider: NEW_PROVIDER, version: VERSION, archiveBytes: 900_000 })
  fresh = release.package(PLATFORM)
})
afterAll(() => origin[Symbol.asyncDispose]())

/** A file system of 4 MB in memory; undefined where mounting is not permitted. */
async function mountDisk(): Promise<(AsyncDisposable & { path: string }) | undefined> {
  const folder = await mkdtempDisposable(join(tmpdir(), 'test-full-restart-'))
  try {
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=4m', 'tmpfs', folder.path], { stdio: 'ignore' })
  } catch {
    await folder.remove()
    return undefined
  }
  const unmount = async (): Promise<void> => {
    execFileSync('umount', ['-l', folder.path])
    await folder.remove()
  }
  return { path: folder.path, [Symbol.asyncDispose]: unmount }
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

describe.skipIf(probe === undefined)('a mirror that starts on a disk without a free block', () => {
  /** A mirror with one cached archive, stopped by `signal`. `before` runs before the disk is filled. */
  async function startOnFullDisk(
    folder: string,
    { signal = 'SIGTERM', config = {} }: { signal?: NodeJS.Signals; config?: Record<string, unknown> },
    before: () => Promise<void> = async () => undefined,
  ): Promise<SpawnedMirror> {
    const mirror = await spawnMirror({ origin, folder })
    assertRight(await askArchive(mirror), cached)
    await stop(mirror, signal)
    await before()
    await prepareFolder({ origin, folder, config })
    await fill(folder)
    await mirror.start()
    return mirror
  }

  async function stop(mirror: SpawnedMirror, signal: NodeJS.Signals): Promise<void> {
    const ended = once(mirror.child, 'exit')
    mirror.child.kill(signal)
    await ended
  }

  async function purge(mirror: SpawnedMirror): Promise<void> {
    const path = `/packages/${origin.hosts[0]}/${PROVIDER}/${VERSION}`
    expect(await askAdmin(mirror, path, { method: 'DELETE' })).toMatchObject({ status: 200 })
  }

  test.each<NodeJS.Signals>(['SIGTERM', 'SIGKILL'])(
    'serves what is cached, again and again, and a purge makes room: stopped by %s',
    async (signal) => {
      await using disk = await mountDisk()
      const folder = disk?.path ?? ''
      await using mirror = await startOnFullDisk(folder, { signal })
      for (let restart = 0; restart < 2; restart += 1) {
        assertRight(await askArchive(mirror), cached)
        expect((await mirror.ask('/readyz')).status).toBe(200)
        await fill(folder)
        await stop(mirror, signal)
        await fill(folder)
        await mirror.start()
      }
      await purge(mirror)
      const answer = await mirror.archive(NEW_PROVIDER, VERSION, PLATFORM)
      expect(sha256(answer.body)).toBe(fresh.sha256)
    },
    60_000,
  )

  test('does so sealed too', async () => {
    await using disk = await mountDisk()
    const folder = disk?.path ?? ''
    await using mirror = await startOnFullDisk(folder, { config: { mode: 'sealed' } })
    assertRight(await askArchive(mirror), cached)
    const { bavail } = await statfs(folder)
    await purge(mirror)
    expect((await statfs(folder)).bavail).toBeGreaterThan(bavail)
  })

  test('evicts for what comes, where a limit says so', async () => {
    await using disk = await mountDisk()
    const folder = disk?.path ?? ''
    await using mirror = await startOnFullDisk(folder, { config: { archives: { minFree: '50kB' } } })
    const answer = await mirror.archive(NEW_PROVIDER, VERSION, PLATFORM)
    expect(sha256(answer.body)).toBe(fresh.sha256)
    expect(mirror.logText).toContain('evicted to make space')
  })

  test('starts from a folder of an earlier version, which has no reserve', async () => {
    await using disk = await mountDisk()
    const folder = disk?.path ?? ''
    await using mirror = await startOnFullDisk(folder, {}, () => rm(join(folder, 'data', 'reserve')))
    assertRight(await askArchive(mirror), cached)
    await purge(mirror)
  })
})
