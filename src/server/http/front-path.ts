import type { IncomingMessage, ServerResponse } from 'node:http'
import { HOPS_HEADER } from '../../terraform/protocol/hops.ts'
import type { View } from '../mirror/view.ts'
import { acceptsOnlyH1 } from './requests/client-program.ts'
import { nextRequestId } from './requests/request-id.ts'
import { type HotDocuments, keyOf } from './responses/hot-documents.ts'
import { acceptedBy } from './responses/rendered-document.ts'

/** As Node spells the names of headers. */
const HOPS = HOPS_HEADER.toLowerCase()

/** Serves a request if it can do so at once. False: nothing was done, and the app must respond. */
export type FrontPath = (
  incoming: IncomingMessage,
  outgoing: ServerResponse,
  view: View,
  client: string | undefined,
) => boolean

/**
 * Serves requests for documents that were just rendered, before they reach the app: look up, write and account, all
 * synchronous. The response is always the one that the app would give; see `CacheResult.isCurrent`.
 */
export function createFrontPath(documents: HotDocuments): FrontPath {
  return (incoming, outgoing, view, client) => {
    const { method, headers } = incoming
    // Only the app detects loops between mirrors, and makes sure that there are hashes for old clients.
    if (method !== 'GET' || headers[HOPS] !== undefined || acceptsOnlyH1(headers['user-agent'])) return false
    const form = documents.find(keyOf(view, incoming), acceptedBy(incoming))
    if (form === undefined) return false
    const id = nextRequestId()
    outgoing.writeHead(form.status, [...form.headers, id])
    outgoing.end(form.body, 'latin1')
    form.tally(id, client)
    return true
  }
}
