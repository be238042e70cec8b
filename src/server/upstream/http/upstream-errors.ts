import { getErrorMessage, isMirrorError, MirrorError } from '../../../base/errors.ts'
import { redactUrl } from '../../../base/redaction.ts'
import { AddressRefused } from './address-guard.ts'
import { blockedUrlError } from './outbound-url-guard.ts'

/** Why a request is retried; the label of a metric. */
export type UpstreamRetryReason = 'connection' | 'timeout' | 'torn' | 'status' | 'rate-limit'

/** An attempt failed, but the next one may succeed. `failure` is the error to throw if there is no next one. */
export class AttemptFailed extends Error {
  override readonly name = 'AttemptFailed'
  readonly failure: MirrorError
  readonly reason: UpstreamRetryReason
  /** How long the upstream asked us to wait. */
  readonly retryAfterMs: number | undefined

  constructor(failure: MirrorError, reason: UpstreamRetryReason, retryAfterMs?: number) {
    super(failure.message, { cause: failure })
    this.failure = failure
    this.reason = reason
    this.retryAfterMs = retryAfterMs
  }
}

/** Our own time limit expired while we waited for the upstream. */
export class WaitExceeded extends Error {
  override readonly name = 'WaitExceeded'
  readonly afterMs: number

  constructor(message: string, afterMs: number) {
    super(message)
    this.afterMs = afterMs
  }
}

export interface UpstreamErrorContext {
  readonly url: URL
  readonly signal: AbortSignal
}

/**
 * Converts any error of a request or a body: to `AttemptFailed` if another attempt makes sense, else to `MirrorError`.
 * If the signal was aborted with a MirrorError, that is the result.
 */
export function toUpstreamError(error: unknown, context: UpstreamErrorContext): AttemptFailed | MirrorError {
  if (context.signal.aborted) return abortedUpstreamRequestError(context, error)
  if (error instanceof AttemptFailed || isMirrorError(error)) return error
  if (error instanceof AddressRefused) return blockedUrlError(context.url, error.reason, error)
  const code = getErrorCode(error)
  if (lacksSecureRenegotiation(error)) {
    const message = `${context.url.host}, or a firewall in between, does not support secure renegotiation (RFC 5746); to connect anyway, set upstream.allowLegacyTls`
    return new MirrorError('UPSTREAM_TLS', message, toUpstreamErrorFields(context.url))
  }
  if (code === 'UND_ERR_PRX_TLS' || certificateCodes.test(code)) return certificateFailure(error, context.url)
  if (error instanceof WaitExceeded || timeoutCodes.has(code)) return timeoutFailure(error, context.url)
  const proxyStatus = parseProxyStatus(error)
  if (proxyStatus !== undefined) return proxyFailure(error, proxyStatus, context.url)
  if (code === 'UND_ERR_HEADERS_OVERFLOW')
    return invalidUpstreamResponseError(context.url, 'its headers are too large', error)
  return new AttemptFailed(unreachableError(context.url, describeError(error), error), 'connection')
}

/** True for the handshake error that `upstream.allowLegacyTls` avoids. */
export function lacksSecureRenegotiation(error: unknown): boolean {
  return String(error).includes('unsafe legacy renegotiation disabled')
}

/** The error for a response that violates HTTP or the protocol. */
export function invalidUpstreamResponseError(
  url: URL,
  reason: string,
  cause?: unknown,
): MirrorError<'UPSTREAM_INVALID'> {
  const fields = toUpstreamErrorFields(url)
  return new MirrorError(
    'UPSTREAM_INVALID',
    `The response from ${fields.upstreamUrl} is not usable: ${reason}`,
    { ...fields, reason },
    cause,
  )
}

export function responseTooLargeError(url: URL, maxBytes: number): MirrorError<'UPSTREAM_TOO_LARGE'> {
  const fields = toUpstreamErrorFields(url)
  const message = `The response from ${fields.upstreamUrl} is larger than the limit of ${maxBytes} bytes`
  return new MirrorError('UPSTREAM_TOO_LARGE', message, { ...fields, maxBytes })
}

/** The retryable error for a body that ended early. */
export function truncatedResponseError(url: URL, detail: string, cause?: unknown): AttemptFailed {
  return new AttemptFailed(unreachableError(url, detail, cause), 'torn')
}

/** The error for an aborted caller: the reason of its signal if that is a MirrorError, else `UPSTREAM_TIMEOUT`. */
export function abortedUpstreamRequestError({ url, signal }: UpstreamErrorContext, cause?: unknown): MirrorError {
  const reason: unknown = signal.reason
  if (isMirrorError(reason)) return reason
  const fields = toUpstreamErrorFields(url)
  const why = isCanceled(signal)
    ? 'was abandoned before it responded'
    : 'did not respond completely within the time limit'
  const last = cause instanceof AttemptFailed ? ` (previous attempt: ${cause.message})` : ''
  return new MirrorError('UPSTREAM_TIMEOUT', `${fields.upstreamUrl} ${why}${last}`, fields, cause ?? reason)
}

