import type { IncomingMessage, ServerResponse } from 'node:http'
import type { HttpBindings } from '@hono/node-server'
import type { Context } from 'hono'
import { routePath } from 'hono/route'
import type { MirrorError } from '../../../base/errors.ts'
import type { RequestCaller } from '../../access/caller-authenticator.ts'
import type { GitPackDownload } from '../../mirror/repositories/upload-pack-responder.ts'
import type { CacheOutcome } from '../../mirror/request-context.ts'
import { nextRequestId } from './request-id.ts'

/** What is known about a request while it is handled. It becomes one log line and one count in the metrics. */
export interface RequestLogContext {
  /** The request id, as it appears in the response and in the log. */
  readonly id: string
  readonly startedAt: number
  /** The client's address, or that of a proxy that is not trusted to report it. */
  readonly client: string | undefined
  /** Undefined on paths that are open to everyone, and at the admin listener. */
  caller?: RequestCaller | undefined
  /** Set if the mirror has `auth`. */
  auth?: { readonly hasPathToken: boolean } | undefined
  /** Template of the route, never the path itself. */
  route: string
  /** Parsed parts of the request, safe to log. */
  readonly fields: Record<string, string>
  /** Bytes sent of an archive's body; other bodies are counted by their length. */
  sentBytes: number
  /** For an uncompressed copy: the size of the origin's archive, divided by that of the copy. */
  originSizeRatio?: number
  /** The client retries this request after any 5xx, and does not show the last response. */
  retriesServerErrors?: boolean
  /** Set if the response to git has a pack, and not only refs or a step of the negotiation. */
  gitPack?: GitPackDownload
  outcome?: CacheOutcome
  /** See `ValueWithCacheOutcome.staleForMs`. */
  staleForMs?: number
  /** See `ValueWithCacheOutcome.hidden`. */
  hidden?: string | undefined
  error?: MirrorError | Error
}

/** The environment of every Hono app here: Node's own request and response. */
export interface HonoNodeEnv {
  Bindings: HttpBindings
}

const logContexts = new WeakMap<IncomingMessage, RequestLogContext>()

/** Starts tracking a request, and sets its `X-Request-Id` header. */
export function createRequestLogContext(
  incoming: IncomingMessage,
  outgoing: ServerResponse,
  client = incoming.socket.remoteAddress,
): RequestLogContext {
  const startedAt = performance.now()
  const logContext: RequestLogContext = {
    id: nextRequestId(),
    startedAt,
    client,
    route: 'unknown',
    fields: {},
    sentBytes: 0,
  }
  logContexts.set(incoming, logContext)
  outgoing.setHeader('X-Request-Id', logContext.id)
  return logContext
}

/** Records the route template under which the request is logged and counted, and returns the request's log context. */
export function recordMatchedRoute<Env extends HonoNodeEnv>(context: Context<Env>): RequestLogContext {
  const logContext = getRequestLogContext((context.env as HttpBindings).incoming)
  // Drop a parameter's regular expression: `:version{[^/]+\\.json}` becomes `:version.json`, and `:path{.+}` becomes
  // `:path`.
  logContext.route = routePath(context).replace(/\{.*?(?:\\(\.\w+))?\}/, '$1')
  return logContext
}

/** The context that `createRequestLogContext` created for a request. */
export function getRequestLogContext(incoming: IncomingMessage): RequestLogContext {
  const logContext = logContexts.get(incoming)
  if (logContext === undefined) throw new Error('this request did not pass the request listener')
  return logContext
}
