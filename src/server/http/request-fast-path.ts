import type { IncomingMessage, ServerResponse } from 'node:http'
import { HOPS_HEADER } from '../../terraform/protocol/hops.ts'
import type { CallerAccessView } from '../mirror/view.ts'
import { nextRequestId } from './requests/request-id.ts'
import { userAgentAcceptsOnlyH1Hashes } from './requests/user-agent.ts'
import { getResponseCacheKey, type HotResponseCache } from './responses/hot-response-cache.ts'
import { parseEtagAndGzipHeaders } from './responses/rendered-json-response.ts'

/** Node lowercases header names. */
const HOPS = HOPS_HEADER.toLowerCase()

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
    const { method, headers } = incoming
    // Only the app detects loops between mirrors, and makes sure that there are hashes for old clients.
    if (method !== 'GET' || headers[HOPS] !== undefined || userAgentAcceptsOnlyH1Hashes(headers['user-agent']))
      return false
    const variant = responseCache.find(getResponseCacheKey(view, incoming), parseEtagAndGzipHeaders(incoming))
    if (variant === undefined) return false
    const id = nextRequestId()
    outgoing.writeHead(variant.status, [...variant.headers, id])
    outgoing.end(variant.body, 'latin1')
    variant.recordHit(id, client)
    return true
  }
}
