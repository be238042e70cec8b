import type { Dispatcher } from 'undici'
import { ResourceBudget } from '../../../base/concurrency/resource-budget.ts'
import type { BasicAuthLogin } from '../../../base/net/basic-auth.ts'
import { GIT_ERROR_CODE_HEADER } from '../../../terraform/protocol/client-profile.ts'
import { FOLLOWS_BRANCH_HEADER, parseFollowsBranchHeader } from '../../../terraform/protocol/module-location.ts'
import type { HostHeaders, UpstreamMetadataResponse } from '../http-client.ts'
import { type HedgedAttempt, runHedgedRequest } from './hedge.ts'
import { JsonDepthPruner } from './json-depth-pruner.ts'
import { HostRateLimitTracker } from './rate-limit-tracker.ts'
import { type OriginRequestRules, requestFollowingRedirects } from './redirects.ts'
import {
  findContentLength,
  findResponseHeader,
  getResponseMediaType,
  type StreamingOriginResponse,
} from './response.ts'
import { parseContentEncodings, readBodyStart, readDecodedBody } from './response-body.ts'
import { UpstreamRequestRetrier, type UpstreamRetryOptions } from './retry.ts'
import { assertNoOutageOrRateLimit, type ResponseStatusCheckOptions } from './status.ts'
import { responseTooLargeError, toUpstreamError } from './upstream-errors.ts'

export interface UpstreamMetadataFetchOptions {
  readonly url: URL
  readonly dispatcher: Dispatcher
  readonly headers: Readonly<Record<string, string>>
  readonly trusted: boolean
  readonly login: BasicAuthLogin | undefined
  readonly hostHeaders?: HostHeaders | undefined
  readonly form?: string | undefined
  readonly query?: string | undefined
  readonly isSentOnce?: boolean | undefined
  readonly maxRedirects: number
  readonly maxBytes: number
  readonly outlineDepth: number | undefined
  readonly memory: DisposableStack | undefined
  readonly headersTimeoutMs: number
  /** How long the mirror's clients wait for metadata. The request may take longer. */
  readonly deadlineMs: number
  /** Shared by all requests of an origin. See `runHedgedRequest`. */
  readonly earlyHedges: ResourceBudget
  readonly body: ResponseStatusCheckOptions
  readonly retry: Omit<UpstreamRetryOptions, 'url' | 'maxWaitMs'>
}

const maxErrorBytes = 65_536
/** A request counts as stalled after this part of the deadline. The rest must be enough for two more requests. */
const stalledFraction = 3 / 8
/** The limit for one response in memory. A larger response can only be read with `outlineDepth`. */
const maxKeptBytes = 8_000_000
/** Smaller responses never wait for memory, because the number of connections to their origin bounds them. */
const smallBytes = 256_000

// Both totals are for all origins of the process.
const receiving = new ResourceBudget({
  name: 'large responses from origins (32 MB together)',
  total: 32_000_000,
  maxWaitMs: 30_000,
})
/** Parsing and storing a list takes about ten times its size. */
const parsing = new ResourceBudget({
  name: 'version lists being parsed (6 MB together)',
  total: 6_000_000,
  maxWaitMs: 30_000,
})

/** Implements `OriginClient.fetchMetadata`. */
export async function fetchMetadataWithRetries(
  rules: OriginRequestRules,
  options: UpstreamMetadataFetchOptions,
): Promise<UpstreamMetadataResponse> {
  if (options.isSentOnce || options.form !== undefined) {
    return await new UpstreamRequestRetrier({ ...options.retry, retries: 0, url: options.url, maxWaitMs: 0 }).run(() =>
      fetchOnce(rules, options),
    )
  }
  const { url, deadlineMs, earlyHedges, body } = options
  // After a longer pause, the client would be gone.
  const retrier = new UpstreamRequestRetrier({ ...options.retry, url, maxWaitMs: deadlineMs - 1_000 })
  const hedging = {
    idleMs: deadlineMs * stalledFraction,
    earlyHedges,
    // For clients that retry, which they do a second after the deadline.
    lateMs: deadlineMs + 1_000,
    isSuccess: ({ status }: UpstreamMetadataResponse) => status < 400 || status === 404,
    signal: body.signal,
  }
  const attempt = ({ signal, isHedge, onData }: HedgedAttempt) => {
    // A host may limit concurrent requests. That must not pause it because of a hedge.
    const rateLimits = isHedge ? new HostRateLimitTracker(body.now) : body.rateLimits
    return fetchOnce(rules, { ...options, body: { ...body, rateLimits, signal } }, onData)
  }
  return await retrier.run(() => runHedgedRequest(attempt, hedging))
}

