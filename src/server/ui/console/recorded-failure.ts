import type { DeepReadonly } from '../../../admin-api/common.ts'
import type { ExplainFinding, ExplainResult } from '../../../admin-api/explain.ts'
import type { ActivityHistory, RejectedRequestSummary } from '../../operations/activity/activity-history.ts'
import { sortActivityByLatestRequest } from '../../operations/activity/activity-log.ts'
import { getCatalogItemPlatform, isCatalogItemCached } from '../../operations/catalog/catalog-entry.ts'
import { type ConsoleItem, isAboutItem } from './console-item.ts'
import { getWorstExplainFindingSeverity, isVerificationFailure } from './explanation-steps.ts'

type Explanation = DeepReadonly<ExplainResult>
type History = Pick<ActivityHistory, 'rejections' | 'fetches'>

const PLATFORM = /(?:darwin|freebsd|linux|netbsd|openbsd|solaris|windows)_[a-z\d]+/

/** An explanation forgets a failed verification soon, and the item would then look as if nobody had requested it. */
export function addRecordedVerificationFailure(
  explanation: Explanation,
  subject: ConsoleItem,
  history: History,
): Explanation {
  const { findings } = explanation
  const last = findStandingFailure(explanation, subject, history)
  if (last === undefined) return explanation
  const finding = { about: 'release', text: last.message, code: last.code }
  if (last.code === 'RELEASE_CHANGED') {
    if (findings.some(isChange)) return explanation
    const summary = `${last.item} was offered with different content, and has not been compared with its origin since.`
    return { ...explanation, summary, findings: [...findings, { ...finding, verdict: 'changed' }] }
  }
  if (getWorstExplainFindingSeverity(findings) === 'bad') return explanation
  const summary = `${last.item} failed verification when it was last requested (${last.code}).`
  return { ...explanation, summary, findings: [...findings, { ...finding, verdict: 'refused' }] }
}

/** The latest failed verification or change of an item in the history, unless its cause has ended. */
export function findStandingFailure(
  explanation: Explanation,
  subject: ConsoleItem,
  history: History,
): RejectedRequestSummary | undefined {
  // An address with cached versions is served, whatever became of one version.
  const isServedAddress = subject.kind !== 'repository' && !subject.version && subject.cached.items.length > 0
  if (isServedAddress) return undefined
  const rejections = sortActivityByLatestRequest(history.rejections.filter((each) => isAboutItem(subject, each)))
  const change = rejections.find(({ code }) => code === 'RELEASE_CHANGED')
  const standingChange = change && isChangeStanding(change, explanation) ? change : undefined
  const failure = rejections.find(isVerificationFailure)
  if (failure === undefined) return standingChange
  // The archive of a republished version does not match the frozen checksum.
  if (change !== undefined && failure.code === 'CHECKSUM_MISMATCH' && !wasAcceptedBefore(failure, change, explanation))
    return standingChange
  return hasSucceededSince(failure, subject, history) ? standingChange : failure
}

/** True if the item was cached or served after a request for it had failed. */
export function hasSucceededSince(
  { code, message, lastAt }: RejectedRequestSummary,
  subject: ConsoleItem,
  { fetches }: Pick<ActivityHistory, 'fetches'>,
): boolean {
  const { items, lastUsedAt } = subject.cached
  const cached = items.filter(isCatalogItemCached)
  const [platform] = PLATFORM.exec(message) ?? []
  if (isVerificationFailure({ code }) && cached.length > 0) {
    // What fails verification is not cached. So its presence is proof, and needs no clocks to agree.
    if (subject.kind === 'module') return true
    if (platform !== undefined) return cached.some((item) => getCatalogItemPlatform(item) === platform)
  }
  // A caller that got only the metadata says nothing about an archive.
  const isAboutArchive = platform !== undefined || code.startsWith('STORAGE_')
  const proofs = fetches.filter((each) => isAboutItem(subject, each) && !(isAboutArchive && each.unconfirmed))
  const wasFetched = proofs.some((each) => each.lastAt > lastAt)
  return wasFetched || lastUsedAt > lastAt || cached.some(({ cachedAt }) => cachedAt > lastAt)
}

/**
 * An explanation knows what origins have changed. A conflict with an import or a bucket is only in the history, and
 * stands until the first copy is replaced or the origin confirms it.
 */
function isChangeStanding({ lastAt }: RejectedRequestSummary, { findings }: Explanation): boolean {
  if (findings.some(isChange)) return true
  const isConfirmed = findConfirmedAt('origin', findings) >= lastAt
  return findConfirmedAt('release', findings) < lastAt && !isConfirmed
}

/** True if the changed files had already replaced the first copy when a download failed. */
function wasAcceptedBefore(
  failure: RejectedRequestSummary,
  change: RejectedRequestSummary,
  { findings }: Explanation,
): boolean {
  const recordedAt = findConfirmedAt('release', findings)
  return change.lastAt <= recordedAt && recordedAt < failure.lastAt
}

/** The time of the good finding about a topic. Without one it is NaN, which is neither before nor after any time. */
function findConfirmedAt(topic: 'origin' | 'release', findings: Explanation['findings']): number {
  const finding = findings.find(({ about, verdict, at }) => about === topic && verdict === 'ok' && at !== undefined)
  return Date.parse(finding?.at ?? '')
}

function isChange({ verdict, code }: DeepReadonly<ExplainFinding>): boolean {
  return verdict === 'changed' && code === 'RELEASE_CHANGED'
}
