import { afterEach, expect, test, vi } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import { silentLog } from '../../../../src/base/log.ts'
import { UpstreamRequestRetrier, type UpstreamRetryOptions } from '../../../../src/server/upstream/http/retry.ts'
import { AttemptFailed } from '../../../../src/server/upstream/http/upstream-errors.ts'
import { catchMirrorError } from '../origin-fixture.ts'

const url = new URL('https://registry.test.example/provider.zip')
const fields = { host: url.host, upstreamUrl: url.href }
const unreachable = new MirrorError('UPSTREAM_UNREACHABLE', 'connection refused', fields)

afterEach(() => {
  vi.restoreAllMocks()
})

function createRetries(options: Partial<UpstreamRetryOptions>): UpstreamRequestRetrier {
  return new UpstreamRequestRetrier({
    url,
    signal: new AbortController().signal,
    retries: 2,
    maxWaitMs: 0,
    observer: { sending: () => {}, responded: () => {}, received: () => {}, retried: () => {} },
    log: silentLog(),
    random: () => 0,
    ...options,
  })
}

/** Attempts that fail after a second each, by a clock of their own. */
function createFailingAttempts() {
  let now = 0
  vi.spyOn(performance, 'now').mockImplementation(() => now)
  return vi.fn(async () => {
    now += 1_000
    throw new AttemptFailed(unreachable, 'connection')
  })
}

test.each([
  ['the number of retries', {}, 3],
  ['persistMs, if that is longer', { persistMs: 30_000 }, 31],
  ['the number of retries, if persistMs is shorter', { persistMs: 1_000 }, 3],
])('attempts that keep failing end after %s', async (_name, options, attempts) => {
  const attempt = createFailingAttempts()
  expect(await catchMirrorError(createRetries(options).run(attempt))).toBe(unreachable)
  expect(attempt).toHaveBeenCalledTimes(attempts)
})

test('the abort signal ends the retries for an unreachable upstream', async () => {
  const stop = new AbortController()
  const stopping = new MirrorError('SHUTTING_DOWN', 'stopping', {})
  const attempt = createFailingAttempts()
  const retries = createRetries({
    signal: stop.signal,
    persistMs: 30_000,
    observer: {
      sending: () => {},
      responded: () => {},
      received: () => {},
      retried: () => attempt.mock.calls.length === 5 && stop.abort(stopping),
    },
  })
  expect(await catchMirrorError(retries.run(attempt))).toBe(stopping)
  expect(attempt).toHaveBeenCalledTimes(5)
})
