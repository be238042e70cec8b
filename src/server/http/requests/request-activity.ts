import { AUTHENTICATION_ERROR_CODES, isMirrorError, type MirrorError } from '../../../base/errors.ts'
import { getOidcTokenHolderName, type OidcTokenHolder } from '../../../base/token-holder.ts'
import { DIAGNOSTIC_REQUEST_HEADER } from '../../../terraform/protocol/diagnostic-request.ts'
import { summarizeJwtError } from '../../../terraform/protocol/login.ts'
import { HiddenByPolicy } from '../../mirror/visibility/not-found-errors.ts'
import type { RejectedRequestSummary } from '../../operations/activity/activity-history.ts'
import type { ActivityRecorder } from '../../operations/activity/activity-recorder.ts'
import type { RequestLogContext } from './request-log-context.ts'
import type { FinishedRequest, RequestHistorySink } from './request-recorder.ts'
import { isGitUserAgent } from './user-agent.ts'

type Fields = Readonly<Record<string, string>>

/** The routes that clients request for the version that they chose, even if its archive is in their own cache. */
const CHOSEN_VERSION = /\/:version(?:\.json|\/download\/:os\/:arch)$/
const PROBE = DIAGNOSTIC_REQUEST_HEADER.toLowerCase()

/**
 * Turns requests into the history that operators see. A fetch is an archive download, or a request for its location.
 * For jobs with an OIDC token, download links name only the identity, so any request for a version's metadata counts
 * instead.
 */
export function createRequestHistorySink(
  activity: ActivityRecorder,
  isIdentity: (caller: string) => boolean,
): RequestHistorySink {
  const toActivityRequest = (fields: Fields, client = '') => ({
    item: formatItem(fields),
    caller: fields.caller ?? client,
    project: getOidcTokenHolderName(fields),
  })
  const classify = ({
    route,
    fields,
  }: Pick<RequestLogContext, 'route' | 'fields'>): 'fetched' | 'listed' | undefined => {
    if (fields.repository !== undefined) return route.endsWith('/git-upload-pack') ? 'fetched' : 'listed'
    if (fields.version === undefined) return formatItem(fields) === '' ? undefined : 'listed'
    if (fields.subject !== undefined || CHOSEN_VERSION.test(route)) return 'fetched'
    const isArchive = route.endsWith('/:filename') && !route.includes('/checksums/')
    return isArchive && !isIdentity(fields.caller ?? '') ? 'fetched' : undefined
  }
  return {
    ended(logContext, finished) {
      const { error, fields, client, outcome, id: requestId } = logContext
      const { status, complete, incoming } = finished
      const isServed = complete && status >= 200 && status < 400 && outcome !== 'negative'
      const kind = isServed && incoming.method !== 'HEAD' ? classify(logContext) : undefined
      if (kind !== undefined) activity[kind](toActivityRequest(fields, client), logContext.hidden)
      // If the response was served, the error only explains why it was stale.
      if (!isMirrorError(error) || isServed || !isNotable(error, fields, finished)) return
      const { caller, holder } = error.fields as { caller?: string; holder?: OidcTokenHolder }
      const request = toActivityRequest({ ...(caller && { caller }), ...holder, ...fields }, client)
      const token = fields.ignoredToken && { token: `treated as anonymous, because ${fields.ignoredToken}` }
      activity.rejected({ ...request, code: error.code, ...token, ...describeCause(error, holder), requestId })
    },
    repeated(response) {
      const kind = activity.recordsCallers && response.outcome !== 'negative' ? classify(response) : undefined
      return kind && ((client) => activity[kind](toActivityRequest(response.fields, client), response.hidden))
    },
  }
}

function formatItem({ provider, module, program, repository, version }: Fields): string {
  if (repository !== undefined) return `git::https://${repository}`
  return [provider ?? module ?? program, version].filter(Boolean).join(' ')
}

/**
 * False for scanners, disconnected clients, the failures that `doctor` provokes, and the first request of git and
 * browsers, which never has credentials.
 */
function isNotable(error: MirrorError, fields: Fields, { incoming: { headers }, status }: FinishedRequest): boolean {
  if (headers[PROBE] !== undefined) return false
  if (error.code === 'CREDENTIALS_MISSING')
    return !isGitUserAgent(headers['user-agent']) && !headers.accept?.includes('text/html')
  return status !== 0 && (formatItem(fields) !== '' || error.is(...AUTHENTICATION_ERROR_CODES, 'OVERLOADED'))
}

/** Details that only operators may see: the rule that hides an item, or the claim that got a token rejected. */
function describeCause(
  error: MirrorError,
  holder: OidcTokenHolder | undefined,
): Pick<RejectedRequestSummary, 'message' | 'rule' | 'token'> {
  const { code, message, cause } = error
  if (cause instanceof HiddenByPolicy) return { message: `it is ${cause.message}`, rule: cause.rule }
  const mismatch = code === 'TOKEN_REFUSED' && cause instanceof Error ? cause.message : ''
  const subject = holder?.subject ? `subject ${holder.subject}` : ''
  const token = [subject, mismatch.replaceAll(` for ${holder?.subject}`, '')].filter(Boolean).join(': ')
  return token === '' ? { message } : { message: summarizeJwtError(error), token }
}
