import type { Context } from 'hono'
import type { CacheResult } from '../../mirror/call.ts'
import { cacheControl, viewOf } from '../requests/caller.ts'
import { exchangeOf, type HttpEnv } from '../requests/exchange.ts'
import type { HotDocuments } from './hot-documents.ts'
import { acceptedBy, RenderedDocument } from './rendered-document.ts'

/**
 * Sends a document, compressed if the client accepts gzip. With `hot`, it is kept for repeated requests while it is current.
 * `vary` names the request headers that it depends on, which `keyOf` must cover.
 */
export function sendDocument(
  context: Context<HttpEnv>,
  result: CacheResult<unknown>,
  hot?: HotDocuments,
  vary?: readonly string[],
): Response {
  const { outcome, reason, staleForMs, isCurrent } = result
  const { incoming } = context.env
  const exchange = exchangeOf(incoming)
  exchange.outcome = outcome
  if (reason !== undefined) exchange.error = reason
  if (staleForMs !== undefined) exchange.staleForMs = staleForMs
  const document = new RenderedDocument(result, cacheControl(context, 'document'), vary)
  if (hot !== undefined && isCurrent !== undefined) {
    const { route, fields } = exchange
    hot.keep(viewOf(context), incoming, { document, isCurrent, outcome, route, fields })
  }
  const { headers, bytes } = document
  const { ifNoneMatch, gzip } = acceptedBy(incoming)
  if (document.matches(ifNoneMatch)) return context.body(null, 304, headers)
  const compressed = gzip ? document.compressed : undefined
  const encoding = compressed === undefined ? {} : { 'Content-Encoding': 'gzip' }
  const body = compressed ?? bytes
  return context.body(body, 200, { ...headers, ...encoding, 'Content-Length': String(body.length) })
}
