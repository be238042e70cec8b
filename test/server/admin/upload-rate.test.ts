import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { atMinimumRate } from '../../../src/server/admin/request-limits.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))

/** Sends 100 pieces, one a second, to a reader that takes `readMs` for each. */
async function upload(pieceBytes: number, readMs = 0): Promise<string> {
  const body = async function* () {
    for (let count = 0; count < 100; count++) yield await pause(1_000).then(() => new Uint8Array(pieceBytes))
  }
  const reading = Array.fromAsync(atMinimumRate(body()), () => pause(readMs)).then(() => 'complete', String)
  await vi.runAllTimersAsync()
  return await reading
}

test('an upload that only trickles is ended', async () => {
  expect(await upload(100)).toContain('slower than 10 kB/s')
})

test('a slow connection is enough, and time that the mirror takes does not count', async () => {
  expect(await upload(12_000, 60_000)).toBe('complete')
})
