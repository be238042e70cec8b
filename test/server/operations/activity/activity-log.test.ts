import { expect, test } from 'vitest'
import { ActivityLog, type Requests } from '../../../../src/server/operations/activity/activity-log.ts'
import { selectFetches } from '../../../../src/server/operations/activity/fetch-query.ts'

function fetchOf(version: string, at: number, caller = 'ci'): Requests {
  return { item: `a.example/acme/widget ${version}`, caller, project: '', firstAt: at, lastAt: at, count: 1 }
}

test('the batches of replicas add up to the same in any order', () => {
  const batches = [5, 1, 3].map((at) => ({ fetches: [fetchOf('1.0.0', at)] }))
  for (const order of [batches, batches.toReversed()]) {
    const { fetches } = order.reduce((log, batch) => log.add(batch), new ActivityLog()).toRecord()
    expect(fetches).toEqual([{ ...fetchOf('1.0.0', 1), lastAt: 5, count: 3 }])
  }
})

test('endless callers push out only the oldest entries', () => {
  const log = new ActivityLog()
  for (let at = 1; at <= 12_000; at++) {
    const fetch = fetchOf('1.0.0', at, `caller-${at}`)
    log.add({ fetches: [fetch], rejections: [{ ...fetch, code: 'X', message: '', requestId: '' }] })
  }
  const { fetches, rejections } = log.toRecord()
  expect([fetches.length <= 10_000, rejections.length <= 500]).toEqual([true, true])
  expect(fetches.filter(({ lastAt }) => lastAt > 3_000)).toHaveLength(9_000)
})

test.each([
  ['4.x', ['4.1.0', '4.0.0-beta1']],
  ['< 5', ['4.1.0', '4.0.0-beta1']],
  ['4.0.0', []],
  ['4.0.0-beta1', ['4.0.0-beta1']],
  ['>= 5, < 41', ['40.0.0']],
])('the version "%s" selects %j', (version, expected) => {
  const all = ['4.0.0-beta1', '4.1.0', '40.0.0'].map((each, at) => fetchOf(each, at))
  expect(selectFetches(all, { version, limit: 9 }).items.map(({ item }) => item.split(' ')[1])).toEqual(expected)
})

test('pages neither skip nor repeat fetches of the same millisecond', () => {
  const all = ['a', 'b', 'c'].map((caller) => fetchOf('1.0.0', 1, caller))
  const first = selectFetches(all, { limit: 2 })
  const second = selectFetches(all, { limit: 2, after: first.next })
  expect([[...first.items, ...second.items].map(({ caller }) => caller), second.next]).toEqual([
    ['c', 'b', 'a'],
    undefined,
  ])
})
