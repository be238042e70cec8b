import type { LookupAddress } from 'node:dns'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { deduplicateDnsLookups } from '../../../../src/server/upstream/http/dns-lookup.ts'

const here: LookupAddress[] = [{ address: '127.0.0.1', family: 4 }]

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

/** A resolver whose results the test supplies. */
function setUp() {
  const queried: string[] = []
  const results: PromiseWithResolvers<LookupAddress[]>[] = []
  const find = deduplicateDnsLookups((hostname) => {
    queried.push(hostname)
    const result = Promise.withResolvers<LookupAddress[]>()
    results.push(result)
    return result.promise
  })
  return { find, queried, results }
}

test('concurrent DNS lookups of one name share a query, and do not block other names', async () => {
  const { find, queried, results } = setUp()
  const waiting = Promise.all(Array.from({ length: 50 }, () => find('slow.example')))
  const other = find('other.example')
  results[1]?.resolve(here)
  expect(await other).toEqual(here)
  results[0]?.resolve(here)
  expect(new Set(await waiting)).toEqual(new Set([here]))
  expect(queried).toEqual(['slow.example', 'other.example'])
})

test.each([
  [4_000, 4_000],
  [60_000, 10_000],
])('a DNS failure that took %i ms is cached for %i ms', async (tookMs, cachedMs) => {
  const { find, queried, results } = setUp()
  const first = find('nowhere.example')
  await vi.advanceTimersByTimeAsync(tookMs)
  results[0]?.reject(new Error('no answer'))
  await expect(first).rejects.toThrow('no answer')
  await vi.advanceTimersByTimeAsync(cachedMs - 1)
  await expect(find('nowhere.example')).rejects.toThrow('no answer')
  expect(queried).toHaveLength(1)
  await vi.advanceTimersByTimeAsync(1)
  const again = find('nowhere.example')
  results[1]?.resolve(here)
  expect(await again).toEqual(here)
})

test('a successful DNS lookup is not cached, because the address may change', async () => {
  const { find, queried, results } = setUp()
  for (const at of [0, 1]) {
    const found = find('moving.example')
    results[at]?.resolve(here)
    expect(await found).toEqual(here)
  }
  expect(queried).toHaveLength(2)
})
