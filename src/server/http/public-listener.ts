import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http'
import type { Hono } from 'hono'
import { overloaded } from '../../base/concurrency/budget.ts'
import type { MirrorError } from '../../base/errors.ts'
import type { Caller, Gate } from '../access/gate.ts'
import type { ConnectionFront } from './connection-front.ts'
import type { FrontPath } from './front-path.ts'
import { createDispatch, type RequestListenerParts } from './request-listener.ts'
import { takeCredentials } from './requests/credentials.ts'
import { beginExchange, type Exchange, type HttpEnv } from './requests/exchange.ts'
import { isForwardedFrom, type TrustedProxies } from './requests/trusted-proxies.ts'
import { INSTALLER_PATH } from './routes/installer-routes.ts'

/** What clients and load balancers need before they have credentials. Installers also fetch the makers' keys without any. */
const OPEN_PATH =
  /^\/(?:healthz|readyz|ca\.pem|ca-bundle\.pem|v1\/login|(?:[^/?#]+\/)?\.well-known\/terraform\.json|releases\/[^/?#]+\/(?:\.well-known\/pgp-key\.txt|opentofu\.asc))(?:\?|$)/

/** A browser visits these to get or discard its credentials. Unlike open paths, they count toward the limit on requests. */
const SIGN_IN_PATH = /^\/(?:sso|sign-out|callback)(?:\?|$)/

/** What the public listener needs besides its app. A reload changes the results of `gate` and `proxies`. */
export interface PublicListenerParts extends Pick<RequestListenerParts, 'account'> {
  readonly gate: () => Gate
  readonly proxies: () => TrustedProxies
  /** Why a request is rejected, no matter who sends it. */
  readonly findRefusal: (incoming: IncomingMessage) => MirrorError | undefined
  /** Requests that the app works on at a time; more get 503. Open paths and metrics do not count. Default: no limit. */
  readonly maxRequests?: number
  readonly publicUrl?: string | undefined
  /** Responds to browsers that were denied access; see `createDenialApp`. */
  readonly denialApp?: Pick<Hono<HttpEnv>, 'fetch'>
  readonly serveHot?: FrontPath
  readonly front?: ConnectionFront
}

/**
 * The request listener for clients. It identifies the caller before anything is served, here where no route can forget it.
 * Then it serves a repeated request itself, or passes the request to the app.
 */
export function createPublicListener(app: Pick<Hono<HttpEnv>, 'fetch'>, parts: PublicListenerParts): RequestListener {
  const { account, proxies, findRefusal, serveHot, front, maxRequests = Number.POSITIVE_INFINITY } = parts
  const dispatch = createDispatch(app, account)
  const dispatchDenial = parts.denialApp && createDispatch(parts.denialApp, account)
  let running = 0
  const onEnd = (): void => void running--

  const admit = ({ url = '' }: IncomingMessage, outgoing: ServerResponse): MirrorError | undefined => {
    if (OPEN_PATH.test(url) || url === '/metrics') return undefined
    if (running >= maxRequests) return overloaded(`requests (${maxRequests} at a time, half of listen.maxConnections)`)
    running++
    outgoing.once('close', onEnd)
    return undefined
  }
  const publicUrl = URL.parse(parts.publicUrl ?? '')

  const answer = (
    incoming: IncomingMessage,
    outgoing: ServerResponse,
    who: Caller | Error | undefined,
    auth?: Exchange['auth'],
  ) => {
    const client = proxies().clientOf(incoming.socket.remoteAddress, incoming.headers)
    const caller = who instanceof Error ? undefined : who
    // A link opens no document.
    const view = caller?.assertScope === undefined ? caller?.view : undefined
    if (view !== undefined && serveHot?.(incoming, outgoing, view, client)) return
    const exchange = Object.assign(beginExchange(incoming, outgoing, client), { caller, auth })
    Object.assign(exchange.fields, caller?.fields)
    if (who instanceof Error && dispatchDenial && incoming.headers.accept?.includes('text/html')) {
      Object.assign(exchange, { error: who, route: 'refused' })
      return dispatchDenial(incoming, outgoing, findRefusal(incoming))
    }
    dispatch(incoming, outgoing, findRefusal(incoming) ?? (who instanceof Error ? who : admit(incoming, outgoing)))
  }

  return (incoming, outgoing) => {
    const gate = parts.gate()
    // Links and the keys of rendered documents depend on `Host`, so a `Host` that a trusted proxy replaced is restored first.
    const isForwarded = publicUrl !== null && isForwardedFrom(publicUrl, incoming.headers)
    const isTrusted = isForwarded && proxies().has(incoming.socket.remoteAddress)
    if (isTrusted) incoming.headers.host = publicUrl.host
    // Otherwise the response for a stranger would be repeated for a trusted proxy that sends the same bytes.
    if (isTrusted || !isForwarded) front?.learn(incoming)
    if (gate.identify === undefined) return answer(incoming, outgoing, gate.anonymous)
    const credentials = takeCredentials(incoming)
    const auth = { hasPathToken: credentials.pathToken !== undefined }
    const { url = '' } = incoming
    if (OPEN_PATH.test(url) || INSTALLER_PATH.test(url) || SIGN_IN_PATH.test(url))
      return answer(incoming, outgoing, undefined, auth)
    const who = attempt(() => gate.identify?.(credentials))
    if (!(who instanceof Promise)) return answer(incoming, outgoing, who, auth)
    void who.catch(toError).then((late) => outgoing.destroyed || answer(incoming, outgoing, late, auth))
  }
}

function attempt<T>(work: () => T): T | Error {
  try {
    return work()
  } catch (error) {
    return toError(error)
  }
}

function toError(error: unknown): Error {
  return error instanceof Error ? error : new Error(String(error))
}
