import type { Job, JobItem, JobItemOutcome } from '../../admin-api/jobs.ts'
import { describeVerifiedItem, summarizeVerification } from '../../admin-api/verify-summary.ts'

/** The operations that have an outcome for each item. */
export type JobOrImportKind = Job['kind'] | 'import'

const OUTCOME_LABELS: Readonly<Record<JobOrImportKind, Readonly<Record<JobItemOutcome, string>>>> = {
  warm: {
    done: 'fetched',
    held: 'already cached',
    notPublished: 'not published',
    refused: 'refused',
    failed: 'failed',
  },
  verify: {
    done: 'checked',
    held: 'skipped',
    notPublished: 'no longer published',
    refused: 'refused',
    failed: 'failed',
  },
  import: {
    done: 'imported',
    held: 'already cached',
    notPublished: 'not published',
    refused: 'refused',
    failed: 'not imported',
  },
}

export function isFailedJobItemOutcome(outcome: JobItemOutcome | null): boolean {
  return outcome === 'notPublished' || outcome === 'refused' || outcome === 'failed'
}

export function isJobItemFailedOrRepaired({ outcome, reason }: JobItem): boolean {
  return isFailedJobItemOutcome(outcome) || (outcome === 'done' && reason !== undefined)
}

/** For example, `33 fetched, 5 already cached, 2 failed`. */
export function formatOutcomeCounts(
  job: Pick<Job, 'state' | 'outcomes' | 'archives'> & { kind: JobOrImportKind },
): string {
  const verified = summarizeVerification(job)
  if (verified !== undefined) return verified
  const { kind, state, outcomes } = job
  const labels = OUTCOME_LABELS[kind]
  const order = ['done', 'held', 'notPublished', 'refused', 'failed'] as const
  const parts = order.flatMap((outcome) => (outcomes[outcome] > 0 ? `${outcomes[outcome]} ${labels[outcome]}` : []))
  if (parts.length > 0) return parts.join(', ')
  return state === 'done' ? 'nothing to do' : 'nothing yet'
}

/** One line with the item, its outcome and the reason. */
export function formatJobItemResult(
  kind: JobOrImportKind,
  { item, outcome, reason, code, archives }: Omit<JobItem, 'bytes'>,
): string {
  const label = outcome === null ? 'not decided' : OUTCOME_LABELS[kind][outcome]
  const what = kind === 'verify' && outcome === 'done' ? describeVerifiedItem({ archives }) : label
  const why = reason === undefined ? '' : `: ${reason}`
  return `${item}: ${what}${why}${code === undefined ? '' : ` (${code})`}`
}
