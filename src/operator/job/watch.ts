import { Job, type JobItem, JobWithItems } from '../../admin-api/jobs.ts'
import { CommandError } from '../../command-line/command-error.ts'
import { InterruptHandler } from '../../command-line/interrupt-handler.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import type { AdminClient } from '../api/client.ts'
import { identifyCause } from './failure-cause.ts'
import type { JobProgressDisplay } from './job-display.ts'
import { subscribeToJobEvents } from './job-events.ts'
import { PlainTextJobProgressDisplay } from './plain-text-progress.ts'
import { JobProgressBars } from './progress-bars.ts'
import { formatJobItemResult, isJobItemFailedOrRepaired } from './progress-text.ts'

export interface WatchJobOptions {
  /** Do not show progress. */
  readonly quiet: boolean
  /** Whether the first Ctrl-C cancels the job and waits for it to end, or leaves it running. */
  readonly onInterrupt: 'cancel' | 'leave'
}

/** A finished job, with the items that failed. */
export interface FinishedJob {
  readonly job: Job
  readonly failedItems: readonly JobItem[]
  /** True if Ctrl-C canceled the job. */
  readonly isInterrupted: boolean
}

/**
 * Shows a job's progress on standard error until it finishes, and then fetches the failed items.
 * @throws the same errors as `subscribeToJobEvents`, or CommandError with exit code 130 if the user stops watching
 */
export async function watchJob(client: AdminClient, id: string, options: WatchJobOptions): Promise<FinishedJob> {
  using display = openDisplay(options)
  const cancel = () => {
    display.printMessage(`cancelling job ${id}; press Ctrl-C again to stop waiting`)
    client
      .request({ method: 'DELETE', path: ['jobs', id], schema: Job })
      .catch((error: CommandError) => display.printMessage(`it could not be cancelled: ${error.message}`))
  }
  using interrupts = options.onInterrupt === 'cancel' ? new InterruptHandler(cancel) : new InterruptHandler()
  // Only the command that started a job cancels it.
  const isStarted = options.onInterrupt === 'cancel'
  const job = await showJob(client, id, { display, signal: interrupts.signal, isStarted })
  display[Symbol.dispose]()
  return {
    job,
    failedItems: await listFailedItems(client, id),
    isInterrupted: interrupts.wasInterrupted && job.state === 'cancelled',
  }
}

async function showJob(
  client: AdminClient,
  id: string,
  {
    display,
    ...how
  }: { readonly display: JobProgressDisplay; readonly signal: AbortSignal; readonly isStarted: boolean },
): Promise<Job> {
  let last: Job | undefined
  const reported = new Set<string>()
  const reportOnce = (item: JobItem, kind: Job['kind']) => {
    // Each item that a verification reports is damage of its own.
    const key = kind === 'warm' ? identifyCause(item) : item.item
    if (!reported.has(key)) display.reportItem(formatJobItemResult(kind, item))
    reported.add(key)
  }
  try {
    const onLost = (reason: string) => display.printMessage(`${reason}; trying again`)
    for await (const { event, data } of subscribeToJobEvents(client, id, { ...how, onLost })) {
      if (event === 'job') {
        last = data
        display.update(data)
      } else if (isJobItemFailedOrRepaired(data)) reportOnce(data, last?.kind ?? 'warm')
    }
  } catch (error) {
    if (!how.signal.aborted) throw error
    throw new CommandError(`stopped watching; job ${id} is still running: terramirror jobs watch ${id}`, {
      exitCode: 130,
    })
  }
  if (last === undefined) throw new CommandError(`${client.name} sent no events for job ${id}`)
  return last
}

/** @throws CommandError */
async function listFailedItems(client: AdminClient, id: string): Promise<JobItem[]> {
  const items: JobItem[] = []
  const query = { outcome: 'failed', limit: 500 }
  for await (const page of client.pages({ path: ['jobs', id], query, schema: JobWithItems })) items.push(...page.items)
  return items
}

/** Bars on a terminal, and plain lines elsewhere. A quiet display shows only messages. */
function openDisplay({ quiet }: WatchJobOptions): JobProgressDisplay {
  if (quiet)
    return {
      update: () => undefined,
      reportItem: () => undefined,
      printMessage: printNotice,
      [Symbol.dispose]: () => undefined,
    }
  return process.stderr.isTTY && process.env.TERM !== 'dumb'
    ? new JobProgressBars(process.stderr)
    : new PlainTextJobProgressDisplay()
}
