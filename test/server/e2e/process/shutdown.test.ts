import { once } from 'node:events'
import { readdir, stat } from 'node:fs/promises'
import { Agent } from 'node:https'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect as connectTls } from 'node:tls'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import { sha256 } from '../../../fixtures/cached-archive.ts'
import { openDownload } from '../../../fixtures/download.ts'
import { freePort } from '../../../fixtures/free-port.ts'
import { type SpawnedMirror, spawnMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { PublishedPackage } from '../../../fixtures/origin/release.ts'
import { repetitions } from '../../../repetitions.ts'

const PROVIDER = 'acme/widget'
const PLATFORM = 'linux_amd64'

let origin: TestOrigin
let archive: PublishedPackage

beforeAll(async () => {
  origin = await startOrigin()
  const publication = { provider: PROVIDER, platforms: [PLATFORM], archiveBytes: 30_000_000 }
  archive = (await origin.publish({ ...publication, version: '1.0.0' })).package(PLATFORM)
})

afterEach(() => origin.reset())

afterAll(() => origin[Symbol.asyncDispose]())

function archivePath(mirror: SpawnedMirror): string {
  return mirror.archivePath(PROVIDER, '1.0.0', PLATFORM)
}

/** Uses a reserved port, so that no other test listens there after the mirror has stopped. */
async function spawnOnReservedPort(): Promise<SpawnedMirror> {
  return await spawnMirror({ origin, config: { listen: { port: await freePort() }, admin: { listen: { port: 0 } } } })
}

async function untilConnectionRefused(mirror: SpawnedMirror): Promise<void> {
  const probe = () =>
    mirror.request('/readyz').then(
      () => 'answered',
      (error: NodeJS.ErrnoException) => error.code,
    )
  await expect.poll(probe).toBe('ECONNREFUSED')
}

async function assertReleased(mirror: SpawnedMirror): Promise<void> {
  expect(await readdir(join(mirror.dataDir, 'tmp'))).toEqual([])
  await expect(stat(join(mirror.dataDir, 'lock'))).rejects.toThrow('ENOENT')
  expect(mirror.logLines.at(-1)).toMatchObject({ level: 'info', msg: 'stopped' })
  expect(mirror.logLines.filter(({ level }) => level === 'error' || level === 'fatal')).toEqual([])
}

describe.each<NodeJS.Signals>(['SIGTERM', ...repetitions('SIGINT')])('graceful shutdown on %s', (name) => {
  test('the mirror finishes running downloads, refuses new connections, and then exits with 0', async () => {
    await using mirror = await spawnOnReservedPort()
    await mirror.request(archivePath(mirror))
    using agent = new DisposableAgent({ keepAlive: true })
    const downloads = [
      await openDownload(mirror, archivePath(mirror)),
      await openDownload(mirror, archivePath(mirror), { agent }),
    ]
    for (const download of downloads) {
      await download.until(1)
      download.pause()
    }
    const ended = mirror.stopWith(name)
    await untilConnectionRefused(mirror)
    for (const download of downloads) download.resume()
    for (const { end } of downloads) {
      expect(await end).toEqual({ bytes: archive.body.size, sha256: archive.sha256, complete: true })
    }
    expect(await ended).toBe(0)
    await assertReleased(mirror)
  })

  test('the mirror exits promptly despite connections that are idle, unused or without a TLS handshake', async () => {
    await using mirror = await spawnOnReservedPort()
    const port = Number(new URL(mirror.url).port)
    using agent = new DisposableAgent({ keepAlive: true })
    await (await openDownload(mirror, '/healthz', { agent })).end
    const bare = connect(port, '127.0.0.1')
    const silent = connectTls({ port, host: '127.0.0.1', servername: 'localhost', ca: mirror.caPem })
    await Promise.all([once(bare, 'connect'), once(silent, 'secureConnect')])
    using _ = destroyAll([bare, silent])
    expect(await mirror.stopWith(name)).toBe(0)
    await assertReleased(mirror)
  })
})

class DisposableAgent extends Agent implements Disposable {
  [Symbol.dispose](): void {
    this.destroy()
  }
}

function destroyAll(sockets: readonly Socket[]): Disposable {
  for (const socket of sockets) socket.on('error', () => undefined)
  return {
    [Symbol.dispose]: () => {
      for (const socket of sockets) socket.destroy()
    },
  }
}

test('a client that is waiting for an uncached archive during shutdown gets the whole archive', async () => {
  const release = await origin.publish({
    provider: PROVIDER,
    version: '2.0.0',
    platforms: [PLATFORM],
    archiveBytes: 900_000,
  })
  await using mirror = await spawnOnReservedPort()
  origin.fault({ kind: 'archive' }, { trickle: 600_000 })
  const waiting = mirror.archive(PROVIDER, '2.0.0', PLATFORM)
  await origin.until(() => origin.count('archive') === 1)
  const ended = mirror.stopWith('SIGTERM')
  await untilConnectionRefused(mirror)
  const response = await waiting
  expect(sha256(response.body)).toBe(release.package(PLATFORM).sha256)
  expect(await ended).toBe(0)
  await assertReleased(mirror)
})

test('shutdown abandons a download that no client is waiting for, and leaves no temporary files', async () => {
  await origin.publish({ provider: PROVIDER, version: '3.0.0', platforms: [PLATFORM], archiveBytes: 900_000 })
  await using mirror = await spawnOnReservedPort()
  origin.fault({ kind: 'archive' }, { trickle: 20_000 })
  const head = await mirror.archive(PROVIDER, '3.0.0', PLATFORM, { method: 'HEAD' })
  expect(head.status).toBe(200)
  await origin.until(() => origin.count('archive') === 1)
  expect(await mirror.stopWith('SIGTERM')).toBe(0)
  await assertReleased(mirror)
})

test.each<[NodeJS.Signals, NodeJS.Signals]>([
  ['SIGTERM', 'SIGTERM'],
  ['SIGTERM', 'SIGINT'],
])('a second signal (%s, then %s) ends the process immediately, even during downloads', async (first, second) => {
  await using mirror = await spawnOnReservedPort()
  await mirror.request(archivePath(mirror))
  const download = await openDownload(mirror, archivePath(mirror))
  await download.until(1)
  download.pause()
  mirror.child.kill(first)
  await untilConnectionRefused(mirror)
  // Any sooner, the same signal counts as a copy of the first.
  await sleep(600)
  await mirror.stopWith(second)
  download.resume()
  expect((await download.end).complete).toBe(false)
})

test.each<NodeJS.Signals>(['SIGINT', ...repetitions('SIGTERM')])(
  'a %s that npm forwards a second time still lets running downloads finish',
  async (name) => {
    await using mirror = await spawnOnReservedPort()
    await mirror.request(archivePath(mirror))
    const download = await openDownload(mirror, archivePath(mirror))
    await download.until(1)
    download.pause()
    mirror.child.kill(name)
    const ended = mirror.stopWith(name)
    await untilConnectionRefused(mirror)
    download.resume()
    expect((await download.end).complete).toBe(true)
    expect(await ended).toBe(0)
  },
)

test('a restarted mirror serves its cached archives', async () => {
  await using mirror = await spawnOnReservedPort()
  await mirror.request(archivePath(mirror))
  await mirror.restart()
  await origin.stop()
  const response = await mirror.request(archivePath(mirror))
  await origin.start()
  expect(sha256(response.body)).toBe(archive.sha256)
})

describe('events that must not stop the mirror', () => {
  test('the mirror and a running download continue after the reader of the log exits', async () => {
    await using mirror = await spawnOnReservedPort()
    await mirror.request(archivePath(mirror))
    const download = await openDownload(mirror, archivePath(mirror))
    await download.until(1)
    download.pause()
    mirror.child.stdout?.destroy()
    mirror.child.stderr?.destroy()
    // Each request writes a log line to the closed pipe.
    for (let count = 0; count < 3; count++) expect((await mirror.request('/healthz')).status).toBe(200)
    expect((await mirror.index(PROVIDER)).status).toBe(200)
    download.resume()
    expect(await download.end).toEqual({ bytes: archive.body.size, sha256: archive.sha256, complete: true })
    expect(await mirror.stopWith('SIGTERM')).toBe(0)
  })

  test('SIGHUP reloads the configuration and does not stop the mirror', async () => {
    await using mirror = await spawnOnReservedPort()
    mirror.child.kill('SIGHUP')
    await expect.poll(() => mirror.logText).toContain('reloaded the configuration')
    expect((await mirror.request('/healthz')).status).toBe(200)
  })
})
