import { randomUUID } from 'node:crypto'
import { describe, expect, test } from 'vitest'
import {
  anonymizeActivity,
  type CallerItemUsageSummary,
  type RejectedRequestSummary,
  storedActivitySchema,
  upgradeStoredActivity,
} from '../../../../src/server/operations/activity/activity-history.ts'
import { ActivityLog } from '../../../../src/server/operations/activity/activity-log.ts'

const DAY_MS = 86_400_000

function fetchOf(version: string, at: number, caller = 'ci', project = ''): CallerItemUsageSummary {
  return { item: `a.example/acme/widget ${version}`, caller, project, firstAt: at, lastAt: at, count: 1 }
}

function rejectionOf(...request: Parameters<typeof fetchOf>): RejectedRequestSummary {
  return { ...fetchOf(...request), code: 'X', message: '', requestId: `id-${request[1]}` }
}

const addressOf = (n: number) => `10.0.${n >> 8}.${n & 255}`
const times = <T>(count: number, create: (n: number) => T) => Array.from({ length: count }, (_, n) => create(n + 10))

test('merging the activity batches of replicas gives the same result in any order', () => {
  const batches = [5, 1, 3].map((at) => ({ fetches: [fetchOf('1.0.0', at)], coverage: { startedAt: at } }))
  for (const order of [batches, batches.toReversed()]) {
    expect(order.reduce((log, batch) => log.add(batch), new ActivityLog()).toHistory()).toMatchObject({
      fetches: [{ ...fetchOf('1.0.0', 1), lastAt: 5, count: 3 }],
      coverage: { startedAt: 1 },
    })
  }
})

describe('a full activity log', () => {
  test('keeps rare versions and named callers in a flood of IP addresses, and reports the drops', () => {
    const kept = [fetchOf('1.0.0', 1, addressOf(1)), fetchOf('2.0.0', 2, 'ci', 'acme/shop')]
    const log = new ActivityLog().add({ fetches: kept })
    for (const fetch of times(12_000, (at) => fetchOf('2.0.0', at, addressOf(at)))) log.add({ fetches: [fetch] })
    const { fetches, coverage } = log.toHistory()
    expect(fetches.length).toBeLessThanOrEqual(10_000)
    expect(fetches.slice(0, 2)).toEqual(kept)
    expect(coverage).toEqual({ callersDroppedUntil: (fetches[2]?.lastAt ?? 0) - 1 })
  })

  test('records up to when versions were dropped, even after an older release rewrote the log', () => {
    const { hours, rejections, fetches, coverage } = new ActivityLog()
      .add({ fetches: times(12_000, (at) => fetchOf(`1.0.${at}`, at)) })
      .toHistory()
    expect([fetches[0]?.lastAt, coverage.versionsDroppedUntil]).toEqual([3_010, 3_009])
    expect(upgradeStoredActivity({ hours, rejections, fetches }).coverage.versionsDroppedUntil).toBe(3_010)
  })

  test.each<[string, (at: number) => RejectedRequestSummary]>([
    ['one project', (at) => rejectionOf(`9.0.${at}`, at, 'ci', 'acme/noisy')],
    ['a scanner with many addresses', (at) => rejectionOf('9.0.0', at, addressOf(at))],
    ['rejected tokens of many projects', (at) => rejectionOf('9.0.0', at, addressOf(1), `stranger/${at}`)],
  ])('keeps the rejections of other callers during a flood of failures from %s', (_, noise) => {
    const kept = times(3, (at) => rejectionOf(`1.0.${at}`, at - 10, 'ci', 'acme/shop'))
    const log = new ActivityLog().add({ rejections: kept })
    for (const rejection of times(2_000, noise)) log.add({ rejections: [rejection] })
    const { rejections } = log.toHistory()
    expect([rejections.slice(0, 3), rejections.length <= 500]).toEqual([kept, true])
  })

  test('keeps the rejections of the last week in preference to older ones from many callers', () => {
    const old = times(500, (at) => rejectionOf('1.0.0', at, `team-${at}`))
    const recent = times(100, (at) => rejectionOf(`1.0.${at}`, 8 * DAY_MS + at))
    const { rejections } = new ActivityLog().add({ rejections: [...old, ...recent] }).toHistory()
    expect(rejections.slice(-100)).toEqual(recent)
  })

  test('does not grow when version list requests and request IDs are added', () => {
    const at = Date.UTC(2026, 0)
    const fetches = times(10_000, (n) => fetchOf('1.0.0', at, addressOf(n)))
    const rejections = times(500, (n) => ({ ...rejectionOf(`1.0.${n}`, at), requestId: randomUUID() }))
    const log = new ActivityLog().add({ fetches, rejections })
    const before = JSON.stringify(log.toHistory()).length
    for (let round = 0; round < 20; round++) {
      log.add({ rejections, lists: fetches.slice(round * 500, (round + 1) * 500) })
      expect(JSON.stringify(log.toHistory()).length).toBeLessThanOrEqual(before)
    }
  })
})

test('a repeated rejection keeps up to 200 earlier request IDs', () => {
  const log = new ActivityLog()
  for (const rejection of times(300, (at) => rejectionOf('1.0.0', at))) log.add({ rejections: [rejection] })
  const earlierIds = times(200, (n) => `id-${n + 99}`)
  expect(log.toHistory().rejections).toMatchObject([{ requestId: 'id-309', earlierIds }])
})

test('an anonymized activity record contains no caller, project or token', () => {
  const rejection = { ...rejectionOf('1.0.0', 1, 'secret', 'secret'), token: 'subject secret' }
  const record = new ActivityLog()
    .add({ rejections: [rejection], fetches: [rejection], lists: [rejection] })
    .toHistory()
  expect(JSON.stringify(anonymizeActivity(record))).not.toContain('secret')
})

test('the saved bytes of an hour are read from every release, and may be negative', () => {
  const hour = { at: 0, responses: 1, hits: 1, sentBytes: 9, receivedBytes: 2, evictedItems: 0, evictedBytes: 0 }
  const hours = [hour, { ...hour, hitBytes: 5 }, { ...hour, savedBytes: -2 }]
  const stored = storedActivitySchema.parse({ hours, rejections: [], fetches: [] })
  expect(upgradeStoredActivity(stored).hours.map(({ savedBytes }) => savedBytes)).toEqual([7, 5, -2])
})
