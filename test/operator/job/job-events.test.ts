import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { JobEvent } from '../../../src/admin-api/jobs.ts'
import { AdminClient } from '../../../src/operator/api/client.ts'
import { parseAdminServerAddress } from '../../../src/operator/api/server-address.ts'
import { subscribeToJobEvents } from '../../../src/operator/job/job-events.ts'
import { MockedAdminApi } from '../mocked-admin-api.ts'
import { sampleFailedJobItem, sampleFinishedJob, sampleRunningJob } from '../samples.ts'
import { adminErrorBody, STUB_ADMIN_TOKEN } from '../stub-admin-routes.ts'

let api: MockedAdminApi
let client: AdminClient
const lost: string[] = []

beforeEach(() => {
  api = new MockedAdminApi()
  client = new AdminClient({
    address: parseAdminServerAddress(api.url),
    token: { getToken: async () => STUB_ADMIN_TOKEN, source: 'the test' },
    trust: { options: {}, trusted: '' },
    version: '0.0.0-test',
  })
  lost.length = 0
})
afterEach(() => api[Symbol.dispose]())

const running: JobEvent = { event: 'job', data: sampleRunningJob() }
const item: JobEvent = { event: 'item', data: sampleFailedJobItem() }
const done: JobEvent = { event: 'job', data: sampleFinishedJob({ done: 2 }) }

async function follow(
  options: { signal?: AbortSignal; giveUpMs?: number; isStarted?: boolean } = {},
): Promise<JobEvent[]> {
  const { signal = new AbortController().signal } = options
  const events: JobEvent[] = []
  const onLost = (reason: string) => lost.push(reason)
  for await (const event of subscribeToJobEvents(client, 'job-1', { ...options, signal, onLost })) events.push(event)
  return events
}

describe('subscribeToJobEvents', () => {
  test("yields a job's events up to its final state, and then stops", async () => {
    api.route('GET jobs/job-1/events', async function* () {
      yield running
      yield item
      yield done
      yield running
    })
    expect(await follow()).toEqual([running, item, done])
    expect(lost).toEqual([])
  })

  test('reconnects after a single disconnect without reporting an outage', async () => {
    let streams = 0
    api.route('GET jobs/job-1/events', async function* () {
      streams += 1
      yield running
      if (streams > 1) yield done
    })
    expect(await follow()).toEqual([running, running, done])
    expect([streams, lost]).toEqual([2, []])
  })

  test('retries 502 and 503 before the first event only if the job was just started', async () => {
    let rejections = 0
    api.route('GET jobs/job-1/events', () => {
      rejections += 1
      if (rejections === 1) return { status: 502, body: '<html>Bad Gateway</html>' }
      if (rejections < 3) return { status: 503, body: adminErrorBody('SHUTTING_DOWN', 'the mirror is stopping') }
      return (async function* () {
        yield done
      })()
    })
    expect(await follow({ isStarted: true })).toEqual([done])
    rejections = 1
    await expect(follow()).rejects.toThrow('the mirror is stopping')
  })

  test('reconnects after a mirror restart, and reports the outage once', async () => {
    let streams = 0
    const stream = async function* () {
      streams += 1
      yield running
      if (streams === 1) throw new Error('the connection is cut in the middle')
      yield done
    }
    let rejections = 0
    api.route('GET jobs/job-1/events', () => {
      if (streams === 1 && rejections < 2) {
        rejections += 1
        return { status: 503, body: adminErrorBody('SHUTTING_DOWN', 'the mirror is stopping') }
      }
      return stream()
    })
    expect(await follow()).toEqual([running, running, done])
    expect(lost).toEqual([expect.stringContaining('the mirror is stopping')])
  })

  test('gives up after a long outage, and explains how to resume watching the job', async () => {
    let streams = 0
    api.route('GET jobs/job-1/events', () => {
      streams += 1
      if (streams > 1) return { status: 503, body: adminErrorBody('SHUTTING_DOWN', 'the mirror is stopping') }
      return (async function* () {
        yield running
      })()
    })
    await expect(follow({ giveUpMs: 300 })).rejects.toThrow(
      /the job continues when the mirror is back: terramirror jobs watch job-1/,
    )
    expect(streams).toBeGreaterThan(1)
  })

  test.each([
    ['an unknown job', 404, 'ITEM_NOT_FOUND'],
    ['a mirror that is stopping at the first connection', 503, 'SHUTTING_DOWN'],
  ])('fails without a retry for %s', async (_name, status, code) => {
    api.route('GET jobs/job-1/events', () => ({ status, body: adminErrorBody(code, 'no') }))
    await expect(follow()).rejects.toThrow(code)
    expect(api.requests).toHaveLength(1)
  })

  test('says that the job continues if the token has expired at a reconnect', async () => {
    api.route('GET jobs/job-1/events', () => ({ status: 401, body: adminErrorBody('UNAUTHORIZED', 'expired') }))
    await expect(follow({ isStarted: true })).rejects.toMatchObject({
      exitCode: 1,
      message: expect.stringMatching(/the job continues.*jobs watch job-1/),
    })
  })

  test('fails if the job no longer exists after a reconnect', async () => {
    let streams = 0
    api.route('GET jobs/job-1/events', () => {
      streams += 1
      if (streams > 1) return { status: 404, body: adminErrorBody('ITEM_NOT_FOUND', 'no such job') }
      return (async function* () {
        yield running
      })()
    })
    await expect(follow()).rejects.toThrow('no such job')
  })

  test('stops when its signal aborts while the event stream is idle', async () => {
    api.route('GET jobs/job-1/events', async function* () {
      yield running
      await new Promise(() => undefined)
    })
    const controller = new AbortController()
    setTimeout(() => controller.abort(new Error('enough')), 100)
    await expect(follow({ signal: controller.signal })).rejects.toThrow('enough')
  })
})
