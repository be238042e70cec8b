import type { IncomingMessage, ServerResponse } from 'node:http'
import { HOPS_HEADER } from '../../terraform/protocol/hops.ts'
import type { View } from '../mirror/view.ts'
import { acceptsOnlyH1 } from './requests/client-program.ts'
import { nextRequestId } from './requests/request-id.ts'
import { type HotDocuments, keyOf } from './responses/hot-documents.ts'
import { acceptedBy } from './responses/rendered-document.ts'

/** Node lowercases header names. */
const HOPS = HOPS_HEADER.toLowerCase()

/** Serves a request if it can do so immediately. Otherwise it does nothing and returns false, and the app responds. */
export type FrontPath = (
  incoming: IncomingMessage,
  outgoing: ServerResponse,
  view: View,
  client: string | undefined,
) => boolean

/**
 * Serves recently rendered metadata responses synchronously, before the request reaches the app. The response is always
 * the one that the app would send. See `CacheResult.isCurrent`.
 */
export function createFrontPath(responseCache: HotDocuments): FrontPath {
  return (incoming, outgoing, view, client) => {
    const { method, headers } = incoming
    // Only the app detects loops between mirrors, and makes sure that there are hashes for old clients.
    if (method !== 'GET' || headers[HOPS] !== undefined || acceptsOnlyH1(headers['user-agent'])) return false
    const variant = responseCache.find(keyOf(view, incoming), acceptedBy(incoming))
    if (variant === undefined) return false
    const id = nextRequestId()
    outgoing.writeHead(variant.status, [...variant.headers, id])
    outgoing.end(variant.body, 'latin1')
    variant.recordHit(id, client)
    return true
  }
}
