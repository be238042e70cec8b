import { setTimeout as sleep } from 'node:timers/promises'
import { type Job, JobEvent } from '../../admin-api/jobs.ts'
import { parseJson } from '../../base/json.ts'
import { CommandError } from '../../command-line/command-error.ts'
import type { AdminClient } from '../api/client.ts'
import { AdminApiError, AdminApiUnreachableError } from '../api/errors.ts'
import type { ServerSentEvent } from '../api/event-stream.ts'

const FIRST_PAUSE_MS = 250
const LONGEST_PAUSE_MS = 5_000
/** A mirror that restarts is back within this time. */
const GIVE_UP_MS = 300_000

export interface JobEventStreamOptions {
  /** On abort, the stream throws the signal's reason. */
  readonly signal: AbortSignal
  /** Called once for each outage, with its reason. */
  readonly onLost: (reason: string) => void
  /** How long an outage may last, in milliseconds; default 5 minutes. */
  readonly giveUpMs?: number
  /** The mirror has just started the job, so even a failed first connection is retried. */
  readonly isStarted?: boolean
}

function isFinished({ state }: Job): boolean {
  return state === 'done' || state === 'failed' || state === 'cancelled'
}

/**
 * Yields a job's events, ending with the job in its final state. Reconnects if the stream breaks or goes idle, because
 * the job keeps running and survives a restart of the mirror.
 * @throws CommandError if the first connection fails (unless `isStarted`), the API rejects the request, or an outage
 *   lasts too long
 */
export async function* subscribeToJobEvents(
  client: AdminClient,
  id: string,
  { signal, onLost, giveUpMs = GIVE_UP_MS, isStarted = false }: JobEventStreamOptions,
): AsyncGenerator<JobEvent, void, undefined> {
  let lastEventAt = isStarted ? performance.now() : undefined
  let pause = 0
  for (;;) {
    let reason = `${client.name} sent no events for job ${id}`
    try {
      for await (const message of client.events(['jobs', id, 'events'], signal)) {
        const event = parseEvent(message)
        if (event === undefined) continue
        lastEventAt = performance.now()
        pause = 0
        yield event
        if (event.event === 'job' && isFinished(event.data)) return
      }
    } catch (error) {
      signal.throwIfAborted()
      if (lastEventAt === undefined || !isTransient(error)) throw withWatchAdvice(error, id, lastEventAt)
      reason = error.message
    }
    if (lastEventAt === undefined) throw new AdminApiUnreachableError(reason)
    if (performance.now() - lastEventAt > giveUpMs) {
      throw new CommandError(`${reason}; the job continues when the mirror is back: terramirror jobs watch ${id}`)
    }
    // A single disconnect is not an outage, because reverse proxies end long streams.
    if (pause === FIRST_PAUSE_MS) onLost(reason)
    pause = Math.min(Math.max(2 * pause, FIRST_PAUSE_MS), LONGEST_PAUSE_MS)
    await sleep(pause, undefined, { signal }).catch(() => signal.throwIfAborted())
  }
}

/** Only the API's own errors are about the job. Others, such as an expired token, leave a known job running. */
function withWatchAdvice(error: unknown, id: string, lastEventAt: number | undefined): unknown {
  if (lastEventAt === undefined || !(error instanceof CommandError) || error instanceof AdminApiError) return error
  return new CommandError(`${error.message}\nthe job continues: terramirror jobs watch ${id}`, error)
}

function isTransient(error: unknown): error is CommandError {
  return error instanceof AdminApiUnreachableError || (error instanceof AdminApiError && error.status >= 500)
}

/** Undefined for kinds of events that only newer mirrors send. */
function parseEvent({ event, data }: ServerSentEvent): JobEvent | undefined {
  if (event !== 'job' && event !== 'item') return undefined
  const parsed = JobEvent.safeParse({ event, data: parseJson(data) })
  if (parsed.success) return parsed.data
  throw new CommandError('an event of the job cannot be read; use the same version of terramirror as the mirror', {
    cause: parsed.error,
  })
}
