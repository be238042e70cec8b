import { expect, test, vi } from 'vitest'
import { MirrorError } from '../../../src/base/errors.ts'
import { originTimeoutError, retryWhileOriginBusy, toAwaitedItem } from '../../../src/server/mirror/origin-wait.ts'
import type { Hostname } from '../../../src/terraform/protocol/hostname.ts'
import { STUB_SOURCES } from '../stub-parts.ts'

const fields = { host: 'registry.example.test', upstreamUrl: 'https://registry.example.test/' }
const slow = () => new MirrorError('UPSTREAM_TIMEOUT', 'slow', fields)
const limited = (retryAfterMs: number) =>
  new MirrorError('UPSTREAM_RATE_LIMITED', 'limited', { ...fields, upstreamStatus: 429, retryAfterMs })

/** Work that fails with each of the errors, and then succeeds. */
function failing(...errors: Error[]) {
  return vi.fn(async () => {
    const error = errors.shift()
    if (error !== undefined) throw error
    return 'done'
  })
}

const limits = { rateLimitMs: 60_000, slowMs: 2_500, signal: new AbortController().signal }

test('a rate-limited origin request is retried when the limit ends, and not before', async () => {
  const startedAt = performance.now()
  expect(await retryWhileOriginBusy(failing(limited(1_500)), limits)).toBe('done')
  expect(performance.now() - startedAt).toBeGreaterThan(1_490)
})

test('an origin request that timed out is retried', async () => {
  expect(await retryWhileOriginBusy(failing(slow()), limits)).toBe('done')
})

test.each([
  ['a rate limit that outlasts the maximum wait', limited(60_001)],
  ['a request to an unreachable origin', new MirrorError('UPSTREAM_UNREACHABLE', 'down', fields)],
])('%s fails without a retry', async (_, error) => {
  const work = failing(error)
  await expect(retryWhileOriginBusy(work, limits)).rejects.toBe(error)
  expect(work).toHaveBeenCalledTimes(1)
})

test('retries stop if the origin keeps timing out', async () => {
  const work = failing(...Array.from({ length: 10 }, slow))
  await expect(retryWhileOriginBusy(work, limits)).rejects.toMatchObject({ code: 'UPSTREAM_TIMEOUT' })
})

test("aborting the wait for a rate limit rejects with the signal's reason", async () => {
  const cancelled = new AbortController()
  const result = retryWhileOriginBusy(failing(limited(30_000)), { ...limits, signal: cancelled.signal })
  cancelled.abort(new Error('cancelled'))
  await expect(result).rejects.toThrow('cancelled')
})

test.each([
  [undefined, 'https://a.example/'],
  ['http://localhost:9000/', 'http://localhost:9000/'],
])('the timeout of an origin whose url is %s names %s', (url, upstreamUrl) => {
  const sources = { ...STUB_SOURCES, urlOf: () => url }
  const item = toAwaitedItem('versions', { hostname: 'a.example' as Hostname }, { sources })
  expect(originTimeoutError(item).fields).toEqual({ host: 'a.example', upstreamUrl })
})
