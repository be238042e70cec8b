import type { DeepReadonly } from './common.ts'
import { countFailedJobItems } from './job-failure.ts'
import type { Job, JobItem } from './jobs.ts'

/* How the commands and the console word the results of a verification. */

/** For example, `12 intact, 1 repaired, 1 failed`. Undefined if the job has no such counts. */
export function summarizeVerification(job: DeepReadonly<Pick<Job, 'archives' | 'outcomes'>>): string | undefined {
  if (job.archives === undefined) return undefined
  const { intact, repaired } = job.archives
  const failed = countFailedJobItems(job)
  return [`${intact} intact`, repaired && `${repaired} repaired`, failed && `${failed} failed`]
    .filter(Boolean)
    .join(', ')
}

/** For an item with the outcome `done`. It can be a version with several archives, or a step with none. */
export function describeVerifiedItem({ archives }: DeepReadonly<Pick<JobItem, 'archives'>>): string {
  if (archives?.repaired) return 'repaired'
  return archives?.intact ? `${archives.intact} intact` : 'checked'
}
