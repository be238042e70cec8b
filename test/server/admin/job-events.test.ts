import { EventEmitter, once } from 'node:events'
import { request } from 'node:http'
import { connect, type Socket } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { JobEvent } from '../../../src/admin-api/jobs.ts'
import { type AdminTestServer, startAdminTestServer, TEST_ADMIN_TOKEN } from './admin-test-server.ts'
import { createStubAdminOperations, SAMPLE_JOB_ID, sampleJob, sampleJobItem } from './stub-operations.ts'

const PATH = `/admin/api/v1/jobs/${SAMPLE_JOB_ID}/events`

/** A source of job events that the test controls. */
class ScriptedEvents {
  readonly #waiting: JobEvent[] = []
  readonly #happened = new EventEmitter().setMaxListeners(0)
  /** How many events all readers have consumed. */
  taken = 0
  readers = 0

  emit(event: JobEvent): void {
    this.#waiting.push(event)
    this.#happened.emit('event')
  }

  async *events(signal: AbortSignal): AsyncGenerator<JobEvent> {
    this.readers += 1
    try {
      for (let next = 0; !signal.aborted; ) {
        const event = this.#waiting[next]
        if (event === undefined) {
          await once(this.#happened, 'event', { signal }).catch(() => undefined)
          continue
        }
        next += 1
        this.taken += 1
        yield event
      }
    } finally {
      this.readers -= 1
    }
  }
}

let script: ScriptedEvents
let server: AdminTestServer

beforeEach(async () => {
  script = new ScriptedEvents()
  const jobs = {
    ...createStubAdminOperations().jobs,
    events: (_: string, signal: AbortSignal) => script.events(signal),
  }
  server = await startAdminTestServer({ jobs })
})
afterEach(() => server[Symbol.asyncDispose]())

interface Follower {
  readonly text: () => string
  readonly ended: Promise<'end' | 'torn'>
  readonly contentType: string | undefined
  disconnect(): void
}

async function follow(): Promise<Follower> {
  const outgoing = request({
    port: server.port,
    path: PATH,
    agent: false,
    headers: { authorization: `Bearer ${TEST_ADMIN_TOKEN}` },
  })
  outgoing.on('error', () => undefined)
  outgoing.end()
  const [response] = await once(outgoing, 'response')
  let text = ''
  response.on('data', (chunk: Buffer) => {
    text += chunk
  })
  const ended = new Promise<'end' | 'torn'>((resolve) => {
    response.on('end', () => resolve('end'))
    response.on('error', () => resolve('torn'))
  })
  return {
    text: () => text,
    ended,
    contentType: response.headers['content-type'],
    disconnect: () => outgoing.destroy(),
  }
}

const item: JobEvent = { event: 'item', data: sampleJobItem }
const end: JobEvent = { event: 'job', data: { ...sampleJob, state: 'done' } }

test('streams job events as server-sent events as they happen, and ends after the final one', async () => {
  script.emit({ event: 'job', data: sampleJob })
  const follower = await follow()
  expect(follower.contentType).toBe('text/event-stream')
  const first = `event: job\ndata: ${JSON.stringify(sampleJob)}\n\n`
  await expect.poll(follower.text).toBe(first)
  script.emit(item)
  const second = `event: item\ndata: ${JSON.stringify(sampleJobItem)}\n\n`
  await expect.poll(follower.text).toBe(first + second)
  script.emit(end)
  expect(await follower.ended).toBe('end')
  expect(follower.text()).toBe(`${first}${second}event: job\ndata: ${JSON.stringify(end.data)}\n\n`)
  await expect.poll(() => script.readers).toBe(0)
})

test('line breaks in an error message cannot forge a server-sent event', async () => {
  script.emit({ event: 'item', data: { ...sampleJobItem, reason: 'a\n\nevent: job\ndata: {}\r\n\r\n' } })
  script.emit(end)
  const follower = await follow()
  await follower.ended
  expect(follower.text().match(/^event:/gm)).toEqual(['event:', 'event:'])
  expect(follower.text()).not.toContain('\r')
})

test('stops reading job events when the client disconnects', async () => {
  script.emit(item)
  const follower = await follow()
  await expect.poll(follower.text).not.toBe('')
  expect(script.readers).toBe(1)
  follower.disconnect()
  await expect.poll(() => script.readers).toBe(0)
})

test('ends the event stream cleanly when the mirror stops', async () => {
  script.emit(item)
  const follower = await follow()
  await expect.poll(follower.text).not.toBe('')
  server.stopping.abort()
  expect(await follower.ended).toBe('end')
  await expect.poll(() => script.readers).toBe(0)
})

test('a HEAD request leaves no event stream open', async () => {
  const outgoing = request({
    port: server.port,
    path: PATH,
    method: 'HEAD',
    agent: false,
    headers: { authorization: `Bearer ${TEST_ADMIN_TOKEN}` },
  })
  outgoing.end()
  const [response] = await once(outgoing, 'response')
  response.resume()
  await once(response, 'end')
  expect(response.statusCode).toBe(200)
  await expect.poll(() => script.readers).toBe(0)
})

describe('slow readers of job events', () => {
  /** Connects and sends the request, but never reads. */
  async function stall(): Promise<Socket> {
    const socket = connect(server.port, '127.0.0.1')
    await once(socket, 'connect')
    socket.pause()
    socket.write(`GET ${PATH} HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer ${TEST_ADMIN_TOKEN}\r\n\r\n`)
    return socket
  }

  test('stalled readers consume only what their sockets buffer, and do not block other readers', async () => {
    const sockets = await Promise.all(Array.from({ length: 20 }, stall))
    await expect.poll(() => script.readers).toBe(20)
    const large: JobEvent = { event: 'item', data: { ...sampleJobItem, reason: 'x'.repeat(100_000) } }
    for (let each = 0; each < 300; each++) script.emit(large)
    await expect
      .poll(async () => {
        const before = script.taken
        await delay(300)
        return script.taken - before
      })
      .toBe(0)
    // Socket buffer sizes vary by system. Without backpressure, each reader would consume 300 events.
    expect(script.taken).toBeLessThan(20 * 150)
    script.emit(end)
    const quick = await follow()
    expect(await quick.ended).toBe('end')
    expect(quick.text().length).toBeGreaterThan(30_000_000)
    for (const socket of sockets) socket.destroy()
    await expect.poll(() => script.readers).toBe(0)
  })
})
