import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { HangTracker } from '../../../src/base/concurrency/hang-tracker.ts'

const LIMIT_MS = 5_000

/** `start a` begins work, `end a` and `fail a` settle it, and a number lets that many milliseconds pass. */
type Step = `${'start' | 'end' | 'fail'} ${string}` | number

async function play(steps: readonly Step[], isFailure?: () => boolean): Promise<HangTracker> {
  let now = 1_000_000
  const hangs = new HangTracker(() => now, isFailure)
  const running = new Map<string, PromiseWithResolvers<void>>()
  for (const step of steps) {
    if (typeof step === 'number') {
      now += step
      continue
    }
    const [action, name = ''] = step.split(' ')
    const work = running.get(name) ?? Promise.withResolvers<void>()
    running.set(name, work)
    if (action === 'start') hangs.watch('host', work.promise, LIMIT_MS)
    else if (action === 'end') work.resolve()
    else work.reject(new Error('down'))
    await setImmediate()
  }
  return hangs
}

test.each<[string, Step[]]>([
  ['while its work is overdue', ['start a', LIMIT_MS]],
  ['for as long as that work runs', ['start a', 3_600_000]],
  ['although newer work has started', ['start a', LIMIT_MS - 1, 'start b', 1]],
  ['for a minute after late work', ['start a', LIMIT_MS, 'end a', 59_999]],
  ['after a late error', ['start a', LIMIT_MS, 'fail a']],
  ['until the next work has ended', ['start a', LIMIT_MS, 'end a', 'start b', 1]],
])('a key hangs %s, and other keys do not', async (_, steps) => {
  const hangs = await play(steps)
  expect([hangs.isHanging('host'), hangs.isHanging('other')]).toEqual([true, false])
})

test.each<[string, Step[]]>([
  ['before its work is overdue', ['start a', LIMIT_MS - 1]],
  ['long after timely work', ['start a', LIMIT_MS - 1, 'end a', 3_600_000]],
  ['a minute after late work', ['start a', LIMIT_MS, 'end a', 60_000]],
  ['if timely work follows late work', ['start a', LIMIT_MS, 'end a', 'start b', LIMIT_MS - 1, 'end b']],
  ['if timely work ends beside overdue work', ['start a', LIMIT_MS, 'start b', 'end b']],
  ['if that overdue work ends later', ['start a', LIMIT_MS, 'start b', 'end b', 'fail a']],
  ['after a quick error', ['start a', 'fail a']],
  ['if the clock is set back after late work', ['start a', LIMIT_MS, 'end a', -3_600_000]],
])('a key does not hang %s', async (_, steps) => {
  expect((await play(steps)).isHanging('host')).toBe(false)
})

test('a quick error that counts as a failure makes a key hang for a minute', async () => {
  const isHangingAfter = async (ms: number) => (await play(['start a', 'fail a', ms], () => true)).isHanging('host')
  expect([await isHangingAfter(59_999), await isHangingAfter(60_000)]).toEqual([true, false])
})
