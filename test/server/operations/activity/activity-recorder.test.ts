import { expect, test } from 'vitest'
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

test('a recorded reason says if it was cut', async () => {
  const log = createLog({ level: 'error', format: 'json' }, { write: () => undefined })
  const parts = { recordsCallers: true, now: Date.now, log }
  const store = new ActivityJournal({ ...parts, state: new MemoryStateStore() })
  const activity = new ActivityRecorder({ ...parts, store, totals: async () => NO_TRAFFIC })
  const [message, token] = ['m'.repeat(600), 't'.repeat(601)]
  activity.rejected({ item: '', caller: 'ci', project: '', code: 'X', requestId: 'r', message, token })
  await activity.close()
  expect((await activity.read()).rejections).toMatchObject([{ message, token: `${'t'.repeat(585)}... (truncated)` }])
})
