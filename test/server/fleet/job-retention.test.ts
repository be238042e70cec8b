import { expect, test } from 'vitest'
import { FleetJobReader } from '../../../src/server/fleet/fleet-job-reader.ts'
import { openFleetWithClock } from './fleet-with-clock.ts'
import { createTestFleetStore } from './store.suite.ts'

test('a fleet keeps the 200 jobs that ended last, even one that started before all others', async () => {
  await using opened = await openFleetWithClock()
  const store = createTestFleetStore(opened.fleet.bucket)
  const ids = Array.from({ length: 201 }, (_, n) => `job-${String(n).padStart(3, '0')}`)
  const [long = '', firstToEnd = '', ...others] = ids
  const start = Date.now() - 60_000
  for (const [rank, id] of [firstToEnd, ...others, long].entries()) {
    const job = {
      id,
      kind: 'warm',
      state: 'done',
      createdAt: new Date(start).toISOString(),
      finishedAt: new Date(start + rank).toISOString(),
      progress: { done: 0, total: 0, bytes: 0, totalBytes: null },
      outcomes: { done: 0, held: 0, notPublished: 0, refused: 0, failed: 0 },
    }
    await store.records.add(['jobs', id], { owner: null, job, isCancelled: false, pieces: [], recent: [] })
  }
  const reader = new FleetJobReader(store, new AbortController().signal)
  await reader.prune(await reader.list())
  expect((await reader.list()).map(({ job }) => job.id).sort()).toEqual([long, ...others])
})
