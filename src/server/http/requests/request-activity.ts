import {
  AUTHENTICATION_ERROR_CODES,
  isMirrorError,
  isNotFoundAtOriginError,
  type MirrorError,
} from '../../../base/errors.ts'
import { canLinkNameHolder, getOidcTokenHolderName, type OidcTokenHolder } from '../../../base/token-holder.ts'
import { DIAGNOSTIC_REQUEST_HEADER } from '../../../terraform/protocol/diagnostic-request.ts'
import { summarizeJwtError } from '../../../terraform/protocol/login.ts'
import { HiddenByPolicy } from '../../mirror/visibility/not-found-errors.ts'
import type { RejectedRequestSummary } from '../../operations/activity/activity-history.ts'
import type { ActivityRecorder } from '../../operations/activity/activity-recorder.ts'
import type { RequestLogContext } from './request-log-context.ts'
import type { FinishedRequest, RequestHistorySink } from './request-recorder.ts'
import { isGitUserAgent, isTerramirrorUserAgent } from './user-agent.ts'

type Fields = Readonly<Record<string, string>>
type ServedRequestKind = 'downloaded' | 'chose' | 'listed'
type RoutedRequest = Pick<RequestLogContext, 'route' | 'fields' | 'gitPack'>

/** The routes that clients request for the version that they chose, even if its archive is in their own cache. */
const CHOSEN_VERSION = /\/:version(?:\.json|\/download\/:os\/:arch)$/
const FILE = '/:filename'
const GIT_UPLOAD_PACK = '/git-upload-pack'
const PROBE = DIAGNOSTIC_REQUEST_HEADER.toLowerCase()
/** With this range, `exec` and sidecars report that they used their own copy of an archive. */
const USE_REPORT_RANGE = 'bytes=0-0'

/** Turns requests into the history that operators see. */
export function createRequestHistorySink(activity: ActivityRecorder): RequestHistorySink {
  const toActivityRequest = (fields: Fields, client = '') => ({
    item: formatItem(fields),
    caller: fields.caller ?? client,
    project: getOidcTokenHolderName(fields),
  })
  const recordServed = (
    kind: ServedRequestKind,
    client: string | undefined,
    { fields, hidden, isRelayed = false }: { fields: Fields; hidden?: string | undefined; isRelayed?: boolean },
  ) => {
    const request = toActivityRequest(fields, client)
    if (kind === 'listed') activity.listed(request, hidden)
    else if (kind === 'chose') activity.chose(request, { isMetadataOnly: wouldDownloadNameCaller(fields) })
    else activity.downloaded(request, { isRelayed })
  }
  return {
    ended(logContext, finished) {
      const { error, fields, client, id: requestId } = logContext
      const { method, headers } = finished.incoming
      const isServed = wasServed(logContext, finished)
      const kind = method === 'HEAD' ? undefined : classify(logContext)
      const details = { fields, hidden: logContext.hidden, isRelayed: isTerramirrorUserAgent(headers['user-agent']) }
      if (isServed && kind !== undefined) recordServed(kind, client, details)
      if (!isServed && isNeededToInstall(logContext) && method !== 'HEAD' && headers.range !== USE_REPORT_RANGE)
        activity.downloadFailed(toActivityRequest(fields, client), performance.now() - logContext.startedAt)
      // If the response was served, the error only explains why it was stale.
      if (!isMirrorError(error) || isServed || !isNotable(error, fields, finished)) return
      const { caller, holder } = error.fields as { caller?: string; holder?: OidcTokenHolder }
      const request = toActivityRequest({ ...(caller && { caller }), ...holder, ...fields }, client)
      const token = fields.ignoredToken && { token: `treated as anonymous, because ${fields.ignoredToken}` }
      const needed = { constraint: fields.constraint, platform: fields.platform }
      const cause = describeCause(error, holder)
      activity.rejected({ ...request, ...needed, code: error.code, ...token, ...cause, requestId })
    },
    repeated(response) {
      const kind = activity.recordsCallers && response.outcome !== 'negative' ? classify(response) : undefined
      return kind && ((client) => recordServed(kind, client, response))
    },
  }
}

/** What it means if a request is served. */
function classify(request: RoutedRequest): ServedRequestKind | undefined {
  const { route, fields, gitPack } = request
  if (route.endsWith(GIT_UPLOAD_PACK)) return gitPack === undefined ? 'chose' : 'downloaded'
  if (fields.version === undefined) return formatItem(fields) === '' ? undefined : 'listed'
  if (route.endsWith(FILE) && !route.includes('/checksums/')) return 'downloaded'
  // A link may be unable to name the holder of an OIDC token, so any request for a version's metadata counts.
  return fields.subject !== undefined || CHOSEN_VERSION.test(route) ? 'chose' : undefined
}

/** Clients send no token for a download, so only a signed link can name a holder. Anonymous callers get no links. */
function wouldDownloadNameCaller(fields: Fields): boolean {
  const holder = getOidcTokenHolderName(fields)
  if (holder === '') return true
  return fields.caller !== undefined && canLinkNameHolder(holder)
}

/** True for an archive, the checksums that a client verifies it with, and the objects of a repository. */
function isNeededToInstall({ route, fields }: RoutedRequest): boolean {
  if (route.endsWith(GIT_UPLOAD_PACK)) return fields.repository !== undefined
  return route.endsWith(FILE) && fields.version !== undefined
}

function wasServed({ route, outcome, error }: RequestLogContext, { status, complete }: FinishedRequest): boolean {
  // Git gets some errors inside a successful response.
  if (error !== undefined && route.endsWith(GIT_UPLOAD_PACK)) return false
  return complete && status >= 200 && status < 400 && outcome !== 'negative'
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
  // Under a policy, the caller is not told whether an item is missing or hidden.
  if (isNotFoundAtOriginError(error) && isNotFoundAtOriginError(cause)) return { message: cause.message }
  const mismatch = code === 'TOKEN_REFUSED' && cause instanceof Error ? cause.message : ''
  const subject = holder?.subject ? `subject ${holder.subject}` : ''
  const token = [subject, mismatch.replaceAll(` for ${holder?.subject}`, '')].filter(Boolean).join(': ')
  return token === '' ? { message } : { message: summarizeJwtError(error), token }
}
