import { fork } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { isDeepStrictEqual } from 'node:util'
import { describe, expect, it } from 'vitest'
import type { BlobStore } from '../../../../src/server/store/blob-store.ts'
import { openDataDirectory } from '../../../../src/server/store/disk/data-directory.ts'
import type { RecordStore } from '../../../../src/server/store/record-store.ts'
import { VerifyingBlobStore } from '../../../../src/server/store/verifying-blob-store.ts'
import { parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { MIRROR_PROCESS_ENV } from '../../../fixtures/mirror-fixture.ts'
import {
  createProviderTestParts,
  createRecordingLog,
  createTestContext,
  ManualClock,
  VERSION_1_0_0,
  widgetProviderAddress,
  widgetV1ReleaseId,
} from '../../mirror/parts-fixture.ts'
import { ScriptedProviderUpstream } from '../../mirror/scripted-upstream.ts'
import { MemoryBlobStore } from '../../store/memory/memory-blob-store.ts'
import { MemoryRecordStore } from '../../store/memory/memory-record-store.ts'
import { createMaintenanceFixture, readServedDigests } from '../maintenance-fixture.ts'

const id = { address: widgetProviderAddress, version: VERSION_1_0_0 }
const request = { address: 'acme/widget', version: '1.0.0' }
const PLATFORMS = ['linux_amd64', 'linux_arm64', 'darwin_arm64']
const bytes = (generation: number) => (platform: string) =>
  Buffer.from(platform === 'darwin_arm64' ? 'same in all' : `${platform} ${generation}`)

/** Wraps both stores to simulate a crash after `changesLeft` writes. */
function createCrashingStores(records: RecordStore, blobs: BlobStore, changesLeft: number) {
  let left = changesLeft
  const death = Promise.withResolvers<void>()
  const change = <T>(action: () => Promise<T>): Promise<T> => {
    if (left <= 0) {
      death.resolve()
      return new Promise(() => undefined)
    }
    left -= 1
    return action()
  }
  const proxy = <Store extends object>(store: Store, changing: readonly string[]): Store =>
    new Proxy(store, {
      get: (target, name) => {
        const found = Reflect.get(target, name)
        if (typeof found !== 'function') return found
        const call = (...args: unknown[]) => found.apply(target, args)
        return changing.includes(String(name)) ? (...args: unknown[]) => change(() => call(...args)) : call
      },
    })
  return {
    records: proxy(records, ['put', 'delete']),
    blobs: proxy(blobs, ['put', 'create', 'delete', 'quarantine']),
    died: death.promise,
  }
}

/** Caches every platform of the first generation. The upstream then offers the second. */
async function testbed(stores: { records: RecordStore; blobs: BlobStore }) {
  const upstream = new ScriptedProviderUpstream()
  const parts = createProviderTestParts({ ...stores, upstream })
  await upstream.publish('1.0.0', { bytes: bytes(1) })
  for (const name of PLATFORMS) {
    const { value } = await parts.archives.open({ ...id, platform: parsePlatform(name) }, createTestContext())
    await value[Symbol.asyncDispose]()
  }
  const old = await readServedDigests(parts, id)
  await upstream.publish('1.0.0', { bytes: bytes(2) })
  return { upstream, old, offered: Object.fromEntries(PLATFORMS.map((name) => [name, upstream.digest('1.0.0', name)])) }
}

/** Asserts that a newly started process sees either the complete old state or the complete new state. */
async function assertOldOrNew(
  parts: ReturnType<typeof createProviderTestParts>,
  staged: Awaited<ReturnType<typeof testbed>>,
): Promise<'old' | 'new'> {
  const state = await readServedDigests(parts, id)
  if (isDeepStrictEqual(state, staged.old)) return 'old'
  expect(state.advertised).toEqual(staged.offered)
  for (const [name, digest] of Object.entries(state.archived))
    expect([name, digest]).toEqual([name, staged.offered[name]])
  expect(state.archived).toEqual({ darwin_arm64: staged.offered.darwin_arm64 })
  return 'new'
}

describe('a crash while a release is replaced', () => {
  it('a crash at any write leaves either the old release or the new one, also after recovery', async () => {
    const seen: string[] = []
    for (let step = 0; ; step++) {
      const stores = { records: new MemoryRecordStore(), blobs: new MemoryBlobStore() }
      const staged = await testbed(stores)
      const firstCopy = await createProviderTestParts(stores).providerStore.records.readFreeze(id)
      const crashing = createCrashingStores(stores.records, stores.blobs, step)
      const clock = new ManualClock()
      clock.advance(60_000)
      const process = await createMaintenanceFixture({ ...crashing, clock, upstream: staged.upstream })
      const outcome = await Promise.race([
        process.refresh.refresh(request, { accept: true }).then(() => 'ended'),
        // Let writes that have already started finish.
        crashing.died.then(() => delay(5, 'died')),
      ])
      const next = createProviderTestParts({ ...stores, upstream: staged.upstream })
      const state = await assertOldOrNew(next, staged)
      await next.replacement.resume()
      expect(await assertOldOrNew(createProviderTestParts(stores), staged)).toBe(state)
      expect(await stores.records.children(['replacements'])).toEqual([])
      expect((await next.providerStore.records.readRetired(widgetV1ReleaseId)).size).toBe(0)
      // `explain` shows this date of the first copy.
      const frozen = await next.providerStore.records.readFreeze(id)
      expect(frozen?.pinnedAt).toBe(state === 'old' ? firstCopy?.pinnedAt : new Date(clock.now()).toISOString())
      // A crash between deleting a record and its blob leaves an orphan blob, which `verify` finds.
      const stale = await stores.blobs.stat(String(staged.old.archived.linux_amd64))
      if (state === 'old') expect(stale).toBeDefined()
      if (outcome === 'ended') expect(stale).toBeUndefined()
      seen.push(state)
      if (outcome === 'ended') break
    }
    // The state is old while verification files are written, and new while the old archives are removed.
    expect(seen.indexOf('new')).toBeGreaterThan(2)
    expect(seen.lastIndexOf('old')).toBe(seen.indexOf('new') - 1)
    expect(seen.length - seen.indexOf('new')).toBeGreaterThan(5)
  })

  it('SIGKILL on a real disk leaves either the old release or the new one', async () => {
    const records = ['records', 'providers', widgetProviderAddress.hostname, 'acme', 'widget', 'versions', '1.0.0']
    // Each run is killed at a later step, which is detected on disk.
    const killPoints: [string, (dataDir: string) => Promise<boolean>][] = [
      ['begun', async (dataDir) => existsSync(join(dataDir, 'records', 'replacements'))],
      [
        'released',
        async (dataDir) => (await textOf(join(dataDir, ...records, 'release.json'))).includes('"generation": 2'),
      ],
      ['removing', async (dataDir) => !existsSync(join(dataDir, ...records, 'archives', 'linux_amd64.json'))],
    ]
    const seen: string[] = []
    for (const [killPoint, isReached] of killPoints) {
      const dataDir = await mkdtemp(join(tmpdir(), 'test-replacement-'))
      try {
        const process = fileURLToPath(new URL('./refresh-process.ts', import.meta.url))
        using child = fork(process, [dataDir], { env: MIRROR_PROCESS_ENV })
        const exited = once(child, 'exit')
        // The child sends a message when everything is cached and the replacement starts.
        await Promise.race([once(child, 'message'), exited])
        await expect.poll(() => isReached(dataDir), { interval: 0, message: killPoint }).toBe(true)
        child.kill('SIGKILL')
        await exited
        seen.push(`${killPoint}: ${await assertDirectoryOldOrNew(dataDir)}`)
      } finally {
        await rm(dataDir, { recursive: true, force: true })
      }
    }
    console.info(seen.join(', '))
    expect(seen).toContain('removing: new')
  })
})

async function textOf(file: string): Promise<string> {
  return await readFile(file, 'utf8').catch(() => '')
}

async function assertDirectoryOldOrNew(dataDir: string): Promise<'old' | 'new'> {
  await using directory = await openDataDirectory({ dataDir, log: createRecordingLog().log })
  const blobs = new VerifyingBlobStore(directory.blobs, {
    recheckAfterMs: () => 1e9,
    now: Date.now,
    onDamaged: () => undefined,
  })
  const staged = await testbed({ records: new MemoryRecordStore(), blobs: new MemoryBlobStore() })
  const next = createProviderTestParts({ records: directory.records, blobs })
  const state = await assertOldOrNew(next, staged)
  await next.replacement.resume()
  expect(await assertOldOrNew(createProviderTestParts({ records: directory.records, blobs }), staged)).toBe(state)
  expect(await readdir(join(dataDir, 'quarantine'))).toEqual([])
  return state
}
