import { expect, it } from 'vitest'
import { ForegroundOriginFetchCounter } from '../../../src/server/mirror/client-fetch-tracker.ts'

const signal = new AbortController().signal

it('a background job does not wait if no client fetch is running', async () => {
  await new ForegroundOriginFetchCounter().waitUntilIdle({ maxMs: 60_000, signal })
})

it('a background job waits until the last client fetch has ended', async () => {
  const work = new ForegroundOriginFetchCounter()
  work.count(1)
  work.count(1)
  let passed = false
  const waiting = work.waitUntilIdle({ maxMs: 60_000, signal }).then(() => {
    passed = true
  })
  work.count(-1)
  await new Promise((resolve) => setTimeout(resolve, 20))
  expect(passed).toBe(false)
  work.count(-1)
  await waiting
})

it('a background job stops waiting for client fetches after maxMs, or when it is canceled', async () => {
  const work = new ForegroundOriginFetchCounter()
  work.count(1)
  await work.waitUntilIdle({ maxMs: 5, signal })
  const ending = new AbortController()
  const waiting = work.waitUntilIdle({ maxMs: 60_000, signal: ending.signal })
  ending.abort(new Error('cancelled'))
  await expect(waiting).rejects.toThrow('cancelled')
  await expect(work.waitUntilIdle({ maxMs: 60_000, signal: ending.signal })).rejects.toThrow('cancelled')
})