/** True if the mirror no longer wants a response. Unlike an expired time limit, that says nothing about the origin. */
export function isCanceled({ aborted, reason }: AbortSignal): boolean {
  const isDeadline = reason instanceof DOMException && reason.name === 'TimeoutError'
  return aborted && !isDeadline
}

/** Host and redacted URL: the fields that most upstream errors share. */
export function toUpstreamErrorFields(url: URL): { host: string; upstreamUrl: string } {
  return { host: url.host, upstreamUrl: redactUrl(url) }
}

const timeoutCodes = new Set([
  'UND_ERR_CONNECT_TIMEOUT',
  'UND_ERR_HEADERS_TIMEOUT',
  'UND_ERR_BODY_TIMEOUT',
  'ETIMEDOUT',
])

// OpenSSL's X509_V_ERR names as Node spells them.
const certificateCodes =
  /^(ERR_TLS_CERT_|CERT_|CRL_|UNABLE_TO_|SELF_SIGNED_|DEPTH_ZERO_|INVALID_CA|INVALID_PURPOSE|PATH_LENGTH_|HOSTNAME_MISMATCH|ERROR_IN_CERT)/

function certificateFailure(error: unknown, url: URL): MirrorError {
  const fields = toUpstreamErrorFields(url)
  const subject = getErrorCode(error) === 'UND_ERR_PRX_TLS' ? `the proxy for ${url.host}` : url.host
  const message =
    `The certificate of ${subject} is not trusted: ${describeError(error)} (${fields.upstreamUrl}). ` +
    'If a private CA issued it, set caFile to that CA, for the origin or parent, or under hosts or upstream'
  return new MirrorError('UPSTREAM_TLS', message, fields, withoutAdvice(error))
}

/** The log shows causes too, and Node's advice about its own switches would contradict our advice to set caFile. */
function withoutAdvice(error: unknown): Error {
  return Object.assign(new Error(describeError(error)), { code: getErrorCode(error) })
}

function timeoutFailure(error: unknown, url: URL): AttemptFailed {
  const fields = toUpstreamErrorFields(url)
  const afterMs = error instanceof WaitExceeded ? { afterMs: error.afterMs } : {}
  const message = `${fields.upstreamUrl} did not respond in time: ${describeError(error)}`
  return new AttemptFailed(new MirrorError('UPSTREAM_TIMEOUT', message, { ...fields, ...afterMs }, error), 'timeout')
}

function proxyFailure(error: unknown, status: number, url: URL): AttemptFailed | MirrorError {
  const why =
    status === 407
      ? "the proxy did not accept the mirror's credentials (407)"
      : `the proxy refused the connection (${status}); allow the host there, or add an internal host to upstream.noProxy`
  const failure = unreachableError(url, why, error)
  return status >= 500 ? new AttemptFailed(failure, 'connection') : failure
}

function unreachableError(url: URL, why: string, cause: unknown): MirrorError<'UPSTREAM_UNREACHABLE'> {
  const fields = toUpstreamErrorFields(url)
  return new MirrorError('UPSTREAM_UNREACHABLE', `Cannot read ${fields.upstreamUrl}: ${why}`, fields, cause)
}

/** The status with which a proxy rejected a connection. undici has no error code for that. */
export function parseProxyStatus(error: unknown): number | undefined {
  const message = error instanceof Error ? error.message : ''
  const status = /^Proxy response \((\d{3})\)|^Proxy Authentication Required \((407)\)/.exec(message)
  return status === null ? undefined : Number(status[1] ?? status[2])
}

function getErrorCode(error: unknown): string {
  return error instanceof Error && 'code' in error && typeof error.code === 'string' ? error.code : ''
}

/** Removes what OpenSSL and Node add to the reason: source file names, and advice that does not apply here. */
function describeError(error: unknown): string {
  const message = getErrorMessage(error)
  if (
    getErrorCode(error) === 'ERR_SSL_PACKET_LENGTH_TOO_LONG' ||
    getErrorCode(error) === 'ERR_SSL_WRONG_VERSION_NUMBER'
  ) {
    return 'it does not speak TLS; for a registry on plain http, set url: http://HOST:PORT for the origin'
  }
  const [, openSslReason] = /^[0-9A-F]+:error:[0-9A-F]+:[^:]*:[^:]*:([^:]+):/.exec(message) ?? []
  const text = openSslReason ?? message.replace(/; if the root CA is installed locally.*$/s, '')
  return text === '' ? getErrorCode(error) || 'unknown failure' : text
}
