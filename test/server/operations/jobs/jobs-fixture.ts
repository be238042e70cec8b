import { setTimeout } from 'node:timers/promises'
import { z } from 'zod'
import { ForegroundOriginFetchCounter } from '../../../../src/server/mirror/client-fetch-tracker.ts'
import {
  BackgroundJobService,
  type BackgroundJobServiceParts,
} from '../../../../src/server/operations/jobs/background-job-service.ts'
import { isFinalJobState, type ReadonlyJob, type ReadonlyJobEvent } from '../../../../src/server/operations/jobs/job.ts'
import type { JobContext, JobHandler } from '../../../../src/server/operations/jobs/job-handler.ts'
import { createRecordingLog, ManualClock } from '../../mirror/parts-fixture.ts'
import { MemoryStateStore } from '../../store/memory/memory-state-store.ts'
import { loadStubJobSecrets, STUB_JOB_OBSERVER } from '../../stub-parts.ts'

export const TestJobRequest = z.object({ items: z.array(z.string()) })
export type TestJobRequest = z.infer<typeof TestJobRequest>

/** A job handler that calls `work` for each item name that has no outcome yet. */
export function createTestJobHandler(
  work: (item: string, job: JobContext) => Promise<void>,
  options: Partial<Pick<JobHandler<TestJobRequest>, 'kind' | 'accept' | 'skip' | 'fail'>> = {},
): JobHandler<TestJobRequest> {
  return {
    kind: 'warm',
    request: TestJobRequest,
    ...options,
    async run({ items }, job) {
      job.add(items.map((item) => ({ item })))
      const open = items.filter((item) => !job.settled.has(item))
      await job.each(open, (item) => work(item, job))
    },
  }
}

/** Marks an item as done, with three bytes. */
export async function markItemDone(item: string, job: JobContext): Promise<void> {
  job.settle(item, { outcome: 'done', bytes: 3 })
}

/** Creates a scheduler on an in-memory state store, and returns it with the parts that tests inspect. */
export function createTestJobScheduler(
  kinds: readonly JobHandler<TestJobRequest>[],
  parts: Partial<BackgroundJobServiceParts> = {},
) {
  const { log, lines } = createRecordingLog()
  const clock = new ManualClock()
  const store = parts.store ?? new MemoryStateStore()
  const clientWork = parts.clientWork ?? new ForegroundOriginFetchCounter()
  const jobs = new BackgroundJobService({
    loadSecrets: loadStubJobSecrets,
    observer: STUB_JOB_OBSERVER,
    now: clock.now,
    log,
    ...parts,
    store,
    clientWork,
  })
  for (const kind of kinds) jobs.register(kind)
  return { jobs, store, clock, clientWork, log, lines }
}

export async function waitForJobEnd(jobs: BackgroundJobService, id: string): Promise<ReadonlyJob> {
  for (;;) {
    const job = jobs.get(id)
    if (isFinalJobState(job.state)) return job
    await setTimeout(1)
  }
}

export async function collectJobEvents(jobs: BackgroundJobService, id: string): Promise<ReadonlyJobEvent[]> {
  return await Array.fromAsync(jobs.events(id, AbortSignal.timeout(20_000)))
}

/** The names are in sorted order. */
export function generateItemNames(count: number): string[] {
  return Array.from({ length: count }, (_, n) => `item ${String(n).padStart(6, '0')}`)
}
