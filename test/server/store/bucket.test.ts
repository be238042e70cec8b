import fc from 'fast-check'
import { expect, onTestFinished, test, vi } from 'vitest'
import { createLog } from '../../../src/base/log.ts'
import { BucketRetryPolicy } from '../../../src/server/store/bucket/bucket-retry-policy.ts'
import { FleetKeyring } from '../../../src/server/store/bucket/fleet-keys.ts'

test('a signed bucket record fails verification if it is altered, renamed or checked with another key', () => {
  const keys = new FleetKeyring(['first'])
  const property = fc.property(
    fc.string({ unit: 'binary' }),
    fc.nat(),
    fc.string({ maxLength: 2 }),
    (content, position, inserted) => {
      const text = keys.sign('a.json', { generation: 7, content })
      const altered = text.slice(0, position % text.length) + inserted + text.slice((position % text.length) + 1)
      expect(new FleetKeyring(['second', 'first']).verify('a.json', text)).toEqual({ generation: 7, content })
      expect(keys.verify('a.json', altered) !== undefined).toBe(altered === text)
      expect(keys.verify('b.json', text) ?? new FleetKeyring(['second']).verify('a.json', text)).toBeUndefined()
    },
  )
  fc.assert(property, { seed: 1, numRuns: 500 })
})

test('after one optional bucket read times out, the next optional reads skip the bucket', async () => {
  const log = createLog({ level: 'silent', format: 'json' }, { write() {} })
  const bucket = { name: 'b', unresponsiveForMs: () => 0 }
  const waits = new BucketRetryPolicy({ bucket, outageTimeoutMs: 1, shutdown: new AbortController().signal, log })
  expect(await waits.tryOnce(async () => 'asked')).toEqual({ value: 'asked' })
  expect(await waits.tryOnce(() => new Promise(() => undefined))).toBeUndefined()
  expect(await waits.tryOnce(async () => 'asked')).toBeUndefined()
  expect(await waits.retryUntilOutageTimeout(async () => 'asked')).toBe('asked')
})

test('work waiting on an unresponsive bucket fails at the outage timeout, and its late result is disposed of', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const log = createLog({ level: 'silent', format: 'json' }, { write() {} })
  let unresponsiveSince = Number.POSITIVE_INFINITY
  const bucket = { name: 'b', unresponsiveForMs: () => Math.max(0, performance.now() - unresponsiveSince) }
  const waits = new BucketRetryPolicy({ bucket, outageTimeoutMs: 5_000, shutdown: new AbortController().signal, log })
  const [work, failed, dispose] = [Promise.withResolvers<Disposable>(), vi.fn(), vi.fn()]
  waits.retryUntilOutageTimeout(() => work.promise).catch(failed)
  await vi.advanceTimersByTimeAsync(61_000)
  unresponsiveSince = performance.now()
  await vi.advanceTimersByTimeAsync(4_999)
  expect(failed).not.toHaveBeenCalled()
  await vi.advanceTimersByTimeAsync(2)
  expect(failed).toHaveBeenCalledWith(expect.objectContaining({ code: 'BUCKET_UNAVAILABLE' }))
  work.resolve({ [Symbol.dispose]: dispose })
  await waits.idle()
  expect(dispose).toHaveBeenCalledOnce()
})
