import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { ResourceBudget } from '../../../src/base/concurrency/resource-budget.ts'
import { toErrorResponse } from '../../../src/server/http/responses/error-response.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

function createBudget(): ResourceBudget {
  return new ResourceBudget({ name: 'test bytes', total: 10, maxWaitMs: 1_000, maxWaiting: 2 })
}

async function isPending(work: Promise<unknown>): Promise<boolean> {
  return await Promise.race([work.then(() => false), vi.advanceTimersByTimeAsync(0).then(() => true)])
}

test('a budget admits waiting work in order, but a small amount that fits goes first', async () => {
  const budget = createBudget()
  const first = await budget.acquire(8)
  const [second, third] = [budget.acquire(6), budget.acquire(6)]
  await budget.acquire(2)
  expect(await isPending(second)).toBe(true)
  first[Symbol.dispose]()
  first[Symbol.dispose]()
  expect([await isPending(second), await isPending(third)]).toEqual([false, true])
})

test('work that requests more than the whole budget runs alone', async () => {
  const budget = createBudget()
  await budget.acquire(99)
  expect(await isPending(budget.acquire(1))).toBe(true)
})

test('a timeout or a full queue gives 503 with Retry-After and the name of the limit', async () => {
  const budget = createBudget()
  const all = await budget.acquire(10)
  const failures = [1, 1, 1].map((amount) => budget.acquire(amount).catch((error: unknown) => error))
  expect(await Promise.all(failures.map(isPending))).toEqual([true, true, false])
  await vi.advanceTimersByTimeAsync(1_000)
  for (const error of await Promise.all(failures)) {
    const body = expect.stringContaining('test bytes')
    expect(toErrorResponse(error, '')).toMatchObject({ status: 503, headers: { 'Retry-After': '1' }, body })
  }
  all[Symbol.dispose]()
  expect(await isPending(budget.acquire(10))).toBe(false)
})

test('a caller that cancels while waiting takes nothing from the budget', async () => {
  const budget = createBudget()
  const all = await budget.acquire(10)
  const leaving = new AbortController()
  const waiting = budget.acquire(5, leaving.signal)
  leaving.abort(new Error('left'))
  all[Symbol.dispose]()
  await expect(waiting).rejects.toThrow('left')
  expect(await isPending(budget.acquire(10))).toBe(false)
})

test('a budget share grows only into free capacity, and admits waiting work when it shrinks', async () => {
  const budget = createBudget()
  const [share] = await Promise.all([budget.acquire(1), budget.acquire(4)])
  share.resize(6)
  expect(() => share.resize(7)).toThrow('at its limit')
  const waiting = budget.acquire(3)
  expect(await isPending(waiting)).toBe(true)
  share.resize(3)
  expect(await isPending(waiting)).toBe(false)
})
