import prettyBytes from 'pretty-bytes'
import { findJobFailure } from '../../admin-api/job-failure.ts'
import type { Job, JobItem } from '../../admin-api/jobs.ts'
import type { ExitCode } from '../../command-line/command-error.ts'
import { print, printJson, printNotice } from '../../command-line/terminal/output.ts'
import { formatSeconds } from '../../command-line/terminal/time-format.ts'
import { describeWaysToSucceed, formatWarmCoverage } from './coverage-text.ts'
import { formatSameCause, groupByCause, limitCauses } from './failure-cause.ts'
import { formatJobItemResult, formatOutcomeCounts } from './progress-text.ts'
import type { FinishedJob } from './watch.ts'

interface JobResultOptions {
  readonly json: boolean
  readonly details?: readonly string[]
  /** Leave out the roots of a successful warm that covers everything. */
  readonly isBrief?: boolean
}

/**
 * Prints a summary, each cause of failure, `details`, and what is not covered. With `json`, prints the job and
 * its failed items. Returns the exit code.
 * @throws CommandError if the output cannot be written
 */
export async function printJobResult(
  finished: FinishedJob,
  { json, details = [], isBrief = false }: JobResultOptions,
): Promise<ExitCode> {
  const { job, failedItems, isInterrupted } = finished
  const failure = findJobFailure(job)
  const coverage = formatWarmCoverage(job.coverage, {
    fullListCommand: `terramirror jobs show ${job.id}`,
    isBrief: isBrief && failure === undefined,
  })
  const advice = describeWaysToSucceed(failure, job.coverage)
  await (json
    ? printJson({ ...job, items: failedItems, next: null })
    : print([...formatResult(finished), ...details, ...coverage, ...advice]))
  return isInterrupted ? 130 : getJobExitCode(job)
}

export function getJobExitCode(job: Job): ExitCode {
  return findJobFailure(job) === undefined ? 0 : 1
}

function formatResult({ job, failedItems }: FinishedJob): string[] {
  const { kind, state, reason, progress, startedAt, finishedAt } = job
  const seconds = (Date.parse(finishedAt ?? '') - Date.parse(startedAt ?? '')) / 1000
  const span = Number.isNaN(seconds) ? '' : ` in ${formatSeconds(seconds)}`
  const isFailedWarm = kind === 'warm' && state === 'done' && findJobFailure(job) !== undefined
  return [
    `${kind} ${isFailedWarm ? 'failed' : state}${span}: ${formatOutcomeCounts(job)}; ${prettyBytes(progress.bytes)}`,
    ...(reason === undefined ? [] : [reason]),
    ...formatFailedItems(job, failedItems),
  ]
}

/** Leaves out what is listed as not covered or as a warning, with the file that needs it. */
function formatFailedItems({ id, kind, coverage }: Job, items: readonly JobItem[]): string[] {
  const listed = [...(coverage?.notCovered ?? []), ...(coverage?.warnings ?? [])]
  const listedNames = new Set(listed.map(({ item }) => item))
  const fullListCommand = `terramirror jobs show ${id} --outcome failed --all`
  const groups = groupByCause(items.filter(({ item }) => !listedNames.has(item)))
  const shown = limitCauses(groups)
  const lines = shown.flatMap(([first, ...others]) => [
    `  ${formatJobItemResult(kind, first)}`,
    ...formatSameCause(
      others.map(({ item }) => item),
      fullListCommand,
    ),
  ])
  const omitted = groups.flat().length - shown.flat().length
  return omitted === 0 ? lines : [...lines, `  and ${omitted} more: ${fullListCommand}`]
}

/**
 * Prints only the job's ID, for scripts, or the job as JSON.
 * @throws CommandError if the output cannot be written
 */
export async function printDetachedJob(job: Job, { json }: { readonly json: boolean }): Promise<void> {
  if (json) return printJson(job)
  await print(job.id)
  printNotice(`the job runs in the background: terramirror jobs watch ${job.id}`)
}
