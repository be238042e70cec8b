import { expect, test } from 'vitest'
import { runHedgedRequest } from '../../../src/server/upstream/hedge.ts'

const never = new AbortController().signal

/** An attempt that ends only when it is aborted. */
function hang(signal: AbortSignal): Promise<never> {
  return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason), { once: true }))
}

test('a hanging request is hedged with a second attempt, and aborted when that attempt succeeds', async () => {
  const signals: AbortSignal[] = []
  const attempt = (signal: AbortSignal) => (signals.push(signal) === 1 ? hang(signal) : Promise.resolve('answer'))
  expect(await runHedgedRequest(attempt, { afterMs: 5, signal: never })).toBe('answer')
  expect(signals.map(({ aborted }) => aborted)).toEqual([true, true])
})

test('a request that ends in time is not hedged, whether it succeeds or fails', async () => {
  let attempts = 0
  const options = { afterMs: 60_000, signal: never }
  expect(await runHedgedRequest(async () => ++attempts, options)).toBe(1)
  const failing = runHedgedRequest(() => Promise.reject(new Error(`failure ${++attempts}`)), options)
  await expect(failing).rejects.toThrow('failure 2')
})

test('a slow first attempt is still used if the hedged attempt fails', async () => {
  const gate = Promise.withResolvers<string>()
  let attempts = 0
  const attempt = async (): Promise<string> => {
    attempts += 1
    if (attempts === 1) return await gate.promise
    gate.resolve('late answer')
    throw new Error('refused')
  }
  expect(await runHedgedRequest(attempt, { afterMs: 5, signal: never })).toBe('late answer')
})

test('the abort signal ends a hedged request', async () => {
  const cancel = new AbortController()
  const waiting = runHedgedRequest(hang, { afterMs: 60_000, signal: cancel.signal })
  cancel.abort(new Error('gone'))
  await expect(waiting).rejects.toThrow('gone')
})
