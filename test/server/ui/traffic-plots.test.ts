import { expect, test } from 'vitest'
import { HOUR_MS } from '../../../src/base/time-units.ts'
import {
  storedActivitySchema,
  upgradeStoredActivity,
} from '../../../src/server/operations/activity/activity-history.ts'
import { renderTrafficPlots } from '../../../src/server/ui/console/traffic-plots.ts'
import { formatMonthAndDay } from '../../../src/server/ui/format.ts'

const NOW = 10 * 24 * HOUR_MS
const OLD_HOUR = { at: 0, responses: 7, hits: 4, sentBytes: 9, receivedBytes: 2, evictedItems: 0, evictedBytes: 0 }

function renderMonth(...hours: object[]): string {
  const history = upgradeStoredActivity(storedActivitySchema.parse({ hours, rejections: [], fetches: [] }))
  return String(renderTrafficPlots(history.hours, NOW)[0]).replaceAll(/<.*?>/g, '')
}

test("an older release's hours show their saved bytes, and have no part in the hit ratio", () => {
  expect(renderMonth(OLD_HOUR)).toContain('not downloaded again')
  expect(renderMonth(OLD_HOUR)).not.toContain('%')
  expect(renderMonth(OLD_HOUR, { ...OLD_HOUR, at: NOW, providerHits: 1, providerMisses: 3 })).toContain(
    `25% of provider downloads were cache hits since ${formatMonthAndDay(NOW)}`,
  )
})

test("the saved total is the sum of its bars, also if an older release's hours are negative", () => {
  const hours = [-15e6, 2e6, 3e6].map((savedBytes, day) => ({ ...OLD_HOUR, at: day * 24 * HOUR_MS, savedBytes }))
  expect(renderMonth(...hours)).toMatch(/5 MB not downloaded again.*: 2 MB.*: 3 MB/s)
})
