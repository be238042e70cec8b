import type { Context } from 'hono'
import { getPath } from 'hono/utils/url'
import type { ValueWithCacheOutcome } from '../../mirror/request-context.ts'
import { getCacheControlHeader } from '../requests/caller.ts'
import { getRequestLogContext, type HonoNodeEnv } from '../requests/request-log-context.ts'
import type { HotResponseCache } from './hot-response-cache.ts'
import {
  buildResponseForm,
  chooseResponseForm,
  parseEtagAndGzipHeaders,
  RenderedJsonResponse,
  type RenderedResponse,
} from './rendered-response.ts'

/**
 * Sends JSON metadata like `sendRenderedResponse`, compressed if the client accepts gzip. `vary` lists the request
 * headers that it depends on.
 */
export function sendMetadataResponse(
  context: Context<HonoNodeEnv>,
  result: ValueWithCacheOutcome<unknown>,
  responseCache?: HotResponseCache,
  vary?: readonly string[],
): Response {
  const rendered = new RenderedJsonResponse(result, getCacheControlHeader(context, 'document'), vary)
  return sendRenderedResponse(context, result, rendered, responseCache)
}

/**
 * Sends what was rendered from `result`. With `responseCache`, the response is cached while the result is current.
 * `HotResponseCache.getKey` must then cover every request header that it depends on.
 */
export function sendRenderedResponse(
  context: Context<HonoNodeEnv>,
  result: ValueWithCacheOutcome<unknown>,
  rendered: RenderedResponse,
  responseCache: HotResponseCache | undefined,
): Response {
  const { outcome, reason, staleForMs, isCurrent, onRepeat, hidden } = result
  const { incoming } = context.env
  const logContext = getRequestLogContext(incoming)
  logContext.outcome = outcome
  logContext.hidden = hidden
  if (reason !== undefined) logContext.error = reason
  if (staleForMs !== undefined) logContext.staleForMs = staleForMs
  const { route, fields, caller } = logContext
  if (caller !== undefined && isCurrent !== undefined && !isPathRewritten(context))
    responseCache?.store(caller.view, incoming, { rendered, isCurrent, onRepeat, outcome, hidden, route, fields })
  const form = chooseResponseForm(rendered, parseEtagAndGzipHeaders(incoming))
  const { status, headers, body } = buildResponseForm(rendered, form)
  return context.newResponse(body ?? null, status, headers)
}

/** True if the app added an origin to the path. That choice depends on more than the key of the response cache. */
function isPathRewritten({ req }: Context<HonoNodeEnv>): boolean {
  return req.path !== getPath(req.raw)
}
