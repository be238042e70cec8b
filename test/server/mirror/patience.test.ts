import { expect, test, vi } from 'vitest'
import { MirrorError } from '../../../src/base/errors.ts'
import { waitForOrigin } from '../../../src/server/mirror/patience.ts'

const place = { host: 'registry.example.test', upstreamUrl: 'https://registry.example.test/' }
const slow = () => new MirrorError('UPSTREAM_TIMEOUT', 'slow', place)
const limited = (retryAfterMs: number) =>
  new MirrorError('UPSTREAM_RATE_LIMITED', 'limited', { ...place, upstreamStatus: 429, retryAfterMs })

/** Work that fails with each of the errors, and then succeeds. */
function failing(...errors: Error[]) {
  return vi.fn(async () => {
    const error = errors.shift()
    if (error !== undefined) throw error
    return 'done'
  })
}

const patience = { rateLimitMs: 60_000, slowMs: 2_500, signal: new AbortController().signal }

test('work goes on when the rate limit has ended, and not before', async () => {
  const startedAt = performance.now()
  expect(await waitForOrigin(failing(limited(1_500)), patience)).toBe('done')
  expect(performance.now() - startedAt).toBeGreaterThan(1_490)
})

test('an answer that is late is asked for again', async () => {
  expect(await waitForOrigin(failing(slow()), patience)).toBe('done')
})

test.each([
  ['a limit that ends too late', limited(60_001)],
  ['any other failure', new MirrorError('UPSTREAM_UNREACHABLE', 'down', place)],
])('%s is thrown at once', async (_, error) => {
  const work = failing(error)
  await expect(waitForOrigin(work, patience)).rejects.toBe(error)
  expect(work).toHaveBeenCalledTimes(1)
})

test('an origin that stays slow is given up', async () => {
  const work = failing(...Array.from({ length: 10 }, slow))
  await expect(waitForOrigin(work, patience)).rejects.toMatchObject({ code: 'UPSTREAM_TIMEOUT' })
})

test('waiting ends with the signal, for its reason', async () => {
  const cancelled = new AbortController()
  const result = waitForOrigin(failing(limited(30_000)), { ...patience, signal: cancelled.signal })
  cancelled.abort(new Error('cancelled'))
  await expect(result).rejects.toThrow('cancelled')
})
