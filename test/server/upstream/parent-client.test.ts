import { EventEmitter, once } from 'node:events'
import type { ServerResponse } from 'node:http'
import { afterEach, expect, onTestFinished, test, vi } from 'vitest'
import { ParentMirrorClient } from '../../../src/server/upstream/parent/parent-client.ts'
import { archiveRequest, createTestOriginClient, startRecordingServer, TEST_ORIGIN_HOST } from './origin-fixture.ts'

const PARENT_URL = `https://${TEST_ORIGIN_HOST}/`
const TIMES = { ageMs: 0, graceMs: 1_500, maxMs: 7_000 }
const HOUR_MS = 3_600_000
const never = () => new Promise<void>(() => {})

/** A parent that responds only when the test does. Timers run only when the test advances them. */
async function startParent() {
  const opened = new AsyncDisposableStack()
  onTestFinished(() => opened.disposeAsync())
  const arrivals = new EventEmitter()
  const server = opened.use(await startRecordingServer((_, response) => arrivals.emit('request', response)))
  const limits = { idleTimeoutMs: HOUR_MS, connectTimeoutMs: HOUR_MS, metadataTimeoutMs: HOUR_MS }
  const client = opened.use(await createTestOriginClient(server, limits))
  const nextRequest = async (): Promise<ServerResponse> => (await once(arrivals, 'request'))[0]
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  return { parent: new ParentMirrorClient(PARENT_URL, client, undefined), nextRequest }
}

/** The result of `work` once `ms` have passed. */
async function after<T>(ms: number, work: Promise<T>): Promise<T | 'waiting'> {
  await vi.advanceTimersByTimeAsync(ms)
  return await Promise.race([work, 'waiting' as const])
}

afterEach(() => void vi.useRealTimers())

test('a silent parent gets only the grace period, and counts as hanging until its late response', async () => {
  const { parent, nextRequest } = await startParent()
  const [probe, wait] = [nextRequest(), parent.waitFor(never(), TIMES)]
  expect(await after(300, wait)).toBe('waiting')
  const response = await probe
  expect(await after(1_199, wait)).toBe('waiting')
  expect(await after(1, wait)).toBe(false)
  expect(parent.isHanging).toBe(true)
  expect(await after(200, parent.waitFor(never(), { ...TIMES, graceMs: 0 }))).toBe(false)
  vi.useRealTimers()
  response.end('{}')
  await expect.poll(() => parent.isHanging).toBe(false)
})

test('a parent that responds to the probe gets more time for its slow origin, up to the limit', async () => {
  const { parent, nextRequest } = await startParent()
  const probed = vi.spyOn(parent, 'get')
  const list = Promise.withResolvers<void>()
  const [probe, slow, stuck] = [nextRequest(), parent.waitFor(list.promise, TIMES), parent.waitFor(never(), TIMES)]
  await vi.advanceTimersByTimeAsync(299)
  expect(probed).not.toHaveBeenCalled()
  await vi.advanceTimersByTimeAsync(1)
  expect(probed).toHaveBeenCalledOnce()
  ;(await probe).end('{}')
  await probed.mock.results[0]?.value
  expect(await after(6_699, slow)).toBe('waiting')
  list.resolve()
  expect([await slow, await after(1, stuck), parent.isHanging]).toEqual([true, false, false])
})

test("the wait for the parent's download ends after 15 minutes, even during an attempt", async () => {
  const { parent, nextRequest } = await startParent()
  const download = parent.openArchive(archiveRequest(`${PARENT_URL}a.zip`, { ms: HOUR_MS })).catch(String)
  await nextRequest()
  expect(await after(15 * 60_000 - 1, download)).toBe('waiting')
  await vi.advanceTimersByTimeAsync(1)
  expect(await download).toContain('did not finish its download within 15 minutes')
})

test('that limit does not cut off an archive that is already arriving', async () => {
  const { parent, nextRequest } = await startParent()
  const download = parent.openArchive(archiveRequest(`${PARENT_URL}a.zip`, { ms: HOUR_MS }))
  const response = await nextRequest()
  response.flushHeaders()
  const archive = await download
  await vi.advanceTimersByTimeAsync(15 * 60_000)
  response.end('PK')
  expect(await Array.fromAsync(archive)).toEqual([{ kind: 'bytes', bytes: Buffer.from('PK') }])
})
