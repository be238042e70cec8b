import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { enforceMinimumUploadRate } from '../../../src/server/admin/request-limits.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))

/** Sends 100 chunks, one a second, to a reader that takes `readMs` for each. */
async function upload(chunkBytes: number, readMs = 0): Promise<string> {
  const body = async function* () {
    for (let count = 0; count < 100; count++) yield await pause(1_000).then(() => new Uint8Array(chunkBytes))
  }
  const reading = Array.fromAsync(enforceMinimumUploadRate(body()), () => pause(readMs)).then(() => 'complete', String)
  await vi.runAllTimersAsync()
  return await reading
}

test('aborts an upload that is slower than 10 kB/s', async () => {
  expect(await upload(100)).toContain('slower than 10 kB/s')
})

test('accepts an upload just above the minimum rate, however slowly the mirror reads it', async () => {
  expect(await upload(12_000, 60_000)).toBe('complete')
})
