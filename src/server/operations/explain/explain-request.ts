import type { DeepReadonly } from '../../../admin-api/common.ts'
import type { ExplainFinding, ExplainResult } from '../../../admin-api/explain.ts'
import { endSentence } from '../../../base/end-sentence.ts'
import { hasErrorCode, MirrorError } from '../../../base/errors.ts'
import { hasGitSourcePrefix } from '../../../terraform/protocol/repository-address.ts'
import type { ActivityHistory, RejectedRequestSummary } from '../activity/activity-history.ts'

type Explanation = DeepReadonly<ExplainResult>

/** @throws MirrorError `ITEM_NOT_FOUND` for an unknown policy */
export type ExplainItem = (address: string, version: string | undefined, policy?: string) => Promise<Explanation>

export const UNKNOWN_REQUEST_REASON =
  'The history keeps only the IDs of recent requests that clients saw fail, and a sidecar has IDs of its own.'

export function listRequestIds({ requestId, earlierIds = [] }: RejectedRequestSummary): string[] {
  return [requestId, ...earlierIds].filter(Boolean)
}

/** The setting that hid the item of a rejected request, such as `policies.payments.versions`. */
export function findHidingRule({ rule, message }: Pick<RejectedRequestSummary, 'rule' | 'message'>) {
  return rule === undefined ? undefined : /hidden by (\S+):/.exec(message)?.[1]
}

/** Undefined for a setting of the global policy, and for an imported ban. */
export function findPolicyOfRule(rule: string): string | undefined {
  return /^policies\.(.+)\.\w+$/.exec(rule)?.[1]
}

/**
 * Explains why a request failed, and then the present state of its item for that caller.
 * @throws MirrorError `ITEM_NOT_FOUND`, or any error of `explain`
 */
export async function explainRejectedRequest(
  id: string,
  { rejections }: ActivityHistory,
  explain: ExplainItem,
): Promise<Explanation> {
  const rejection = rejections.find((each) => listRequestIds(each).includes(id.toLowerCase()))
  if (rejection === undefined) {
    const advice = 'Search the log of the mirror, replica or sidecar that responded.'
    const message = `the history has no request ${id}. ${UNKNOWN_REQUEST_REASON} ${advice}`
    throw new MirrorError('ITEM_NOT_FOUND', message, { item: 'request' })
  }
  const { item, message, code } = rejection
  const cause = endSentence(`The request failed with ${code}: ${message}`)
  const finding = describeRequest(rejection, id)
  if (item === '') return { address: '', version: null, summary: cause, findings: [finding] }
  const rule = findHidingRule(rejection)
  const now = await explainUnderRule(getRequestedName(rejection), rule, explain)
  const isUnchanged = rule !== undefined && now.findings.some((each) => each.rule === rule && !each.isPartial)
  return { ...now, summary: isUnchanged ? cause : `${cause} Now: ${now.summary}`, findings: [finding, ...now.findings] }
}

/** The item of a rejected request, with the ref that `exec` needed of a repository. */
function getRequestedName({ item, constraint }: RejectedRequestSummary): string {
  return hasGitSourcePrefix(item) && constraint !== undefined ? `${item} ${constraint}` : item
}

/** Explains an item for the callers to whom `rule` applies. `name` is a full address with an optional version. */
export async function explainUnderRule(
  name: string,
  rule: string | undefined,
  explain: ExplainItem,
): Promise<Explanation> {
  const [address = '', version] = name.split(' ')
  const policy = findPolicyOfRule(rule ?? '')
  try {
    return await explain(address, version, policy)
  } catch (error) {
    const isPolicyGone = policy !== undefined && hasErrorCode(error, 'ITEM_NOT_FOUND')
    if (!isPolicyGone) throw error
    return await explain(address, version)
  }
}

function describeRequest(rejection: RejectedRequestSummary, id: string): ExplainFinding {
  const { caller, project, token, code, lastAt, requestId } = rejection
  const sentences = [
    `The caller was ${project || caller || 'not recorded'}.`,
    token && `Its token: ${token}.`,
    requestId !== id.toLowerCase() && 'The same request failed again, and its latest time and message are shown.',
  ]
  const text = sentences.filter(Boolean).join(' ')
  return { about: 'request', verdict: 'refused', text, code, at: new Date(lastAt).toISOString() }
}
