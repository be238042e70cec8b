import { expect, onTestFinished, test, vi } from 'vitest'
import { PlainTextJobProgressDisplay } from '../../../src/operator/job/plain-text-progress.ts'
import { sampleRunningJob } from '../samples.ts'

/** Simulates a job of this many seconds, with ten updates per second. */
function show(seconds: number): { lines: string[]; display: PlainTextJobProgressDisplay } {
  let now = 0
  const lines: string[] = []
  const display = new PlainTextJobProgressDisplay(
    () => now,
    (line) => lines.push(line),
  )
  const totalBytes = 1_000_000 * seconds
  for (now = 0; now <= 1000 * seconds; now += 100) {
    display.update(
      sampleRunningJob({ progress: { done: Math.floor(now / 1000), total: seconds, bytes: 1000 * now, totalBytes } }),
    )
  }
  return { lines, display }
}

test('progress lines are printed at most once a second, and at least every ten seconds', () => {
  expect(show(5).lines).toHaveLength(5)
  const { lines } = show(3600)
  expect(lines.length).toBeGreaterThanOrEqual(360)
  expect(lines.length).toBeLessThan(400)
})

test('a progress line shows items, bytes, rate and time left', () => {
  const { lines } = show(20)
  expect(lines[4]).toBe('warm: 5 of 20 items, 5 MB of 20 MB, 1 MB/s, 15 s left')
})

test.each([
  ['queued', 'warm: waiting for other jobs to finish'],
  ['running', 'warm: 0 of 2 items, 0 B of 2 MB'],
] as const)('a %s job that sends no further event is still shown, until the connection is lost', (state, line) => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const lines: string[] = []
  const display = new PlainTextJobProgressDisplay(Date.now, (each) => lines.push(each))
  display.update(sampleRunningJob({ state }))
  vi.advanceTimersByTime(999)
  expect(lines).toEqual([])
  vi.advanceTimersByTime(10_001)
  expect(lines).toEqual([line, line])
  display.printMessage('lost')
  vi.advanceTimersByTime(60_000)
  expect(lines).toEqual([line, line, 'lost'])
  display[Symbol.dispose]()
  expect(vi.getTimerCount()).toBe(0)
})

test('an unchanged progress line is repeated only every ten seconds', () => {
  const lines: string[] = []
  let now = 0
  const display = new PlainTextJobProgressDisplay(
    () => now,
    (line) => lines.push(line),
  )
  for (now = 0; now <= 35_000; now += 100) display.update(sampleRunningJob())
  expect(lines).toEqual(Array.from({ length: 4 }, () => 'warm: 0 of 2 items, 0 B of 2 MB'))
})