async function fetchOnce(
  rules: OriginRequestRules,
  options: UpstreamMetadataFetchOptions,
  onData?: () => void,
): Promise<UpstreamMetadataResponse> {
  const response = await requestFollowingRedirects(rules, {
    ...options,
    headers: { ...options.headers, 'accept-encoding': 'gzip' },
    signal: options.body.signal,
  })
  await assertNoOutageOrRateLimit(response, options.body)
  const body =
    response.status < 300 ? await readFullBody(response, options, onData) : await readErrorBody(response, options)
  return {
    url: response.url,
    status: response.status,
    mediaType: getResponseMediaType(response),
    terraformGet: findResponseHeader(response, 'x-terraform-get'),
    followsBranch: parseFollowsBranchHeader(findResponseHeader(response, FOLLOWS_BRANCH_HEADER.toLowerCase())),
    errorCode: findResponseHeader(response, GIT_ERROR_CODE_HEADER),
    ...(findResponseHeader(response, 'terramirror-cache') === 'stale' && { isStale: true }),
    note: response.note,
    redirectNote: response.redirectNote,
    body,
  }
}

async function readFullBody(
  response: StreamingOriginResponse,
  { maxBytes, outlineDepth, memory, body }: UpstreamMetadataFetchOptions,
  onData?: () => void,
): Promise<Buffer> {
  const { url } = response
  const declaredBytes = parseContentEncodings(response).length === 0 ? findContentLength(response) : undefined
  if (declaredBytes !== undefined && declaredBytes > maxBytes) {
    response.body.destroy()
    throw responseTooLargeError(url, maxBytes)
  }
  const pruner = outlineDepth === undefined ? undefined : new JsonDepthPruner(outlineDepth)
  const chunks: Buffer[] = []
  let [read, kept] = [0, 0]
  const reserve = (budget: ResourceBudget, bytes: number): Promise<Disposable> =>
    budget.acquire(bytes, body.signal).catch((error: unknown) => {
      throw toUpstreamError(error, { url, signal: body.signal })
    })
  using shares = new DisposableStack()
  for await (const received of readDecodedBody(response, body)) {
    onData?.()
    const chunk = pruner?.filter(received) ?? received
    const becomesLarge = kept <= smallBytes && kept + chunk.length > smallBytes
    read += received.length
    kept += chunk.length
    if (read > maxBytes) throw responseTooLargeError(url, maxBytes)
    if (kept > maxKeptBytes) throw responseTooLargeError(url, maxKeptBytes)
    if (becomesLarge) shares.use(await reserve(receiving, Math.min(declaredBytes ?? maxBytes, maxKeptBytes)))
    if (chunk.length > 0) chunks.push(chunk)
  }
  if (memory !== undefined) {
    const share = await reserve(parsing, kept)
    // The caller may be done by now, if another attempt was faster.
    const owner = memory.disposed ? shares : memory
    owner.use(share)
  }
  return Buffer.concat(chunks)
}

async function readErrorBody(
  response: StreamingOriginResponse,
  { maxBytes, body }: UpstreamMetadataFetchOptions,
): Promise<Buffer> {
  const start = await readBodyStart(response, body, Math.min(maxBytes, maxErrorBytes))
  return body.credentials.redact(start)
}
