import { afterEach, expect, test, vi } from 'vitest'
import { progressReporter } from './reporter.ts'

afterEach(() => vi.useRealTimers())

test('a run reports its progress every half minute, even if no file finishes, until it ends', () => {
  vi.useFakeTimers()
  const lines: string[] = []
  const reporter = progressReporter((line) => lines.push(line))
  reporter.onTestRunStart(['a', 'b', 'c'])
  vi.advanceTimersByTime(30_000)
  reporter.onTestModuleEnd()
  reporter.onTestModuleEnd()
  vi.advanceTimersByTime(59_999)
  reporter.onTestRunEnd()
  vi.advanceTimersByTime(60_000)
  expect(lines).toEqual(['0 of 3 test files finished after 30 s', '2 of 3 test files finished after 60 s'])
})
