import prettyBytes from 'pretty-bytes'
import { findJobFailure } from '../../admin-api/job-failure.ts'
import type { Job } from '../../admin-api/jobs.ts'
import type { ExitCode } from '../../command-line/command-error.ts'
import { print, printJson, printNotice } from '../../command-line/terminal/output.ts'
import { formatSeconds } from '../../command-line/terminal/time-format.ts'
import { formatWarmCoverage } from './coverage-text.ts'
import { formatJobItemResult, formatOutcomeCounts } from './progress-text.ts'
import type { FinishedJob } from './watch.ts'

/** A longer list would scroll the summary away. `jobs show` lists everything. */
const MAX_SHOWN = 50

/**
 * Prints a summary, each failure with its reason, `details`, and what is not covered. With `json`, prints the job and
 * its failed items. Returns the exit code.
 * @throws CommandError if the output cannot be written
 */
export async function printJobResult(
  finished: FinishedJob,
  { json, details = '' }: { readonly json: boolean; readonly details?: string },
): Promise<ExitCode> {
  const { job, failedItems, isInterrupted } = finished
  const coverage = formatWarmCoverage(job.coverage, `terramirror jobs show ${job.id}`)
  await (json
    ? printJson({ ...job, items: failedItems, next: null })
    : print(formatResult(finished) + details + coverage))
  return isInterrupted ? 130 : getJobExitCode(job)
}

/** 0 if the job is done and no item failed, apart from optional ones. Only `warm --strict` itself is stricter. */
export function getJobExitCode(job: Job): ExitCode {
  return findJobFailure(job) === undefined ? 0 : 1
}

function formatResult({ job, failedItems: failures }: FinishedJob): string {
  // These are listed as not covered, with the file that needs them.
  const listedAsNotCovered = new Set(job.coverage?.notCovered.map(({ item }) => item))
  const remaining = failures.filter(({ item }) => !listedAsNotCovered.has(item))
  const { id, kind, state, reason, progress, startedAt, finishedAt } = job
  const seconds = (Date.parse(finishedAt ?? '') - Date.parse(startedAt ?? '')) / 1000
  const span = Number.isNaN(seconds) ? '' : ` in ${formatSeconds(seconds)}`
  const lines = [
    `${kind} ${state}${span}: ${formatOutcomeCounts(job)}; ${prettyBytes(progress.bytes)}`,
    ...(reason === undefined ? [] : [reason]),
    ...remaining.slice(0, MAX_SHOWN).map((item) => `  ${formatJobItemResult(kind, item)}`),
  ]
  if (remaining.length > MAX_SHOWN) {
    lines.push(`  and ${remaining.length - MAX_SHOWN} more: terramirror jobs show ${id} --outcome failed --all`)
  }
  return `${lines.join('\n')}\n`
}

/**
 * Prints only the job's ID, for scripts, or the job as JSON.
 * @throws CommandError if the output cannot be written
 */
export async function printDetachedJob(job: Job, { json }: { readonly json: boolean }): Promise<void> {
  if (json) return printJson(job)
  await print(`${job.id}\n`)
  printNotice(`the job runs in the background: terramirror jobs watch ${job.id}`)
}
