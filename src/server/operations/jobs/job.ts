import { isDeepStrictEqual } from 'node:util'
import type { DeepReadonly } from '../../../admin-api/common.ts'
import type * as api from '../../../admin-api/jobs.ts'

/** Work in the background that survives restarts. */
export type ReadonlyJob = DeepReadonly<api.Job>
export type JobKindName = ReadonlyJob['kind']
export type JobState = ReadonlyJob['state']
export type ReadonlyJobItem = DeepReadonly<api.JobItem>
export type BackgroundJobItemOutcome = api.JobItemOutcome
export type ReadonlyJobEvent = DeepReadonly<api.JobEvent>
export type ReadonlyWarmCoverage = DeepReadonly<api.WarmCoverage>
export type ReadonlyUncoveredDependency = DeepReadonly<api.UncoveredDependency>

/** The result for one item. `bytes` is its size, if known. */
export interface JobItemResult {
  readonly outcome: BackgroundJobItemOutcome
  readonly reason?: string | undefined
  readonly code?: string | undefined
  readonly bytes?: number
  readonly archives?: api.VerifiedArchiveCounts | undefined
}

export function isJobOwnedBy(job: ReadonlyJob, owner: api.JobOwner): boolean {
  return isDeepStrictEqual(job.owner, owner)
}

/** True in a state that a job never leaves. */
export function isFinalJobState(state: JobState): boolean {
  return state === 'done' || state === 'failed' || state === 'cancelled'
}
