import { expect, onTestFinished, test, vi } from 'vitest'
import { createLog } from '../../../../src/base/log.ts'
import { ActivityJournal } from '../../../../src/server/operations/activity/activity-journal.ts'
import { ActivityRecorder } from '../../../../src/server/operations/activity/activity-recorder.ts'
import { MemoryStateStore } from '../../store/memory/memory-state-store.ts'

const NO_TRAFFIC = {
  answers: {},
  providerDownloads: { hits: 0, misses: 0 },
  sentBytes: 0,
  receivedBytes: 0,
  savedBytes: 0,
  evictions: { items: 0, bytes: 0 },
}

const REJECTION = { item: 'acme/widget', caller: 'ci', project: '', requestId: 'r', message: 'm' }

function openRecorder({ state = new MemoryStateStore(), recordsCallers = true } = {}) {
  const log = createLog({ level: 'error', format: 'json' }, { write: () => undefined })
  const parts = { recordsCallers, now: Date.now, log }
  const store = new ActivityJournal({ ...parts, state })
  const activity = new ActivityRecorder({ ...parts, store, totals: async () => NO_TRAFFIC })
  onTestFinished(() => activity.close())
  return { activity, store }
}

test.each([
  ['RELEASE_CHANGED', true, 1],
  ['SIGNATURE_INVALID', false, 1],
  ['TOKEN_UNKNOWN', true, 0],
])('only a verification failure is saved within seconds: %s', async (code, recordsCallers, saved) => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const state = new MemoryStateStore()
  openRecorder({ state, recordsCallers }).activity.rejected({ ...REJECTION, code })
  await vi.advanceTimersByTimeAsync(2_000)
  const afterCrash = await openRecorder({ state, recordsCallers }).activity.read()
  expect(afterCrash.rejections).toHaveLength(saved)
})

test('readers that wait for a slow store share one read, which has what was recorded before they came', async () => {
  const { activity, store } = openRecorder()
  const hanging = Promise.withResolvers<never>()
  const read = vi.spyOn(store, 'read').mockReturnValueOnce(hanging.promise)
  const first = activity.read()
  await expect.poll(() => read.mock.calls).toHaveLength(1)
  activity.rejected({ ...REJECTION, code: 'X' })
  const waiting = Array.from({ length: 10 }, () => activity.read())
  hanging.reject(new Error('timed out'))
  await expect(first).rejects.toThrow('timed out')
  for (const { rejections } of await Promise.all(waiting)) expect(rejections).toHaveLength(1)
  expect(read).toHaveBeenCalledTimes(2)
})

test('a recorded reason says if it was cut', async () => {
  const { activity } = openRecorder()
  const [message, token] = ['m'.repeat(600), 't'.repeat(601)]
  activity.rejected({ item: '', caller: 'ci', project: '', code: 'X', requestId: 'r', message, token })
  await activity.close()
  expect((await activity.read()).rejections).toMatchObject([{ message, token: `${'t'.repeat(585)}... (truncated)` }])
})
