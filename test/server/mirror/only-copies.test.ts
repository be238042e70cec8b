import { afterEach, expect, test, vi } from 'vitest'
import { MirrorError } from '../../../src/base/errors.ts'
import { silentLog } from '../../../src/base/log.ts'
import { OnlyCopyTracker, type OnlyCopyTrackerParts } from '../../../src/server/mirror/only-copies.ts'
import { OnlyCopyMarkStore } from '../../../src/server/mirror/only-copy-mark-store.ts'
import type { RecordKey } from '../../../src/server/store/record-store.ts'
import { stubOf } from '../../fixtures/stub.ts'
import { createCachedItem } from '../cache/inventory/inventory-fixture.ts'
import { STUB_SOURCES } from '../stub-parts.ts'

const ADDRESS = 'example.test/acme/widget'
const ARCHIVE = createCachedItem(`${ADDRESS} 1.0.0 linux_amd64`, 'zip')
const REPOSITORY = { name: 'git::https://example.test/acme/net' }

/** Each call of `start` is a new process on the same disk. */
function createDisk() {
  const stored = new Map<string, unknown>()
  const disk = { isFull: false, start }
  const records = {
    get: async (key: RecordKey) => stored.get(key.join('/')),
    async put(key: RecordKey, document: unknown) {
      if (disk.isFull) throw new MirrorError('STORAGE_FULL', 'the disk is full', { operation: 'write' })
      stored.set(key.join('/'), document)
    },
  }
  function start(more = {}): OnlyCopyTracker {
    const log = silentLog()
    const marks = new OnlyCopyMarkStore({ records: stubOf(records), shutdown: new AbortController().signal, log })
    const store = {
      read: marks.read.bind(marks),
      update: marks.update.bind(marks),
      versions: async () => ['1.0.0'],
      release: async () => undefined,
    }
    const parts = {
      store,
      local: undefined,
      sources: STUB_SOURCES,
      peekList: async () => ({}),
      metadata: { get: async () => undefined },
      log,
    }
    return new OnlyCopyTracker(stubOf<OnlyCopyTrackerParts>({ ...parts, ...more }))
  }
  return disk
}

afterEach(() => void vi.useRealTimers())

const EMPTY_LIST = { list: { versions: [], problems: [] } }

test.each([
  ['a withdrawn version', ARCHIVE, (at: OnlyCopyTracker) => at.observeList(ADDRESS, EMPTY_LIST)],
  ['a replaced archive', ARCHIVE, (at: OnlyCopyTracker) => at.observeFiles(ARCHIVE.name, [ARCHIVE], 'replaced')],
  ['a denied repository', REPOSITORY, (at: OnlyCopyTracker) => at.observeRepository(REPOSITORY.name, 'denied')],
])(
  '%s that was noticed on a full disk is an only copy, and is recorded once there is room',
  async (_, item, notice) => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
    const disk = createDisk()
    const tracker = disk.start()
    disk.isFull = true
    await notice(tracker)
    await vi.advanceTimersByTimeAsync(60_000)
    expect([await tracker.check(item), await disk.start().check(item)]).toEqual([true, false])
    disk.isFull = false
    await vi.advanceTimersByTimeAsync(60_000)
    expect(await disk.start().check(item)).toBe(true)
  },
)

test('a version that the last list lacks is an only copy, even if only another version has a mark', async () => {
  const tracker = createDisk().start({ peekList: async () => ({ found: { at: Date.now(), ...EMPTY_LIST } }) })
  await tracker.observeFiles(`${ADDRESS} 0.9.0`, [ARCHIVE], 'withdrawn')
  expect(await tracker.check(ARCHIVE)).toBe(true)
})

test('a sidecar has no repository as an only copy, even in the data directory of a former mirror', async () => {
  const disk = createDisk()
  const sidecar = disk.start({ sources: { ...STUB_SOURCES, parentOf: () => ({}) } })
  await sidecar.observeRepository(REPOSITORY.name, 'denied')
  expect(await disk.start().check(REPOSITORY)).toBe(false)
  await disk.start().observeRepository(REPOSITORY.name, 'denied')
  expect(await sidecar.check(REPOSITORY)).toBe(false)
})
