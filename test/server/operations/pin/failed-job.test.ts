import { beforeEach, expect, test } from 'vitest'
import { silentLog } from '../../../../src/base/log.ts'
import { PinSetStore } from '../../../../src/server/cache/pins/pin-set-store.ts'
import { PinSetOperations } from '../../../../src/server/operations/pin/pins.ts'
import type { WarmJobRequest } from '../../../../src/server/operations/warm/warm-request.ts'
import { parseHostname } from '../../../../src/terraform/protocol/hostname.ts'
import { MemoryRecordStore } from '../../store/memory/memory-record-store.ts'
import { STUB_PIN_SET_PARTS } from '../../stub-parts.ts'
import { buildWarmJobRequest, createWarmFixture, runWarmJob, type WarmFixture } from '../warm/warm-fixture.ts'

const HOST = 'registry.example.test'
const NOTHING = { items: [], lockFiles: [], jobs: [] }
const NOT_COVERED = { notCovered: [{ file: 'link.tf', reason: 'not read', remedy: 'Fix it.' }] }

let fixture: WarmFixture
let sets: PinSetStore
let pins: PinSetOperations
let beforePin: () => unknown
let evicted: string[]

beforeEach(async () => {
  beforePin = () => undefined
  evicted = []
  fixture = createWarmFixture({
    isGone: (name) => evicted.some((provider) => name.startsWith(`${HOST}/acme/${provider} `)),
    pinSets: {
      putFailure: (...args) => pins.putFailure(...args),
      async putResult(...args) {
        await beforePin()
        return await pins.putResult(...args)
      },
    },
  })
  sets = await PinSetStore.open({ records: new MemoryRecordStore(), now: fixture.clock.now, log: silentLog() })
  pins = new PinSetOperations({
    ...STUB_PIN_SET_PARTS,
    sets,
    inventory: { all: () => [], whenComplete: async () => undefined },
    jobs: fixture.jobs,
    readLockFile: async () => [],
    defaultHost: parseHostname(HOST),
  })
  for (const name of ['one', 'two']) await fixture.providersUpstream.publish(`acme/${name}`, '1.0.0')
})

const toProviders = (names: readonly string[]) => names.map((name) => ({ source: `acme/${name}`, version: '1.0.0' }))

/** Returns the job's ID. */
async function warm(names: readonly string[], more: Partial<WarmJobRequest> = { pin: 'ci' }): Promise<string> {
  return (await runWarmJob(fixture, { providers: toProviders(names), ...more })).job.id
}

test.each([
  ['only a part', ['one', 'typo']],
  ['nothing', ['typo']],
])('a set names its last warm that cached %s, until a warm succeeds', async (_, names) => {
  await warm(['one'])
  await warm(names)
  const job = await warm(names)
  expect(sets.failed).toEqual([{ name: 'ci', job }])
  await warm(['one'])
  expect(sets.failed).toEqual([])
})

test('a first warm that caches nothing creates no set', async () => {
  await warm(['typo'])
  expect(sets.list()).toEqual([])
})

test.each([false, true])(
  'a warm that does not cover everything fails its set only if it is strict: %s',
  async (strict) => {
    const job = await warm(['one'], { pin: 'ci', checkout: NOT_COVERED, strict })
    expect(sets.get('ci')).toHaveProperty('incomplete')
    expect(sets.failed).toEqual(strict ? [{ name: 'ci', job }] : [])
  },
)

test('replacing or editing a set by hand keeps its failed warm', async () => {
  const job = await warm(['one', 'typo'])
  await pins.put('ci', { ...NOTHING, items: ['acme/two'] })
  await pins.edit('ci', (items) => [...items, `${HOST}/acme/one`])
  expect(sets.failed).toEqual([{ name: 'ci', job }])
})

test('pinning a finished job afterwards counts like a warm with a pin', async () => {
  const job = await warm(['one', 'typo'], {})
  await pins.put('ci', { ...NOTHING, jobs: [job] })
  expect(sets.failed).toEqual([{ name: 'ci', job }])
  await pins.put('ci', { ...NOTHING, jobs: [await warm(['one'], {})] })
  expect(sets.failed).toEqual([])
})

test.each([
  ['does not mark a set as failed', ['one']],
  ['does not clear an earlier failure', ['one', 'typo']],
])('a canceled warm %s, even if it is pinned afterwards', async (_, names) => {
  await warm(names)
  const before = sets.failed
  const started = Promise.withResolvers<void>()
  const upstream = await fixture.providersUpstream.publish('acme/slow', '1.0.0')
  const released = Promise.withResolvers<void>()
  upstream.beforeArchive = () => {
    started.resolve()
    return released.promise
  }
  const request = buildWarmJobRequest({ providers: toProviders(['slow']), pin: 'ci' })
  const { id } = await fixture.jobs.start(fixture.warm.jobHandler, request)
  await started.promise
  const canceled = fixture.jobs.cancel(id)
  released.resolve()
  expect(await canceled).toMatchObject({ state: 'cancelled' })
  await pins.put('ci', { ...NOTHING, items: ['acme/two'], jobs: [id] })
  expect(sets.failed).toEqual(before)
})

test.each([
  ['one item', ['two']],
  ['all items', ['one', 'two']],
])('a warm that loses %s just before the pin marks its set as failed', async (_, lost) => {
  beforePin = () => {
    evicted = lost
  }
  const job = await warm(['one', 'two'])
  expect(sets.failed).toEqual([{ name: 'ci', job }])
})

test('a warm replaces the items of its set, except if the set was changed after the warm began', async () => {
  const [one, two] = [`${HOST}/acme/one 1.0.0`, `${HOST}/acme/two`]
  const pinTwo = () => sets.put('ci', () => ({ items: [two] }))
  await pinTwo()
  await warm(['one'])
  expect(sets.isPinned(two)).toBe(false)
  beforePin = async () => {
    fixture.clock.advance(1_000)
    await pinTwo()
  }
  await warm(['one'])
  expect([sets.isPinned(`${one} linux_amd64`), sets.isPinned(two)]).toEqual([true, true])
})
