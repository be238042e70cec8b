import { MirrorError } from '../../../base/errors.ts'
import type { JsonValue } from '../../../base/json.ts'
import { measureJsonComplexity } from '../../../base/json-complexity.ts'
import { redactUrl } from '../../../base/redaction.ts'
import { DEFAULT_REGISTRIES, findClientByDefaultRegistry } from '../../../terraform/protocol/default-registry.ts'
import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import { extractOriginErrorMessage } from '../http/origin-error-message.ts'
import type { UpstreamMetadataResponse } from '../http-client.ts'

/** Real responses have at most six levels. Much deeper JSON can be parsed, but serializing it overflows the stack. */
const MAX_NESTING = 100
/** Twice what a real version list of the largest allowed size would have. */
const MAX_VALUES = 1_000_000

/**
 * Parses a registry's response. Like the clients, it accepts any media type, and reads only the first object or array.
 * @throws MirrorError `UPSTREAM_INVALID`, which names the URL and the media type
 */
export function parseRegistryJsonResponse(response: UpstreamMetadataResponse): JsonValue {
  const text = response.body.toString('utf8')
  const { end, depth, values } = measureJsonComplexity(text)
  if (depth > MAX_NESTING)
    throw invalidRegistryResponseError(response, `JSON that nests deeper than ${MAX_NESTING} levels`)
  if (values > MAX_VALUES) throw invalidRegistryResponseError(response, `JSON with more than ${MAX_VALUES} values`)
  try {
    return JSON.parse(text.slice(0, end))
  } catch (error) {
    throw invalidRegistryResponseError(
      response,
      response.mediaType === 'text/html' ? 'a web page' : 'something that is not JSON',
      error,
    )
  }
}

/** The error for a response that is not what the protocol says. `found` names what it is instead. */
export function invalidRegistryResponseError(
  response: UpstreamMetadataResponse,
  found: string,
  cause?: unknown,
): MirrorError {
  const upstreamUrl = redactUrl(response.url)
  const reason = `expected JSON, found ${found} (${response.mediaType === '' ? 'no media type' : response.mediaType})`
  const message = `${upstreamUrl} is not a valid registry response: ${reason}${response.note ?? ''}`
  return new MirrorError('UPSTREAM_INVALID', message, { host: response.url.host, upstreamUrl, reason }, cause)
}

/**
 * Terraform's registry sends its own 404 for a version's details as JSON, so a web page is a proxy's.
 * @throws MirrorError `UPSTREAM_INVALID`
 */
export function assertNoBlockPageForDetails(response: UpstreamMetadataResponse): void {
  const isPage = response.status === 404 && response.mediaType === 'text/html'
  if (isPage && response.url.host === DEFAULT_REGISTRIES.terraform)
    throw invalidRegistryResponseError(response, 'a web page')
}

/** What to do about a 401 or 403 for an item of the registry at this URL. The public registries have no tokens. */
export function getDenialAdvice(registry: URL, status: number): string {
  const isPublic = findClientByDefaultRegistry(registry.host as Hostname) !== undefined
  if (status !== 403) return 'set or check the token of this origin'
  return isPublic
    ? 'check whether a firewall, a proxy or a region block denies access'
    : 'set or check the token of this origin, and check that no firewall or region block is in front of it'
}

/**
 * The error for a status that means neither success nor "not found". `what` describes the request, and `ifDenied` is
 * the advice for a 401 or 403.
 */
export function unexpectedStatusError(
  response: UpstreamMetadataResponse,
  what: string,
  ifDenied = getDenialAdvice(response.url, response.status),
): MirrorError<'UPSTREAM_STATUS'> {
  const upstreamUrl = redactUrl(response.url)
  const detail = extractOriginErrorMessage(response.body, 'json')
  const quotedDetail = detail === undefined ? '' : `: ${JSON.stringify(detail)}`
  const hint = response.note ?? ([401, 403].includes(response.status) ? `; ${ifDenied}` : '')
  const message = `${what} ${response.status} from ${upstreamUrl}${quotedDetail}${response.redirectNote ?? ''}${hint}`
  return new MirrorError('UPSTREAM_STATUS', message, {
    host: response.url.host,
    upstreamUrl,
    upstreamStatus: response.status,
    ...(detail === undefined ? {} : { detail }),
    ...(response.note !== undefined && { withheldNote: response.note }),
  })
}
