import { expect, test } from 'vitest'
import type { FreshnessSettings } from '../../../src/server/mirror/freshness.ts'
import { getListTimes, type ListSituation, type ListTimes } from '../../../src/server/mirror/version-list-times.ts'
import { testFreshness } from './parts-fixture.ts'

const DEFAULTS: FreshnessSettings = { ...testFreshness, graceMs: 1_500 }
const JUST_EXPIRED = { ageMs: 300_000, isTooOld: false, isMarkedStale: false, lacksVersion: false, isImpatient: false }
const USUAL = { freshForMs: 300_000, notFoundForMs: 30_000, graceMs: 1_500, parentWaitMs: 7_000, backOffMs: 10_000 }

const ancient = { ageMs: 3_000_001 }
const failing = { isOriginFailing: true }
const lists = { freshForMs: 5_000, notFoundForMs: 4_000 }
const slow = { deadlineMs: 28_000 }
const trivy = { isImpatient: true }
const noLifetime = { freshForMs: 0, notFoundForMs: 0 }

type Row = [promise: string, Partial<FreshnessSettings>, Partial<ListSituation>, differences: Partial<ListTimes>]

test.each<Row>([
  ['a list that has just expired gets the short grace period', {}, {}, {}],
  ['a list that expired long ago gets the long one', {}, ancient, { graceMs: 5_000 }],
  ['a failing origin gets no long grace period', failing, ancient, {}],
  ['a later deadline does not extend the long grace period', slow, ancient, { graceMs: 5_000, parentWaitMs: 27_000 }],
  ['a sidecar has its own lifetimes', { lists }, {}, lists],
  ["a sidecar's lifetimes do not make a list expire long ago", { lists }, { ageMs: 60_000 }, lists],
  ['a list that is marked as stale lives for one backoff', {}, { isMarkedStale: true }, { freshForMs: 10_000 }],
  ['that mark never extends a lifetime', { lists }, { isMarkedStale: true }, lists],
  ['a response that is too old for the request is never fresh', {}, { isTooOld: true }, noLifetime],
  ['that also holds in a sidecar', { lists }, { isTooOld: true, isMarkedStale: true }, noLifetime],
  [
    'a missing version gets most of the deadline',
    slow,
    { lacksVersion: true },
    { graceMs: 25_000, parentWaitMs: 27_000 },
  ],
  ['a missing version gets it from a failing origin too', failing, { lacksVersion: true }, { graceMs: 5_000 }],
  ['an impatient client keeps the short grace period', {}, trivy, { parentWaitMs: 3_000 }],
  ['an impatient client shortens the long one', {}, { ...trivy, ...ancient }, { graceMs: 3_000, parentWaitMs: 3_000 }],
  [
    'an impatient client shortens the wait for a missing version',
    slow,
    { ...trivy, lacksVersion: true },
    { graceMs: 3_000, parentWaitMs: 3_000 },
  ],
])('%s', (_, settings, situation, differences) => {
  expect(getListTimes({ ...DEFAULTS, ...settings }, { ...JUST_EXPIRED, ...situation })).toEqual({
    ...USUAL,
    ...differences,
  })
})
