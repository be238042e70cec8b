import type { PinRequest } from '../../../admin-api/changes.ts'
import { findJobFailure, isJobItemSuccessful } from '../../../admin-api/job-failure.ts'
import type { ReadonlyJob, ReadonlyJobItem } from '../jobs/job.ts'

/** Includes the codes for checksums and signatures that an origin did not deliver. */
const UPSTREAM_ERROR = /^(?:UPSTREAM_|PARENT_DENIED|CHECKSUMS_INVALID|SIGNATURE_MISSING)/

export type PinOptions = Pick<PinRequest, 'allowUncovered'>

/** What a job means for the set in which it is pinned. */
export interface JobSummary {
  readonly cached: readonly ReadonlyJobItem[]
  /** Why the job did not provide all that was requested. */
  readonly incomplete?: string
  /** False for gaps that a site can live with: optional items, and sources that are not mirrored. */
  readonly hasFailed: boolean
  /** False if the job may only add to a set. */
  readonly replaces: boolean
  /** Undefined unless the job is a warm that has run to its end. */
  readonly verdict: { readonly id: string; readonly succeeded: boolean } | undefined
}

export function summarizeJob(job: ReadonlyJob, items: readonly ReadonlyJobItem[], options: PinOptions): JobSummary {
  const { id, kind, state, strict } = job
  const hasVerdict = kind === 'warm' && (state === 'done' || state === 'failed')
  const succeeded = findJobFailure(job, { strict }) === undefined
  return { ...summarizeItems(job, items, options), verdict: hasVerdict ? { id, succeeded } : undefined }
}

/** The set's `failedJob` after these jobs were pinned. Only a warm that succeeds clears it. */
export function findFailedJob(jobs: readonly JobSummary[], before: string | undefined): string | undefined {
  const verdicts = jobs.flatMap(({ verdict }) => verdict ?? [])
  return verdicts.length === 0 ? before : verdicts.find(({ succeeded }) => !succeeded)?.id
}

function summarizeItems(
  job: ReadonlyJob,
  items: readonly ReadonlyJobItem[],
  { allowUncovered }: PinOptions,
): Omit<JobSummary, 'verdict'> {
  const { id, state, coverage } = job
  const cached = items.filter(isJobItemSuccessful)
  if (state !== 'done') return { cached, incomplete: `job ${id} did not finish`, hasFailed: true, replaces: false }
  const { notCoveredCount = 0, pointerCount = 0, optionalFailures = 0, notMirrored = 0, outdated = 0 } = coverage ?? {}
  // A module with Git LFS pointers is cached, so the set lacks nothing. But a strict warm has failed.
  if (findJobFailure(job, { strict: notCoveredCount > pointerCount }) === undefined)
    return { cached, hasFailed: false, replaces: pointerCount === 0 || allowUncovered !== false }
  // An optional item can belong to a Terragrunt unit in production, which must not lose its pins in an outage.
  const hasUpstreamError = outdated > 0 || items.some(({ code = '' }) => UPSTREAM_ERROR.test(code))
  return {
    cached,
    incomplete: `job ${id} did not cover everything`,
    hasFailed: items.length - cached.length > optionalFailures + notMirrored,
    replaces: allowUncovered === true && findJobFailure(job) === undefined && !hasUpstreamError,
  }
}
