import {
  type ErrorCode,
  hasErrorCode,
  isMirrorError,
  isUpstreamVerificationError,
  isVerificationError,
  MirrorError,
} from '../../../base/errors.ts'
import { GIT_ERROR_PREFIX } from '../../../terraform/protocol/mirror-error.ts'
import type { RequestCaller } from '../../access/caller-authenticator.ts'
import { formatHttpReasonPhrase } from './reason-phrase.ts'

/** The HTTP status of each error code. No other file decides one. */
const STATUS: Readonly<Record<ErrorCode, number>> = {
  HOSTILE_INPUT: 400,
  INVALID_ADDRESS: 404,
  ORIGIN_NOT_ALLOWED: 404,
  ROUTE_NOT_FOUND: 404,
  METHOD_NOT_ALLOWED: 405,
  REQUEST_MISDIRECTED: 421,
  CREDENTIALS_MISSING: 401,
  TOKEN_UNKNOWN: 401,
  TOKEN_EXPIRED: 401,
  TOKEN_REVOKED: 401,
  TOKEN_REFUSED: 401,
  ISSUER_UNAVAILABLE: 503,
  SIGN_IN_FAILED: 400,
  LINK_INVALID: 403,
  LINK_EXPIRED: 403,
  AUTH_NOT_CONFIGURED: 403,
  PROVIDER_NOT_FOUND: 404,
  MODULE_NOT_FOUND: 404,
  VERSION_NOT_FOUND: 404,
  PLATFORM_NOT_FOUND: 404,
  SIGNATURE_NOT_FOUND: 404,
  NOT_CACHED: 404,
  NO_PROVIDER_SERVICE: 404,
  NO_MODULE_SERVICE: 404,
  UPSTREAM_UNREACHABLE: 502,
  UPSTREAM_TLS: 502,
  UPSTREAM_TIMEOUT: 504,
  UPSTREAM_STATUS: 502,
  UPSTREAM_RATE_LIMITED: 503,
  UPSTREAM_INVALID: 502,
  UPSTREAM_TOO_LARGE: 502,
  UPSTREAM_REFUSED: 502,
  MODULE_SOURCE_REFUSED: 502,
  MODULE_INVALID: 502,
  GIT_UNAVAILABLE: 503,
  PARENT_DENIED: 403,
  MIRROR_LOOP: 508,
  CHECKSUMS_INVALID: 502,
  CHECKSUM_MISSING: 502,
  CHECKSUM_MISMATCH: 502,
  SIGNATURE_INVALID: 502,
  SIGNATURE_MISSING: 502,
  SIGNATURE_REQUIRED: 502,
  KEY_UNREADABLE: 502,
  ORIGIN_KEY_UNUSABLE: 502,
  ARCHIVE_UNSAFE: 502,
  RELEASE_CHANGED: 502,
  REQUEST_INVALID: 400,
  EXPORT_UNVERIFIED: 422,
  UNAUTHORIZED: 401,
  ROLE_INSUFFICIENT: 403,
  CONFIGURATION_FILE_INVALID: 400,
  CONSTRAINT_INVALID: 400,
  ITEM_NOT_FOUND: 404,
  JOB_CANCELLED: 409,
  JOB_REQUEST_LOST: 500,
  JOB_UNFINISHED: 503,
  WARM_FAILED: 422,
  EXPORT_INCOMPLETE: 422,
  IMPORT_FAILED: 422,
  TOO_MANY_JOBS: 503,
  ACCEPT_REQUIRED: 409,
  ITEM_BANNED: 403,
  VERSION_EXISTS: 409,
  STORAGE_FULL: 507,
  STORAGE_FAILED: 500,
  BUCKET_UNAVAILABLE: 503,
  BUCKET_REFUSED: 503,
  BUCKET_RECORD_INVALID: 503,
  ITEM_PURGED: 503,
  CONFIGURATION: 500,
  MODULE_PENDING: 503,
  OVERLOADED: 503,
  OUT_OF_MEMORY: 503,
  PROGRAM_MISSING: 503,
  SHUTTING_DOWN: 503,
}

/** The status of a rejection if the client would retry after any 5xx and hide the cause. */
const NON_RETRIED_STATUS = 422

/** Terraform sleeps for the whole of Retry-After, however long it is. */
const MAX_RETRY_AFTER_S = 3

/** The response to a failed request. */
export interface ErrorResponse {
  readonly status: number
  /** Follows the status code in the status line. It is the only part of a failed response that clients print. */
  readonly reasonPhrase: string
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
}

/** True if the error means "not found here", so that clients may try another source. */
export function mapsToHttp404(error: unknown): error is MirrorError {
  return isMirrorError(error) && STATUS[error.code] === 404
}

/** Undefined if the text is not an error code. */
export function findHttpStatusOfCode(text: string): number | undefined {
  return Object.hasOwn(STATUS, text) ? STATUS[text as ErrorCode] : undefined
}

