import { ReadableStream } from 'node:stream/web'
import type { Context } from 'hono'
import type { DeepReadonly } from '../../admin-api/common.ts'
import type { JobEvent } from '../../admin-api/jobs.ts'
import { awaitUnlessAborted } from '../../base/concurrency/await-unless-aborted.ts'
import { settledWithin } from '../../base/concurrency/deadline.ts'
import { getRequestLogContext } from '../http/requests/request-log-context.ts'
import type { AdminHonoEnv } from './admin-env.ts'

/** Reverse proxies and clients close idle connections. */
const KEEP_ALIVE_MS = 15_000
const FINAL_STATES: readonly string[] = ['done', 'failed', 'cancelled']

/**
 * Streams a job's progress as server-sent events until the job ends, the client disconnects, or the mirror stops.
 * Nothing is read ahead, so a slow reader retains only one event here, plus the backlog of `events`.
 */
export function sendJobEvents(
  context: Context<AdminHonoEnv>,
  events: (signal: AbortSignal) => AsyncIterable<DeepReadonly<JobEvent>>,
  stopping: AbortSignal,
  keepAliveMs = KEEP_ALIVE_MS,
): Response {
  const { incoming, outgoing } = context.env
  const disconnected = new AbortController()
  outgoing.once('close', () => disconnected.abort())
  if (outgoing.destroyed) disconnected.abort()
  const logContext = getRequestLogContext(incoming)
  const onSent = (bytes: number): void => {
    logContext.sentBytes += bytes
  }
  const signal = AbortSignal.any([disconnected.signal, stopping])
  const frames = streamFrames(events(signal), { signal, keepAliveMs, onSent })
  return new Response(ReadableStream.from(frames) as BodyInit, {
    headers: { 'Content-Type': 'text/event-stream', 'X-Accel-Buffering': 'no' },
  })
}

interface FrameOptions {
  readonly signal: AbortSignal
  readonly keepAliveMs: number
  readonly onSent: (bytes: number) => void
}

async function* streamFrames(
  events: AsyncIterable<DeepReadonly<JobEvent>>,
  { signal, keepAliveMs, onSent }: FrameOptions,
): AsyncGenerator<Uint8Array> {
  const iterator = events[Symbol.asyncIterator]()
  try {
    let next: ReturnType<typeof iterator.next> | undefined
    while (!signal.aborted) {
      next ??= awaitUnlessAborted(iterator.next(), signal)
      const result = (await settledWithin(next, keepAliveMs)) ? await next : undefined
      if (result?.done) return
      const frame = Buffer.from(result === undefined ? ': \n\n' : formatEvent(result.value))
      onSent(frame.length)
      yield frame
      if (result === undefined) continue
      if (isLast(result.value)) return
      next = undefined
    }
  } catch (error) {
    if (!signal.aborted) throw error
  } finally {
    // Not awaited: it may wait for an event that never comes.
    iterator.return?.()?.catch(() => undefined)
  }
}

function formatEvent({ event, data }: DeepReadonly<JobEvent>): string {
  return `event: ${event}\ndata: ${JSON.stringify(data)}\n\n`
}

function isLast({ event, data }: DeepReadonly<JobEvent>): boolean {
  return event === 'job' && FINAL_STATES.includes(data.state)
}
