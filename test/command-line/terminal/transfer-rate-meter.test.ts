import { expect, test } from 'vitest'
import { CliProgressRateMeter } from '../../../src/command-line/terminal/transfer-rate-meter.ts'

test('the transfer rate covers the last ten seconds, and drops toward zero during a stall', () => {
  const rate = new CliProgressRateMeter()
  rate.add(0, 0)
  expect(rate.perSecond(100)).toBeUndefined()
  for (let second = 1; second <= 20; second++) rate.add(1_000_000 * second, 1000 * second)
  expect(rate.perSecond(20_000)).toBe(1_000_000)
  // No bytes arrived for half of the window.
  expect(rate.perSecond(25_000)).toBeCloseTo(500_000, -5)
  expect(rate.perSecond(60_000)).toBeLessThan(30_000)
})

test('the transfer rate ignores a burst before the ten-second window', () => {
  const rate = new CliProgressRateMeter()
  rate.add(0, 0)
  rate.add(900_000_000, 1000)
  for (let second = 2; second <= 30; second++) rate.add(900_000_000 + 1000 * second, 1000 * second)
  expect(rate.perSecond(30_000)).toBe(1000)
})

test('the rate measurement restarts when the byte count drops, as after a mirror restart', () => {
  const rate = new CliProgressRateMeter()
  rate.add(0, 0)
  rate.add(5_000_000, 1000)
  rate.add(1000, 2000)
  rate.add(2000, 3000)
  expect(rate.perSecond(3000)).toBe(1000)
})

test('the rate measurement restarts after a long pause', () => {
  const rate = new CliProgressRateMeter()
  rate.add(4_000_000, 0)
  rate.add(4_064_000, 30_000)
  expect(rate.perSecond(30_000)).toBeUndefined()
  rate.add(5_064_000, 31_000)
  expect(rate.perSecond(31_000)).toBe(1_000_000)
})
