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

/** What the origin does with an attempt, in seconds after its start. By default, it hangs. */
interface AttemptScript {
  readonly sendsDataFor?: number
  readonly succeedsAfter?: number
  readonly failsAfter?: number
}

/** Runs a request for 100 simulated seconds. `scripts` are keyed by the second in which an attempt starts. */
async function simulate(scripts: Record<number, AttemptScript>) {
  vi.useFakeTimers({ now: 0 })
  onTestFinished(() => void vi.useRealTimers())
  const startedAt: number[] = []
  const attempt = ({ signal, onData }: HedgedAttempt) => {
    const now = Date.now() / 1_000
    startedAt.push(now)
    const { sendsDataFor = 0, succeedsAfter, failsAfter } = scripts[now] ?? {}
    const response = Promise.withResolvers<string>()
    for (let second = 1; second <= sendsDataFor; second++) setTimeout(onData, second * 1_000)
    if (succeedsAfter) setTimeout(response.resolve, succeedsAfter * 1_000, `response to ${now}`)
    if (failsAfter) setTimeout(response.reject, failsAfter * 1_000, `failure of ${now}`)
    return Promise.race([response.promise, hang(signal)])
  }
  const options = { ...createOptions(), idleMs: 3_000, lateMs: 9_000, signal: never }
  const request = runHedgedRequest(attempt, options).catch(String)
  await vi.advanceTimersByTimeAsync(100_000)
  return { startedAt, result: await Promise.race([request, 'pending']) }
}

test.each([
  ['receives nothing', {}, [0, 3, 9, 18, 36, 72]],
  ['keeps receiving data, which another attempt would slow down', { 0: { sendsDataFor: 100 } }, [0, 9]],
  ['keeps receiving data through a hedge', { 9: { sendsDataFor: 100 } }, [0, 3, 9]],
  ['receives a little data and then stalls', { 0: { sendsDataFor: 1 } }, [0, 4, 9, 18, 36, 72]],
  ['receives a little data through a hedge and then stalls', { 9: { sendsDataFor: 2 } }, [0, 3, 9, 20, 38, 74]],
])('a request that %s is hedged only when due', async (_, scripts, expected) => {
  expect((await simulate(scripts)).startedAt).toEqual(expected)
})

test('a slow first attempt outlasts all hedges, and none follows its response', async () => {
  expect(await simulate({ 0: { succeedsAfter: 50 } })).toEqual({
    startedAt: [0, 3, 9, 18, 36],
    result: 'response to 0',
  })
})

test('a slow origin gets enough time for a hedge if the first attempt hangs', async () => {
  const slow = { succeedsAfter: 15 }
  expect((await simulate({ 3: slow, 9: slow, 18: slow })).result).toBe('response to 18')
})

test('hedges stop repeating once the first attempt has failed, so that the request ends', async () => {
  const timeout = { failsAfter: 10 }
  expect(await simulate({ 0: timeout, 9: timeout })).toEqual({ startedAt: [0, 3, 9], result: 'failure of 0' })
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
