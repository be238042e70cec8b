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

/** On a reserved port, so that no other test answers there once the mirror has stopped listening. */
async function spawnOwn(): Promise<SpawnedMirror> {
  return await spawnMirror({ origin, config: { listen: { port: await freePort() }, admin: { listen: { port: 0 } } } })
}

/** Waits until the mirror takes no new connection any more. */
async function untilRefusing(mirror: SpawnedMirror): Promise<void> {
  const ask = () =>
    mirror.ask('/readyz').then(
      () => 'answered',
      (error: NodeJS.ErrnoException) => error.code,
    )
  await expect.poll(ask).toBe('ECONNREFUSED')
}

async function assertReleased(mirror: SpawnedMirror): Promise<void> {
  expect(await readdir(join(mirror.dataDir, 'tmp'))).toEqual([])
  await expect(stat(join(mirror.dataDir, 'lock'))).rejects.toThrow('ENOENT')
  expect(mirror.logLines.at(-1)).toMatchObject({ level: 'info', msg: 'stopped' })
  expect(mirror.logLines.filter(({ level }) => level === 'error' || level === 'fatal')).toEqual([])
}

describe.each<NodeJS.Signals>(['SIGTERM', 'SIGINT'])('%s', (name) => {
  test('lets a running download end with all its bytes, takes no new connection, and exits with 0 right after', async () => {
    await using mirror = await spawnOwn()
    await mirror.ask(archivePath(mirror))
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
    await untilRefusing(mirror)
    for (const download of downloads) download.resume()
    for (const { end } of downloads) {
      expect(await end).toEqual({ bytes: archive.body.size, sha256: archive.sha256, complete: true })
    }
    expect(await ended).toBe(0)
    await assertReleased(mirror)
  })

  test('exits promptly with connections that are idle, silent, or never shook hands', async () => {
    await using mirror = await spawnOwn()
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

test('a client that waits for a cold archive when the process is told to stop gets all its bytes', async () => {
  const release = await origin.publish({
    provider: PROVIDER,
    version: '2.0.0',
    platforms: [PLATFORM],
    archiveBytes: 900_000,
  })
  await using mirror = await spawnOwn()
  origin.fault({ kind: 'archive' }, { trickle: 600_000 })
  const waiting = mirror.archive(PROVIDER, '2.0.0', PLATFORM)
  await origin.until(() => origin.count('archive') === 1)
  const ended = mirror.stopWith('SIGTERM')
  await untilRefusing(mirror)
  const answer = await waiting
  expect(sha256(answer.body)).toBe(release.package(PLATFORM).sha256)
  expect(await ended).toBe(0)
  await assertReleased(mirror)
})

test('a fetch for which nobody waits is given up: the process exits promptly, and nothing unfinished stays', async () => {
  await origin.publish({ provider: PROVIDER, version: '3.0.0', platforms: [PLATFORM], archiveBytes: 900_000 })
  await using mirror = await spawnOwn()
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
])('a second signal (%s, then %s) ends the process at once, even while clients are served', async (first, second) => {
  await using mirror = await spawnOwn()
  await mirror.ask(archivePath(mirror))
  const download = await openDownload(mirror, archivePath(mirror))
  await download.until(1)
  download.pause()
  mirror.child.kill(first)
  await untilRefusing(mirror)
  // Any sooner, the same signal counts as a copy of the first.
  await sleep(600)
  await mirror.stopWith(second)
  download.resume()
  expect((await download.end).complete).toBe(false)
})

test.each<NodeJS.Signals>(['SIGINT', 'SIGTERM'])(
  'one %s that npm forwards again lets running downloads finish',
  async (name) => {
    await using mirror = await spawnOwn()
    await mirror.ask(archivePath(mirror))
    const download = await openDownload(mirror, archivePath(mirror))
    await download.until(1)
    download.pause()
    mirror.child.kill(name)
    const ended = mirror.stopWith(name)
    await untilRefusing(mirror)
    download.resume()
    expect((await download.end).complete).toBe(true)
    expect(await ended).toBe(0)
  },
)

test('a stopped mirror starts again over its folder and serves what it has cached', async () => {
  await using mirror = await spawnOwn()
  await mirror.ask(archivePath(mirror))
  await mirror.restart()
  await origin.stop()
  const answer = await mirror.ask(archivePath(mirror))
  await origin.start()
  expect(sha256(answer.body)).toBe(archive.sha256)
})

describe('a mirror goes on', () => {
  test('when the program that reads its log ends, and so does a running download', async () => {
    await using mirror = await spawnOwn()
    await mirror.ask(archivePath(mirror))
    const download = await openDownload(mirror, archivePath(mirror))
    await download.until(1)
    download.pause()
    mirror.child.stdout?.destroy()
    mirror.child.stderr?.destroy()
    // Each is a line of the log that nobody takes.
    for (let count = 0; count < 3; count++) expect((await mirror.ask('/healthz')).status).toBe(200)
    expect((await mirror.index(PROVIDER)).status).toBe(200)
    download.resume()
    expect(await download.end).toEqual({ bytes: archive.body.size, sha256: archive.sha256, complete: true })
    expect(await mirror.stopWith('SIGTERM')).toBe(0)
  })

  test('after SIGHUP, which reloads the configuration', async () => {
    await using mirror = await spawnOwn()
    mirror.child.kill('SIGHUP')
    await expect.poll(() => mirror.logText).toContain('reloaded the configuration')
    expect((await mirror.ask('/healthz')).status).toBe(200)
  })
})
