import { expect, test } from 'vitest'
import { openDownload, type StreamingDownload } from '../../../fixtures/download.ts'
import { createMemoryCgroup } from '../../../fixtures/memory-cgroup.ts'
import { spawnMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin } from '../../../fixtures/origin/origin.ts'
import { prefers } from '../../../prerequisites.ts'
import { PROGRAM_ENTRY_POINT } from '../../../programs.ts'

const MIB = 1024 * 1024
const PLATFORM = 'linux_amd64'

test('with 256 MiB of memory, 200 TLS clients get correct bytes during a fetch, and slow ones block no one', async (context) => {
  await using cgroup = await createMemoryCgroup(256 * MIB).catch((error: Error) => {
    prefers(`permission to create a cgroup (${error.message})`, false)
    return context.skip()
  })
  await using origin = await startOrigin()
  const program = cgroup.wrap([process.execPath, '--max-semi-space-size=2', PROGRAM_ENTRY_POINT])
  await using mirror = await spawnMirror({ origin, program })
  expect(await cgroup.processes()).toContain(mirror.child.pid)
  const publish = async (provider: string, archiveBytes: number) => {
    const release = await origin.publish({ provider, version: '1.0.0', platforms: [PLATFORM], archiveBytes })
    const { body, sha256 } = release.package(PLATFORM)
    const open = async (): Promise<StreamingDownload> => {
      const download = await openDownload(mirror, mirror.archivePath(provider, '1.0.0', PLATFORM))
      download.pause()
      return download
    }
    const finish = async (download: StreamingDownload): Promise<void> => {
      download.resume()
      expect(await download.end).toEqual({ bytes: body.size, sha256, complete: true })
    }
    return { open, finish }
  }
  // More than the kernel buffers for a client that does not read.
  const cached = await publish('acme/cached', 6 * MIB)
  // Not larger, because a data directory on a tmpfs counts against the limit.
  const uncached = await publish('acme/uncached', 50 * MIB)
  await cached.finish(await cached.open())

  const clients = await Promise.all(Array.from({ length: 200 }, cached.open))
  const [slow, fast] = [clients.slice(0, 100), clients.slice(100)]
  // On a busy machine, the clients can starve the origin in this process until the mirror gives up on it.
  const fetching = uncached.open().then((first) => ([503, 504].includes(first.status) ? uncached.open() : first))
  await Promise.all([fetching.then(uncached.finish), ...fast.map(cached.finish)])
  await Promise.all(slow.map(cached.finish))
})
