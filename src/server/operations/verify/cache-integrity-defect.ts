import type { JobItemResult } from '../jobs/job.ts'

/** A problem of a file or record, and whether it was repaired. */
export interface CacheIntegrityDefect {
  readonly item: string
  readonly isRepaired: boolean
  readonly text: string
  readonly code?: string | undefined
}

/** One sentence for all problems. Those that could not be repaired come first. */
export function defectsToItemResult(defects: readonly CacheIntegrityDefect[]): JobItemResult {
  const [first, ...more] = defects.toSorted((a, b) => Number(a.isRepaired) - Number(b.isRepaired))
  if (first === undefined) return { outcome: 'done' }
  const reason = more.length === 0 ? first.text : `${first.text} (and ${more.length} more)`
  return {
    outcome: first.isRepaired ? 'done' : 'failed',
    reason,
    ...(first.code === undefined ? {} : { code: first.code }),
  }
}

/** Adds the number of intact archives to the result for some cached files, and whether those files were repaired. */
export function withArchiveCounts(result: JobItemResult, intact: number): JobItemResult {
  const isRepaired = result.outcome === 'done' && result.reason !== undefined
  return { ...result, archives: { intact, repaired: Number(isRepaired) } }
}
