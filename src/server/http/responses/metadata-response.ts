import type { Context } from 'hono'
import { getPath } from 'hono/utils/url'
import type { ValueWithCacheOutcome } from '../../mirror/request-context.ts'
import { getCacheControlHeader, getCallerAccessView } from '../requests/caller.ts'
import { getRequestLogContext, type HonoNodeEnv } from '../requests/request-log-context.ts'
import type { HotResponseCache } from './hot-response-cache.ts'
import { parseEtagAndGzipHeaders, RenderedJsonResponse } from './rendered-json-response.ts'

/**
 * Sends JSON metadata, compressed if the client accepts gzip. With `responseCache`, the response is cached while it is
 * current. `vary` lists the request headers that it depends on, which `getResponseCacheKey` must cover.
 */
export function sendMetadataResponse(
  context: Context<HonoNodeEnv>,
  result: ValueWithCacheOutcome<unknown>,
  responseCache?: HotResponseCache,
  vary?: readonly string[],
): Response {
  const { outcome, reason, staleForMs, isCurrent, hidden } = result
  const { incoming } = context.env
  const logContext = getRequestLogContext(incoming)
  logContext.outcome = outcome
  logContext.hidden = hidden
  if (reason !== undefined) logContext.error = reason
  if (staleForMs !== undefined) logContext.staleForMs = staleForMs
  const rendered = new RenderedJsonResponse(result, getCacheControlHeader(context, 'document'), vary)
  if (responseCache !== undefined && isCurrent !== undefined && !isPathRewritten(context)) {
    const { route, fields } = logContext
    responseCache.store(getCallerAccessView(context), incoming, { rendered, isCurrent, outcome, hidden, route, fields })
  }
  const { headers, bytes } = rendered
  const { ifNoneMatch, gzip } = parseEtagAndGzipHeaders(incoming)
  if (rendered.matches(ifNoneMatch)) return context.body(null, 304, headers)
  const compressed = gzip ? rendered.compressed : undefined
  const encoding = compressed === undefined ? {} : { 'Content-Encoding': 'gzip' }
  const body = compressed ?? bytes
  return context.body(body, 200, { ...headers, ...encoding, 'Content-Length': String(body.length) })
}

/** True if the app added an origin to the path. That choice depends on more than the key of the response cache. */
function isPathRewritten({ req }: Context<HonoNodeEnv>): boolean {
  return req.path !== getPath(req.raw)
}
