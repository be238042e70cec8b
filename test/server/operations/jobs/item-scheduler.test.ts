import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { flushEventLoop } from '../../mirror/parts-fixture.ts'
import { createTestJobHandler, createTestJobScheduler, generateItemNames, markItemDone } from './jobs-fixture.ts'

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] }))
afterEach(() => void vi.useRealTimers())

/** Jobs whose items run until the test ends them, or their job stops. */
function createJobs() {
  const { jobs, clientWork } = createTestJobScheduler([])
  const running = new Map<JobName, (() => void)[]>()
  type JobName = `${'warm' | 'verify'} ${number}`
  const handlers = (['warm', 'verify'] as const).map((kind) =>
    createTestJobHandler(
      async (item, job) => {
        const ended = Promise.withResolvers<void>()
        running.get(item.replace(/:.*/, '') as JobName)?.push(ended.resolve)
        job.signal.addEventListener('abort', () => ended.resolve())
        await ended.promise
        await markItemDone(item, job)
      },
      { kind },
    ),
  )
  for (const handler of handlers) jobs.register(handler)
  return {
    jobs,
    clientWork,
    async start(kind: 'warm' | 'verify', itemCount: number) {
      const name: JobName = `${kind} ${running.size}`
      const items: (() => void)[] = []
      running.set(name, items)
      const [handler] = handlers.filter((each) => each.kind === kind)
      if (handler === undefined) throw new Error(`no handler for ${kind}`)
      const { id } = await jobs.start(handler, { items: generateItemNames(itemCount).map((item) => `${name}:${item}`) })
      await flushEventLoop()
      const endItem = async (which: 'oldest' | 'newest' = 'oldest') => {
        const end = which === 'oldest' ? items.shift() : items.pop()
        end?.()
        await flushEventLoop()
      }
      return { id, endItem }
    },
    countRunning: () => Array.from(running.values(), (items) => items.length),
  }
}

test.each(['warm', 'verify'] as const)(
  'while a client downloads, a %s job runs its items one after another, without a pause',
  async (kind) => {
    const { jobs, clientWork, start, countRunning } = createJobs()
    clientWork.count(1)
    const job = await start(kind, 9)
    for (let done = 0; done < 9; done++) {
      expect(countRunning()).toEqual([1])
      await job.endItem()
    }
    expect(jobs.get(job.id)).toMatchObject({ state: 'done', outcomes: { done: 9 } })
    expect(vi.getTimerCount()).toBe(0)
  },
)

test('beside a client, an item that hangs delays the rest of its job only once, by 30 s', async () => {
  const { jobs, clientWork, start, countRunning } = createJobs()
  clientWork.count(1)
  const job = await start('warm', 13)
  await vi.advanceTimersByTimeAsync(29_999)
  expect(countRunning()).toEqual([1])
  await vi.advanceTimersByTimeAsync(1)
  expect(countRunning()).toEqual([4])
  for (let done = 0; done < 12; done++) await job.endItem('newest')
  expect(countRunning()).toEqual([1])
  expect(jobs.get(job.id).outcomes.done).toBe(12)
})

test('a job narrows when a client starts to download, and widens when the last download ends', async () => {
  const { clientWork, start, countRunning } = createJobs()
  const job = await start('warm', 20)
  clientWork.count(1)
  clientWork.count(1)
  for (const expected of [3, 2, 1, 1]) {
    await job.endItem()
    expect(countRunning()).toEqual([expected])
  }
  clientWork.count(-1)
  await flushEventLoop()
  expect(countRunning()).toEqual([1])
  clientWork.count(-1)
  await flushEventLoop()
  expect(countRunning()).toEqual([4])
})

test('warm jobs share eight items evenly, and each has one even if the others hang', async () => {
  const { start, countRunning } = createJobs()
  const started = await Array.fromAsync({ length: 4 }, () => start('warm', 50))
  await vi.advanceTimersByTimeAsync(3_600_000)
  expect(countRunning()).toEqual([4, 4, 1, 1])
  for (let round = 0; round < 4; round++) for (const job of started) await job.endItem()
  expect(countRunning()).toEqual([2, 2, 2, 2])
})

test('warm jobs that hang take no items from a verify job', async () => {
  const { start, countRunning } = createJobs()
  for (const kind of ['warm', 'warm', 'verify'] as const) await start(kind, 9)
  expect(countRunning()).toEqual([4, 4, 4])
})

test('a canceled job starts none of its waiting items, and leaves its share to the others', async () => {
  const { jobs, start, countRunning } = createJobs()
  const [first, , third] = await Array.fromAsync({ length: 3 }, () => start('warm', 9))
  await start('warm', 9)
  expect(await jobs.cancel(third?.id ?? '')).toMatchObject({ state: 'cancelled' })
  await jobs.cancel(first?.id ?? '')
  await flushEventLoop()
  // The items of a canceled job stay in this count.
  expect(countRunning()).toEqual([4, 4, 1, 4])
})
