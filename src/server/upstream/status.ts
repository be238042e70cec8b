import { MirrorError } from '../../base/errors.ts'
import { parseRetryAfter } from './backoff.ts'
import { type BodyOptions, readBody } from './body.ts'
import type { Credentials } from './credentials.ts'
import { AttemptFailed, placeOf } from './failure.ts'
import { findOriginText } from './origin-text.ts'
import type { RateLimits } from './rate-limits.ts'
import { discard, findHeader, mediaTypeOf, type OriginResponse } from './response.ts'

export interface StatusOptions extends BodyOptions {
  readonly rateLimits: RateLimits
  readonly credentials: Credentials
  readonly now: () => number
}

/**
 * Throws if the status means an outage or a rate limit: 408, 429, 5xx, and a 403 that states a rate limit.
 * @throws AttemptFailed where another attempt makes sense, else MirrorError
 */
export async function assertNoOutage(response: OriginResponse, options: StatusOptions): Promise<void> {
  try {
    options.rateLimits.assertNotLimited(response)
  } catch (error) {
    discard(response)
    throw error
  }
  const { status } = response
  if (status !== 408 && status < 500) return
  const failure = await statusFailure(response, options)
  if (status === 501) throw failure
  throw new AttemptFailed(failure, 'status', parseRetryAfter(findHeader(response, 'retry-after'), options.now()))
}

/** The error for an unexpected status, with the upstream's explanation. Reads or discards the body. */
export async function statusFailure(
  response: OriginResponse,
  options: StatusOptions,
): Promise<MirrorError<'UPSTREAM_STATUS'>> {
  const detail = await readDetail(response, options)
  const upstreamFields = placeOf(response.url)
  const message = `${upstreamFields.upstreamUrl} returned status ${response.status}${detail === undefined ? '' : `: ${detail}`}`
  const fields = { ...upstreamFields, upstreamStatus: response.status, ...(detail !== undefined && { detail }) }
  return new MirrorError('UPSTREAM_STATUS', message, fields)
}

const maxDetailBytes = 4_096
const detailTimeoutMs = 1_000

async function readDetail(response: OriginResponse, options: StatusOptions): Promise<string | undefined> {
  const mediaType = mediaTypeOf(response)
  const isJson = mediaType === 'application/json' || mediaType.endsWith('+json')
  if (isJson || mediaType === 'text/plain') {
    return findOriginText(options.credentials.redact(await readStart(response, options)), isJson ? 'json' : 'text')
  }
  discard(response)
  return undefined
}

async function readStart(response: OriginResponse, options: BodyOptions): Promise<Buffer> {
  const chunks: Buffer[] = []
  let length = 0
  const timer = setTimeout(() => response.body.destroy(), detailTimeoutMs)
  try {
    for await (const chunk of readBody(response, options)) {
      chunks.push(chunk)
      length += chunk.length
      if (length >= maxDetailBytes) break
    }
  } catch {
    // The explanation is optional; the status is enough.
  } finally {
    clearTimeout(timer)
  }
  return Buffer.concat(chunks).subarray(0, maxDetailBytes)
}
