import type { LookupAddress } from 'node:dns'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { shareLookups } from '../../../src/server/upstream/name-lookup.ts'

const here: LookupAddress[] = [{ address: '127.0.0.1', family: 4 }]

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

/** A resolver whose results the test supplies. */
function setUp() {
  const asked: string[] = []
  const answers: PromiseWithResolvers<LookupAddress[]>[] = []
  const find = shareLookups((hostname) => {
    asked.push(hostname)
    const result = Promise.withResolvers<LookupAddress[]>()
    answers.push(result)
    return result.promise
  })
  return { find, asked, answers }
}

test('concurrent DNS lookups of one name share a query, and do not block other names', async () => {
  const { find, asked, answers } = setUp()
  const waiting = Promise.all(Array.from({ length: 50 }, () => find('slow.example')))
  const other = find('other.example')
  answers[1]?.resolve(here)
  expect(await other).toEqual(here)
  answers[0]?.resolve(here)
  expect(new Set(await waiting)).toEqual(new Set([here]))
  expect(asked).toEqual(['slow.example', 'other.example'])
})

test.each([
  [4_000, 4_000],
  [60_000, 10_000],
])('a DNS failure that took %i ms is cached for %i ms', async (tookMs, cachedMs) => {
  const { find, asked, answers } = setUp()
  const first = find('nowhere.example')
  await vi.advanceTimersByTimeAsync(tookMs)
  answers[0]?.reject(new Error('no answer'))
  await expect(first).rejects.toThrow('no answer')
  await vi.advanceTimersByTimeAsync(cachedMs - 1)
  await expect(find('nowhere.example')).rejects.toThrow('no answer')
  expect(asked).toHaveLength(1)
  await vi.advanceTimersByTimeAsync(1)
  const again = find('nowhere.example')
  answers[1]?.resolve(here)
  expect(await again).toEqual(here)
})

test('a successful DNS lookup is not cached, because the address may change', async () => {
  const { find, asked, answers } = setUp()
  for (const at of [0, 1]) {
    const found = find('moving.example')
    answers[at]?.resolve(here)
    expect(await found).toEqual(here)
  }
  expect(asked).toHaveLength(2)
})