/** The JSON body of an error response. */
export interface ErrorResponseBody {
  /** What happened, why, and what to do, for people. */
  readonly error: string
  /** A code of `errors.ts`, or `UNEXPECTED`. */
  readonly code: string
  readonly subcode?: string
  readonly problems?: string[]
  readonly unknown?: string[]
  readonly hint?: string
  readonly base_url?: string
  readonly upstream_url?: string
  readonly upstream_status?: number
  readonly expired_at?: string
  readonly identity_rank?: number
  readonly request_id: string
}

/** The JSON body for any error. The message of an unexpected error is omitted, because it may contain anything. */
export function toErrorResponseBody(error: unknown, requestId: string): ErrorResponseBody {
  if (!isMirrorError(error)) {
    const message = `an unexpected error; search the mirror's log for request ${requestId}`
    return { error: message, code: 'UNEXPECTED', request_id: requestId }
  }
  const fields: Record<string, unknown> = { ...error.fields }
  const { subcode, problems, unknown, hint, baseUrl, upstreamUrl, upstreamStatus, expiredAt, identityRank } = fields
  return {
    error: error.message,
    code: error.code,
    ...(typeof subcode === 'string' ? { subcode } : {}),
    ...(Array.isArray(problems) ? { problems } : {}),
    ...(Array.isArray(unknown) ? { unknown } : {}),
    ...(typeof hint === 'string' ? { hint } : {}),
    ...(typeof baseUrl === 'string' ? { base_url: baseUrl } : {}),
    ...(typeof upstreamUrl === 'string' && upstreamUrl !== '' ? { upstream_url: upstreamUrl } : {}),
    ...(typeof upstreamStatus === 'number' ? { upstream_status: upstreamStatus } : {}),
    ...(typeof expiredAt === 'string' ? { expired_at: expiredAt } : {}),
    ...(typeof identityRank === 'number' ? { identity_rank: identityRank } : {}),
    request_id: requestId,
  }
}

export interface ErrorResponseOptions {
  readonly caller?: RequestCaller | undefined
  /** The client retries after any 5xx. */
  readonly retriesServerErrors?: boolean
  /** The client prints a body of plain text, but no JSON. */
  readonly printsText?: boolean
}

/** The response for any error; a bug is a 500. */
export function toErrorResponse(
  error: unknown,
  requestId: string,
  { caller, retriesServerErrors = false, printsText = false }: ErrorResponseOptions = {},
): ErrorResponse {
  const errorBody = toErrorResponseBody(caller?.view.filter?.isEnforced ? withoutTotals(error) : error, requestId)
  const body = printsText ? `${GIT_ERROR_PREFIX}${errorBody.error}\n` : JSON.stringify(errorBody)
  const status = toHttpStatus(error, retriesServerErrors)
  const cause = isMirrorError(error) ? errorBody.error : `request ${requestId}`
  return {
    status,
    reasonPhrase: formatHttpReasonPhrase(status, `${errorBody.code}: ${cause}`),
    headers: {
      'Content-Type': printsText ? 'text/plain; charset=utf-8' : 'application/json',
      'Content-Length': String(Buffer.byteLength(body)),
      'Cache-Control': 'no-store',
      ...(status === 401 ? { 'WWW-Authenticate': formatAuthChallenges(errorBody.code) } : {}),
      ...(status === 405 ? { Allow: allowedMethods(error) } : {}),
      ...(status === 503 ? { 'Retry-After': String(retryAfterSeconds(error)) } : {}),
      ...(status === 404 ? { 'Terramirror-Cache': 'negative' } : {}),
    },
    body,
  }
}

/** The totals of the cache would show what other teams have fetched. */
function withoutTotals(error: unknown): unknown {
  if (!hasErrorCode(error, 'STORAGE_FULL')) return error
  const message = 'this mirror has no space left; its operator can find the details in the log'
  return new MirrorError('STORAGE_FULL', message, error.fields)
}

function toHttpStatus(error: unknown, retriesServerErrors: boolean): number {
  if (!isMirrorError(error)) return 500
  const isRejected = isVerificationError(error) || isUpstreamVerificationError(error)
  return retriesServerErrors && isRejected ? NON_RETRIED_STATUS : STATUS[error.code]
}

/** Basic makes browsers and git prompt for a password. The admin API does not accept it. */
function formatAuthChallenges(code: string): string {
  return `${code === 'UNAUTHORIZED' ? '' : 'Basic realm="Terramirror", '}Bearer realm="Terramirror"`
}

function allowedMethods(error: unknown): string {
  const allowed = hasErrorCode(error, 'METHOD_NOT_ALLOWED') ? error.fields.allow : undefined
  return allowed ?? 'GET, HEAD'
}

function retryAfterSeconds(error: unknown): number {
  return Math.min(MAX_RETRY_AFTER_S, Math.max(1, Math.ceil(getRetryDelayMs(error) / 1_000)))
}

function getRetryDelayMs(error: unknown): number {
  if (!isMirrorError(error)) return 1_000
  if (error.is('UPSTREAM_RATE_LIMITED')) return error.fields.retryAfterMs
  return error.is('MODULE_PENDING') ? 2_000 : 1_000
}
