import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { packModuleIntoCacheBlob } from '../../../../src/server/mirror/modules/module-archive.ts'
import { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { type SpawnedMirror, spawnMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { parseServedLocation, requestModuleDownload } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { PROGRAM_ENTRY_POINT } from '../../../programs.ts'
import { MemoryBlobStore } from '../../store/memory/memory-blob-store.ts'

/**
 * Tests long histories and large files. `npm run test:large` uses the full size: 200 MB of history and a 100 MB module.
 * Memory is checked only then, because smaller sizes have no visible effect on Node.js.
 */

const MB = 1_000_000
const HEAVY = process.env.HEAVY !== undefined
const HISTORY_MB = HEAVY ? 200 : 20
const MODULE_MB = HEAVY ? 100 : 1
/** Garbage that V8 may keep: 66 MB and 42 MB were measured. Far less than the module. */
const MAX_GROWTH_MB = 80
/** With the same flag as `npm start` and the image. Without it V8 keeps more garbage, whatever the module's size. */
const PRODUCTION_COMMAND = [process.execPath, '--max-semi-space-size=2', PROGRAM_ENTRY_POINT] as const
const ready = findGitHttpBackend() !== undefined

let origin: TestOrigin
let long: TestGitRepository
let large: TestGitRepository

beforeAll(async () => {
  if (!ready) return
  origin = await startOrigin()
  long = await TestGitRepository.create()
  await importHistory(long, HISTORY_MB)
  large = await TestGitRepository.create()
  await importHistory(large, 1, MODULE_MB)
  origin.serveGit('acme/long', { path: long.path })
  origin.serveGit('acme/dumb', { path: long.path, style: 'dumb' })
  origin.serveGit('acme/large', { path: large.path })
  for (const name of ['long', 'dumb', 'large'])
    origin.publishModule({
      module: `acme/${name}/aws`,
      version: '1.0.0',
      location: `git::https://${REGISTRY_HOST}/git/acme/${name}.git?ref=v1`,
    })
})
afterAll(async () => {
  if (!ready) return
  await large[Symbol.asyncDispose]()
  await long[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})

describe.skipIf(!ready)('large modules', () => {
  test('a module is fetched with a shallow clone if the server supports that, and otherwise with its history', async () => {
    await using mirror = await spawnMirror({ origin })
    await untilCached(mirror, 'acme/long/aws')
    expect(await receivedMb(mirror)).toBeLessThan(3)
    const before = await peakMb(mirror)
    await untilCached(mirror, 'acme/dumb/aws')
    expect(await receivedMb(mirror)).toBeGreaterThan(HISTORY_MB)
    if (HEAVY) expect(await growthMb(mirror, before)).toBeLessThan(MAX_GROWTH_MB)
  }, 300_000)

  test('a module above the size limit is rejected and leaves no files', async () => {
    await using mirror = await spawnMirror({ origin, config: { archives: { maxArchiveSize: '5MB' } } })
    const response = await requestModuleDownload(mirror, 'acme/dumb/aws', '1.0.0')
    expect([response.status, response.json().code], response.body.toString()).toEqual([502, 'UPSTREAM_TOO_LARGE'])
    expect(response.json().error).toMatch(/registry\.example\.test sends more than the limit of 5000000 bytes/)
    expect((await readdir(join(mirror.dataDir, 'tmp'))).filter((name) => name.startsWith('work-'))).toEqual([])
  }, 300_000)

  test.runIf(HEAVY)(
    'a large module needs little memory while it is fetched, packed and served',
    async () => {
      await using mirror = await spawnMirror({ origin, program: PRODUCTION_COMMAND })
      await untilCached(mirror, 'acme/long/aws')
      const before = await peakMb(mirror)
      const path = await untilCached(mirror, 'acme/large/aws')
      const archive = await mirror.request(path)
      expect(archive.body.length).toBeGreaterThan(MODULE_MB * MB)
      expect(await growthMb(mirror, before)).toBeLessThan(MAX_GROWTH_MB)
    },
    300_000,
  )

  test('packing a large module does not block the event loop', async () => {
    const bytes = randomBytes(2 * MB)
    const file = {
      size: bytes.length,
      executable: false,
      read: async function* () {
        yield bytes
      },
    }
    const tree = {
      revision: { kind: 'archive', digest: '' } as const,
      files: new Map([['a', file]]),
      notes: [],
      [Symbol.asyncDispose]: async () => undefined,
    }
    await using blob = await new MemoryBlobStore().create()
    const others = new AbortController()
    let ticks = 0
    const packing = packModuleIntoCacheBlob(tree, blob, new AbortController().signal).finally(() => others.abort())
    while (!others.signal.aborted) {
      await new Promise((resolve) => setImmediate(resolve))
      ticks++
    }
    await packing
    // Other work runs between the chunks.
    expect(ticks).toBeGreaterThanOrEqual(8)
  })
})

/** Adds one commit for each megabyte, then a commit with a file of `lastMb` and the tag `v1`. */
async function importHistory(repository: TestGitRepository, megabytes: number, lastMb = 0): Promise<void> {
  const child = spawn('git', ['-c', 'core.compression=0', 'fast-import', '--quiet', '--depth=0'], {
    cwd: repository.path,
    stdio: ['pipe', 'inherit', 'inherit'],
  })
  const ended = once(child, 'exit')
  const write = async (bytes: string | Buffer): Promise<void> => {
    if (!child.stdin.write(bytes)) await once(child.stdin, 'drain')
  }
  const commit = async (name: string, size: number): Promise<void> => {
    const who = 'a <a@example.test> 1700000000 +0000'
    await write(
      `commit refs/heads/main\nauthor ${who}\ncommitter ${who}\ndata 1\nc\nM 100644 inline ${name}\ndata ${size}\n`,
    )
    for (let left = size; left > 0; left -= MB) await write(randomBytes(Math.min(left, MB)))
    await write('\n')
  }
  for (let count = 0; count < megabytes; count++) await commit('data.bin', MB)
  if (lastMb > 0) await commit('large.bin', lastMb * MB)
  await write('reset refs/tags/v1\nfrom refs/heads/main\n\n')
  child.stdin.end()
  expect((await ended)[0]).toBe(0)
}

/** Waits until a module is cached. Returns the path of its archive. */
async function untilCached(mirror: SpawnedMirror, module: string): Promise<string> {
  return parseServedLocation(await requestModuleDownload(mirror, module, '1.0.0'), module, '1.0.0').path
}

/** The highest memory use of the process since the last call (proc_pid_status(5)), in megabytes. */
async function peakMb({ child }: SpawnedMirror): Promise<number> {
  const [, kB = ''] = /^VmHWM:\s+(\d+) kB$/m.exec(await readFile(`/proc/${child.pid}/status`, 'utf8')) ?? []
  await writeFile(`/proc/${child.pid}/clear_refs`, '5')
  return (Number(kB) * 1024) / MB
}

async function growthMb(mirror: SpawnedMirror, before: number): Promise<number> {
  const peak = await peakMb(mirror)
  console.log(`memory of the mirror: ${before.toFixed(0)} MB before, at most ${peak.toFixed(0)} MB`)
  return peak - before
}

async function receivedMb(mirror: SpawnedMirror): Promise<number> {
  const values = (await mirror.metrics()).matchAll(/^terramirror_upstream_received_bytes_total\{.*\} (\S+)$/gm)
  return [...values].reduce((sum, [, value]) => sum + Number(value), 0) / MB
}
