import { expect, test } from 'vitest'
import {
  type ActivityHistory,
  storedActivitySchema,
  upgradeStoredActivity,
} from '../../../../src/server/operations/activity/activity-history.ts'
import { ActivityLog } from '../../../../src/server/operations/activity/activity-log.ts'

const MINUTE_MS = 60_000
type Batch = Partial<ActivityHistory>

function requestAt(minute: number, project = 'acme/shop') {
  const at = minute * MINUTE_MS
  return { item: 'a.example/acme/widget 1.0.0', caller: 'ci', project, firstAt: at, lastAt: at, count: 1 }
}

const downloaded = (minute: number): Batch => ({ fetches: [requestAt(minute)] })
const chose = (minute: number): Batch => ({
  fetches: [{ ...requestAt(minute), unconfirmed: { since: minute * MINUTE_MS }, isMetadataOnly: true }],
})
const failed = (start: number, end = start, project?: string): Batch => ({
  failedDownloads: [{ ...requestAt(end, project), firstAt: start * MINUTE_MS }],
})

/** Stores and reads the history after each batch, as a fleet does. */
function replay(batches: readonly Batch[]): ActivityHistory {
  let history = new ActivityLog().toHistory()
  for (const batch of batches) {
    const stored = JSON.stringify(new ActivityLog().add(history).add(batch).toHistory())
    history = upgradeStoredActivity(storedActivitySchema.parse(JSON.parse(stored)))
  }
  return history
}

/** The minute of the last fetch. */
function findLastFetch(batches: readonly Batch[]): number | undefined {
  return replay(batches).fetches.map(({ lastAt }) => lastAt / MINUTE_MS)[0]
}

function listOrders<T>(items: readonly T[]): T[][] {
  if (items.length === 0) return [[]]
  return items.flatMap((first, at) => listOrders(items.toSpliced(at, 1)).map((rest) => [first, ...rest]))
}

test.each<[string, Batch[], number | undefined]>([
  ['metadata alone', [chose(10)], 10],
  ['a failed download', [chose(10), failed(10)], undefined],
  ['a download that fails after a long time', [chose(10), failed(10, 24)], undefined],
  ['two failed attempts', [chose(10), failed(10), chose(11), failed(11)], undefined],
  ['a download just before a failure', [chose(9), downloaded(9), chose(10), failed(10)], 9],
  ['metadata alone, some minutes before a failure', [chose(5), chose(10), failed(10)], 5],
  ['metadata alone, on several days before a failure', [chose(1), chose(2_000), chose(4_000), failed(4_000)], 2_000],
  ['a download after a failure', [chose(10), failed(10), chose(11), downloaded(11)], 11],
  ['metadata alone after a failure', [chose(10), failed(10), chose(11)], 11],
  ["another project's failure", [chose(10), failed(10, 10, 'acme/other')], 10],
])('the last fetch after %s is right, in whichever order replicas save', (_, batches, expected) => {
  for (const order of listOrders(batches)) expect(findLastFetch(order), JSON.stringify(order)).toBe(expected)
})

test.each<[string, Batch[], boolean]>([
  ['one request', [chose(10)], true],
  ['requests that have settled', [chose(1), chose(2_000), chose(4_000)], true],
  ['an earlier request and a failed download', [chose(5), chose(10), failed(10)], true],
  ['a download', [chose(10), downloaded(10)], false],
  ['a download and requests on later days', [chose(1), downloaded(1), chose(2_000), chose(4_000)], false],
  ['a download and a later failure', [downloaded(1), chose(10), failed(10)], false],
])('"metadata only" is right after %s, in whichever order replicas save', (_, batches, expected) => {
  for (const order of listOrders(batches))
    expect(replay(order).fetches.map(({ isMetadataOnly = false }) => isMetadataOnly)).toEqual([expected])
})

test('an entry of an older release is metadata only if it was never confirmed', () => {
  const fetches = [{ since: 0 }, { since: 1, previousAt: 0 }, undefined].map((unconfirmed) => ({
    ...requestAt(1),
    unconfirmed,
  }))
  const upgraded = upgradeStoredActivity({ hours: [], rejections: [], fetches })
  expect(upgraded.fetches.map(({ isMetadataOnly }) => isMetadataOnly)).toEqual([true, undefined, undefined])
})

test('a flood of failed downloads does not grow the history, or bring back a withdrawn fetch', () => {
  const log = new ActivityLog().add(chose(1)).add(failed(1))
  for (let minute = 2; minute < 2_000; minute++) log.add(failed(minute, minute, `acme/${minute}`))
  expect(log.toHistory().failedDownloads?.length).toBeLessThanOrEqual(500)
  expect(log.toHistory().fetches).toEqual([])
})
