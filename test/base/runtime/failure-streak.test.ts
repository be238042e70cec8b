import { beforeEach, expect, test } from 'vitest'
import { FailureStreak } from '../../../src/base/runtime/failure-streak.ts'

const MINUTE = 60_000
const down = new Error('down')

let now: number
let streak: FailureStreak

beforeEach(() => {
  now = Date.parse('2026-12-01T10:00:00Z')
  streak = new FailureStreak(() => now)
})

test('a service reports its latest failure of any kind', () => {
  expect(streak.report()).toBeUndefined()
  streak.failed('read', down)
  now += MINUTE
  streak.failed('write', new Error('denied'))
  expect(streak.report()).toEqual({ at: '2026-12-01T10:01:00.000Z', error: 'denied' })
})

test('a bucket that allows reads but rejects writes keeps failing until a write succeeds', () => {
  streak.failed('write', down)
  streak.succeeded('read')
  expect(streak.lastFailure).toMatchObject({ message: 'down' })
  streak.succeeded('write')
  expect(streak.lastFailure).toBeUndefined()
})

test('a success of one failing kind ends the outage, without waiting for rare kinds of requests', () => {
  streak.failed('read', down)
  streak.failed('delete', down)
  streak.succeeded('read')
  expect(streak.lastFailure).toBeUndefined()
})

test('failures that may be the fault of an item count only once a second item fails', () => {
  streak.failed('archive', down, 'one')
  streak.failed('archive', down, 'one')
  expect(streak.lastFailure).toBeUndefined()
  streak.failed('archive', down, 'two')
  streak.failed('archive', down, 'two')
  expect(streak.lastFailure).toBeDefined()
})

test('two broken items with a success between them are not an outage', () => {
  streak.failed('archive', down, 'one')
  streak.succeeded('archive')
  streak.failed('archive', down, 'two')
  expect(streak.lastFailure).toBeUndefined()
})

test('a success after one broken item does not end the outage of another kind', () => {
  streak.failed('archive', down)
  streak.failed('checksums', down, 'one')
  streak.succeeded('checksums')
  expect(streak.lastFailure).toBeDefined()
})

test('a failure is reported for 15 minutes, and an hourly failure continues the same outage', () => {
  streak.failed('read', down)
  now += 14 * MINUTE
  expect(streak.report()).toBeDefined()
  now += 2 * MINUTE
  expect(streak.report()).toBeUndefined()
  now += 45 * MINUTE
  expect(streak.lastFailure).toBeDefined()
})

test('failures that are more than 90 minutes apart are separate outages', () => {
  streak.failed('archive', down)
  now += 91 * MINUTE
  expect(streak.lastFailure).toBeUndefined()
  streak.failed('archive', down, 'one')
  expect(streak.lastFailure).toBeUndefined()
})
