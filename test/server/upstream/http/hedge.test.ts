import { expect, onTestFinished, test, vi } from 'vitest'
import { ResourceBudget } from '../../../../src/base/concurrency/resource-budget.ts'
import { type HedgedAttempt, runHedgedRequest } from '../../../../src/server/upstream/http/hedge.ts'

const never = new AbortController().signal

function createOptions() {
  const earlyHedges = new ResourceBudget({ name: 'hedges', total: 1, maxWaitMs: 2_000 })
  return { earlyHedges, isSuccess: (result: unknown) => result !== 'forbidden' }
}

/** An attempt that ends only when it is aborted. */
function hang(signal: AbortSignal): Promise<never> {
  return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason), { once: true }))
}

test('a hanging request is hedged with a second attempt, and aborted when that attempt succeeds', async () => {
  const signals: AbortSignal[] = []
  const attempt = ({ signal }: HedgedAttempt) => (signals.push(signal) === 1 ? hang(signal) : Promise.resolve('answer'))
  expect(await runHedgedRequest(attempt, { ...createOptions(), idleMs: 5, lateMs: 60_000, signal: never })).toBe(
    'answer',
  )
  expect(signals.map(({ aborted }) => aborted)).toEqual([true, true])
})

test('a request that ends in time is not hedged, whether it succeeds or fails', async () => {
  let attempts = 0
  const options = { ...createOptions(), idleMs: 60_000, lateMs: 60_000, signal: never }
  expect(await runHedgedRequest(async () => ++attempts, options)).toBe(1)
  const failing = runHedgedRequest(() => Promise.reject(new Error(`failure ${++attempts}`)), options)
  await expect(failing).rejects.toThrow('failure 2')
})

test.each(['refused', 'forbidden'])('a slow first attempt is still used if the hedge is %s', async (failure) => {
  const gate = Promise.withResolvers<string>()
  let attempts = 0
  const attempt = async (): Promise<string> => {
    attempts += 1
    if (attempts === 1) return await gate.promise
    setImmediate(gate.resolve, 'late answer')
    if (failure === 'refused') throw new Error(failure)
    return failure
  }
  expect(await runHedgedRequest(attempt, { ...createOptions(), idleMs: 5, lateMs: 60_000, signal: never })).toBe(
    'late answer',
  )
})

test.each([
  ['receives nothing', false, [0, 3, 9]],
  ['keeps receiving data, which another attempt would slow down', true, [0, 9]],
])('a request that %s is hedged only when due', async (_, isReceiving, expected) => {
  vi.useFakeTimers({ now: 0 })
  onTestFinished(() => void vi.useRealTimers())
  const startedAt: number[] = []
  const attempt = ({ signal, onData }: HedgedAttempt) => {
    startedAt.push(Date.now() / 1_000)
    if (isReceiving && onData) setInterval(onData, 1_000)
    return hang(signal)
  }
  void runHedgedRequest(attempt, { ...createOptions(), idleMs: 3_000, lateMs: 9_000, signal: never })
  await vi.advanceTimersByTimeAsync(60_000)
  expect(startedAt).toEqual(expected)
})

test('hanging requests share a budget of early hedges, and each keeps at most two connections', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const signals: AbortSignal[] = []
  const attempt = ({ signal }: HedgedAttempt) => {
    signals.push(signal)
    return hang(signal)
  }
  const options = { ...createOptions(), idleMs: 3_000, lateMs: 9_000, signal: never }
  for (let request = 0; request < 5; request++) void runHedgedRequest(attempt, options)
  await vi.advanceTimersByTimeAsync(8_000)
  expect(signals).toHaveLength(6)
  await vi.advanceTimersByTimeAsync(50_000)
  expect(signals.filter(({ aborted }) => !aborted)).toHaveLength(10)
})

test('the abort signal ends a hedged request', async () => {
  const cancel = new AbortController()
  const options = { ...createOptions(), idleMs: 60_000, lateMs: 60_000, signal: cancel.signal }
  const waiting = runHedgedRequest(({ signal }) => hang(signal), options)
  cancel.abort(new Error('gone'))
  await expect(waiting).rejects.toThrow('gone')
})
