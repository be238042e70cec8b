import type { IncomingMessage, ServerResponse } from 'node:http'
import type { CallerAccessView } from '../mirror/view.ts'
import { nextRequestId } from './requests/request-id.ts'
import type { HotResponseCache } from './responses/hot-response-cache.ts'
import { parseEtagAndGzipHeaders } from './responses/rendered-response.ts'

/** Serves a request if it can do so immediately. Otherwise it does nothing and returns false, and the app responds. */
export type RequestFastPath = (
  incoming: IncomingMessage,
  outgoing: ServerResponse,
  view: CallerAccessView,
  client: string | undefined,
) => boolean

/**
 * Serves recently rendered metadata responses synchronously, before the request reaches the app. The response is always
 * the one that the app would send. See `ValueWithCacheOutcome.isCurrent`.
 */
export function createRequestFastPath(responseCache: HotResponseCache): RequestFastPath {
  return (incoming, outgoing, view, client) => {
    const key = responseCache.getKey(view, incoming)
    if (key === undefined) return false
    const variant = responseCache.find(key, parseEtagAndGzipHeaders(incoming))
    if (variant === undefined) return false
    const id = nextRequestId()
    outgoing.writeHead(variant.status, [...variant.headers, id])
    outgoing.end(variant.body, 'latin1')
    variant.recordHit(id, client)
    return true
  }
}
