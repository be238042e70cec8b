import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { SingleFlight } from '../../../src/base/concurrency/single-flight.ts'
import { ForegroundOriginFetchCounter } from '../../../src/server/mirror/client-fetch-tracker.ts'
import { flushEventLoop } from '../../server/mirror/parts-fixture.ts'

it('concurrent callers with the same key share one run and its result', async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(fc.constantFrom('a', 'b', 'c'), { minLength: 1, maxLength: 40 }), async (keys) => {
      const flights = new SingleFlight<string>()
      const begun: string[] = []
      const gate = Promise.withResolvers<void>()
      const started = keys.map((key) =>
        flights.run(key, async () => {
          begun.push(key)
          await gate.promise
          return `${key}!`
        }),
      )
      gate.resolve()
      const distinct = [...new Set(keys)]
      expect(await Promise.all(started.map(({ done }) => done))).toEqual(keys.map((key) => `${key}!`))
      expect(begun).toEqual(distinct)
      expect(started.filter(({ joined }) => !joined).length).toBe(distinct.length)
    }),
  )
})

it('all waiting callers share a failure, and the next one starts the work again', async () => {
  const flights = new SingleFlight<number>()
  let runs = 0
  const work = async (): Promise<number> => {
    runs += 1
    if (runs === 1) throw new Error('down')
    return runs
  }
  const [first, second] = [flights.run('key', work), flights.run('key', work)]
  expect(await Promise.allSettled([first.done, second.done])).toMatchObject([
    { status: 'rejected', reason: { message: 'down' } },
    { status: 'rejected', reason: { message: 'down' } },
  ])
  // Once a caller has seen the work end, the next call is guaranteed to start a new run.
  const third = flights.run('key', work)
  expect(third.joined).toBe(false)
  expect(await third.done).toBe(2)
})

it('work that throws synchronously rejects the promise, and can be run again', async () => {
  const flights = new SingleFlight<number>()
  const { done } = flights.run('key', () => {
    throw new Error('at once')
  })
  await expect(done).rejects.toThrow('at once')
  expect(await flights.run('key', async () => 1).done).toBe(1)
})

it('a failure without a caller causes no unhandled rejection', async () => {
  const unhandled: unknown[] = []
  const record = (reason: unknown): void => void unhandled.push(reason)
  process.on('unhandledRejection', record)
  try {
    new SingleFlight<never>().run('key', async () => {
      throw new Error('nobody waits')
    })
    await flushEventLoop()
    expect(unhandled).toEqual([])
  } finally {
    process.off('unhandledRejection', record)
  }
})

it('idle waits for all work, including work that starts meanwhile or fails', async () => {
  const flights = new SingleFlight<void>()
  const gate = Promise.withResolvers<void>()
  const ended: string[] = []
  flights.run('first', async () => {
    await gate.promise
    ended.push('first')
    flights.run('second', async () => {
      await flushEventLoop()
      ended.push('second')
      throw new Error('down')
    })
  })
  const idle = flights.idle().then(() => ended.push('idle'))
  gate.resolve()
  await idle
  expect(ended).toEqual(['first', 'second', 'idle'])
  await new SingleFlight<void>().idle()
})

describe('cancellation of shared work', () => {
  /** Work that rejects with the abort reason when it is aborted. */
  function abortable(): { work: (tail: undefined, signal: AbortSignal) => Promise<never>; signals: AbortSignal[] } {
    const signals: AbortSignal[] = []
    return {
      signals,
      work: (_, signal) =>
        new Promise((_, reject) => {
          signals.push(signal)
          signal.addEventListener('abort', () => reject(signal.reason), { once: true })
        }),
    }
  }

  it('the work is aborted when its last caller cancels, and the next caller restarts it', async () => {
    const flights = new SingleFlight<void>()
    const { work, signals } = abortable()
    const [a, b] = [new AbortController(), new AbortController()]
    const first = flights.run('key', work, a.signal)
    const second = flights.run('key', work, b.signal)
    await flushEventLoop()
    a.abort(new Error('a left'))
    await flushEventLoop()
    expect(signals.map(({ aborted }) => aborted)).toEqual([false])
    b.abort(new Error('b left'))
    const third = flights.run('key', async () => undefined)
    expect(third.joined).toBe(false)
    await expect(first.done).rejects.toThrow('b left')
    await expect(second.done).rejects.toThrow('b left')
    await third.done
  })

  it('the work continues if a caller without a cancel signal has joined', async () => {
    const flights = new SingleFlight<void>()
    const { work, signals } = abortable()
    const leaving = new AbortController()
    flights.run('key', work, leaving.signal)
    flights.run('key', work)
    await flushEventLoop()
    leaving.abort()
    expect(signals.map(({ aborted }) => aborted)).toEqual([false])
  })

  it('a cancel signal that is used twice counts once, and a fired one aborts new work immediately', async () => {
    const flights = new SingleFlight<void>()
    const { work } = abortable()
    const leaving = new AbortController()
    const { done } = flights.run('key', work, leaving.signal)
    flights.run('key', work, leaving.signal)
    await flushEventLoop()
    leaving.abort(new Error('left'))
    await expect(done).rejects.toThrow('left')
    const late = flights.run('late', async (_, signal) => signal.throwIfAborted(), leaving.signal)
    await expect(late.done).rejects.toThrow('left')
  })

  it('idle also waits for aborted work', async () => {
    const flights = new SingleFlight<void>()
    const leaving = new AbortController()
    const gate = Promise.withResolvers<void>()
    flights.run('key', () => gate.promise, leaving.signal)
    leaving.abort()
    let idle = false
    const waiting = flights.idle().then(() => {
      idle = true
    })
    await flushEventLoop()
    expect(idle).toBe(false)
    gate.resolve()
    await waiting
  })

  it('shared work is counted as client work once, when the first client joins', async () => {
    const clientWork = new ForegroundOriginFetchCounter()
    const changes: number[] = []
    clientWork.count = (change) => void changes.push(change)
    const flights = new SingleFlight<void>({ clientWork })
    const gate = Promise.withResolvers<void>()
    const { done } = flights.run('key', () => gate.promise, new AbortController().signal)
    expect(changes).toEqual([])
    flights.run('key', () => gate.promise)
    flights.run('key', () => gate.promise)
    expect(changes).toEqual([1])
    gate.resolve()
    await done
    expect(changes).toEqual([1, -1])
  })
})
