import { getEventListeners } from 'node:events'
import { describe, expect, it, vi } from 'vitest'
import { createDeadline, settledWithin } from '../../../src/base/concurrency/deadline.ts'
import { awaitOriginOrTimeout } from '../../../src/server/mirror/origin-wait.ts'
import { captureRejection, flushEventLoop, widgetProviderAddress } from '../../server/mirror/parts-fixture.ts'

const what = { name: 'the thing', hostname: widgetProviderAddress.hostname }
const never = new Promise<never>(() => undefined)

function timeouts(): number {
  return process.getActiveResourcesInfo().filter((name) => name === 'Timeout').length
}

describe('waiting for shared work with a deadline', () => {
  it("returns the work's result, or rethrows its error", async () => {
    const { signal } = new AbortController()
    expect(await awaitOriginOrTimeout(Promise.resolve(7), signal, what)).toBe(7)
    const cause = new Error('down')
    expect(await captureRejection(awaitOriginOrTimeout(Promise.reject(cause), signal, what))).toBe(cause)
  })

  it('times out with an error that names the work and its origin, while the work continues', async () => {
    const controller = new AbortController()
    const work = Promise.withResolvers<number>()
    const waiting = captureRejection(awaitOriginOrTimeout(work.promise, controller.signal, what))
    controller.abort()
    const error = await waiting
    expect(error).toMatchObject({ code: 'UPSTREAM_TIMEOUT', fields: { host: 'registry.example.test' } })
    expect(error.message).toContain('the thing')
    work.resolve(1)
    expect(await work.promise).toBe(1)
  })

  it('times out immediately if the deadline has already passed', async () => {
    expect(await captureRejection(awaitOriginOrTimeout(never, AbortSignal.abort(), what))).toMatchObject({
      code: 'UPSTREAM_TIMEOUT',
    })
  })

  it('removes its abort listener from the signal', async () => {
    const controller = new AbortController()
    const { signal } = controller
    await awaitOriginOrTimeout(Promise.resolve(), signal, what)
    await captureRejection(awaitOriginOrTimeout(Promise.reject(new Error('down')), signal, what))
    expect(getEventListeners(signal, 'abort')).toEqual([])
    const waiting = captureRejection(awaitOriginOrTimeout(never, signal, what))
    expect(getEventListeners(signal, 'abort').length).toBe(1)
    controller.abort()
    await waiting
    expect(getEventListeners(signal, 'abort')).toEqual([])
  })

  it('causes no unhandled rejection if the work fails after the timeout', async () => {
    const unhandled = vi.fn()
    process.on('unhandledRejection', unhandled)
    const work = Promise.withResolvers<never>()
    await captureRejection(awaitOriginOrTimeout(work.promise, AbortSignal.abort(), what))
    work.reject(new Error('late'))
    await flushEventLoop()
    process.off('unhandledRejection', unhandled)
    expect(unhandled).not.toHaveBeenCalled()
  })
})

describe('settledWithin', () => {
  it('returns whether the work resolved or rejected in time', async () => {
    expect(await settledWithin(Promise.resolve(), 1_000)).toBe(true)
    expect(await settledWithin(Promise.reject(new Error('down')), 1_000)).toBe(true)
    expect(await settledWithin(never, 5)).toBe(false)
  })

  it('leaves no timer behind', async () => {
    const before = timeouts()
    await settledWithin(Promise.resolve(), 3_600_000)
    expect(timeouts()).toBe(before)
  })
})

describe('createDeadline', () => {
  it('counts the remaining time down to zero, then aborts its signal', async () => {
    const deadline = createDeadline(30)
    expect(deadline.remainingMs()).toBeGreaterThan(0)
    expect(deadline.remainingMs()).toBeLessThanOrEqual(30)
    await new Promise((resolve) => deadline.signal.addEventListener('abort', resolve))
    // Two clocks: the timer may fire a fraction of a millisecond before the other one says so.
    expect(deadline.remainingMs()).toBeLessThanOrEqual(2)
  })

  it('does not keep the process alive', () => {
    const before = timeouts()
    const deadline = createDeadline(3_600_000)
    expect(timeouts()).toBe(before)
    expect(deadline.signal.aborted).toBe(false)
  })
})
