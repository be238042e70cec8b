import type { DeepReadonly } from '../../../admin-api/common.ts'
import type { ExplainResult } from '../../../admin-api/explain.ts'
import type { ActivityHistory } from '../../operations/activity/activity-history.ts'
import { sortActivityByLatestRequest } from '../../operations/activity/activity-log.ts'
import { type ConsoleItem, isAboutItem } from './console-item.ts'
import { getWorstExplainFindingSeverity, isVerificationFailure } from './explanation-steps.ts'

/** An explanation forgets a failed verification soon, and the item would then look as if nobody had requested it. */
export function addRecordedVerificationFailure(
  explanation: DeepReadonly<ExplainResult>,
  subject: ConsoleItem,
  { rejections, fetches }: ActivityHistory,
): DeepReadonly<ExplainResult> {
  const { findings } = explanation
  if (subject.cached.items.length > 0 || getWorstExplainFindingSeverity(findings) === 'bad') return explanation
  const failures = rejections.filter((each) => isAboutItem(subject, each) && isVerificationFailure(each))
  const [last] = sortActivityByLatestRequest(failures)
  if (last === undefined || fetches.some((each) => isAboutItem(subject, each) && each.lastAt > last.lastAt))
    return explanation
  const finding = { about: 'release', verdict: 'refused', text: last.message, code: last.code } as const
  const summary = `${last.item} failed verification when it was last requested (${last.code}).`
  return { ...explanation, summary, findings: [...findings, finding] }
}
