import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { ReplicaOnlyCopyLookup } from '../../../src/server/fleet/replica-only-copies.ts'
import { createCachedItem } from '../cache/inventory/inventory-fixture.ts'
import { createRecordingLog } from '../mirror/parts-fixture.ts'

const ORDINARY = createCachedItem('registry.example.test/acme/ordinary 1.0.0 linux_amd64')
const WITHDRAWN = createCachedItem('registry.example.test/acme/withdrawn 1.0.0 linux_amd64')
const ALSO_WITHDRAWN = createCachedItem('registry.example.test/acme/withdrawn 2.0.0 linux_amd64')

beforeEach(() => void vi.useFakeTimers({ toFake: ['performance', 'setTimeout', 'clearTimeout'] }))
afterEach(() => void vi.useRealTimers())

function createLookup(save: () => Promise<boolean>) {
  const { log, lines } = createRecordingLog()
  const saveInBucket = vi.fn(save)
  const peek = (item: unknown) => item !== ORDINARY
  const lookup = new ReplicaOnlyCopyLookup({ local: { peek, check: async (item) => peek(item) }, saveInBucket, log })
  return { lookup, saveInBucket, lines }
}

test('an item that its origin has is evicted without a request to the bucket', async () => {
  const { lookup, saveInBucket } = createLookup(async () => false)
  expect([await lookup.check(ORDINARY), lookup.peek(ORDINARY)]).toEqual([false, false])
  expect(saveInBucket).not.toHaveBeenCalled()
})

test.each([
  ['lacks it', async () => false, 'the bucket lacks it'],
  ['fails', () => Promise.reject(new Error('denied')), 'could not confirm'],
])('a withdrawn item stays, with a warning, only as long as the bucket %s', async (_, save, warning) => {
  const { lookup, saveInBucket, lines } = createLookup(save)
  expect([await lookup.check(WITHDRAWN), await lookup.check(WITHDRAWN), lookup.peek(WITHDRAWN)]).not.toContain(false)
  expect(lookup.peek(WITHDRAWN)).toBe(true)
  expect(lines).toMatchObject([{ item: WITHDRAWN.name, msg: expect.stringContaining(warning) }])
  saveInBucket.mockResolvedValue(true)
  vi.advanceTimersByTime(60_000)
  expect([lookup.peek(WITHDRAWN), await lookup.check(WITHDRAWN)]).toEqual([undefined, false])
})

test('a slow bucket holds up only one eviction, and its late response still counts', async () => {
  const response = Promise.withResolvers<boolean>()
  const { lookup, saveInBucket } = createLookup(() => response.promise)
  const first = lookup.check(WITHDRAWN)
  await vi.advanceTimersByTimeAsync(500)
  expect([await first, await lookup.check(ALSO_WITHDRAWN), lookup.peek(ALSO_WITHDRAWN)]).toEqual([true, true, true])
  response.resolve(true)
  await vi.advanceTimersByTimeAsync(0)
  expect([await lookup.check(WITHDRAWN), lookup.peek(ALSO_WITHDRAWN)]).toEqual([false, undefined])
  expect(saveInBucket).toHaveBeenCalledTimes(1)
})
