import type { Fixed } from '../../../admin-api/common.ts'
import type * as api from '../../../admin-api/jobs.ts'

/** Work in the background that survives restarts. */
export type Job = Fixed<api.Job>
export type JobKindName = Job['kind']
export type JobState = Job['state']
export type JobItem = Fixed<api.JobItem>
export type JobOutcome = api.JobOutcome
export type JobEvent = Fixed<api.JobEvent>
export type JobCoverage = Fixed<api.Coverage>
export type NotCovered = Fixed<api.NotCovered>

/** The result for one item. `bytes` is its size, if known. */
export interface JobResult {
  readonly outcome: JobOutcome
  readonly reason?: string | undefined
  readonly code?: string | undefined
  readonly bytes?: number
}

/** True in a state that a job never leaves. */
export function isFinal(state: JobState): boolean {
  return state === 'done' || state === 'failed' || state === 'cancelled'
}
