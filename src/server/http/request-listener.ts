import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http'
import { getRequestListener } from '@hono/node-server'
import type { Hono } from 'hono'
import { MirrorError } from '../../base/errors.ts'
import { isGit } from './requests/client-program.ts'
import { beginExchange, type Exchange, exchangeOf, type HttpEnv } from './requests/exchange.ts'
import { findHostility } from './requests/hostile-target.ts'
import type { RequestAccount } from './requests/request-account.ts'
import type { TrustedProxies } from './requests/trusted-proxies.ts'
import { errorResponse } from './responses/error-response.ts'

export interface RequestListenerParts {
  readonly account: Pick<RequestAccount, 'end'>
  /** Why a request is rejected before its path is parsed. Must not fail. Default: other methods than GET and HEAD, and hostile targets. */
  readonly findRefusal?: (incoming: IncomingMessage) => Error | undefined | Promise<Error | undefined>
  /** The proxies that may name the client. A reload changes them. Default: none. */
  readonly proxies?: (() => TrustedProxies) | undefined
}

/** A Node request listener around an app. It rejects hostile requests before their path is parsed, and accounts for all. */
export function createRequestListener<Env extends HttpEnv>(
  app: Pick<Hono<Env>, 'fetch'>,
  { account, proxies, findRefusal = (incoming) => findPublicRefusal(incoming) }: RequestListenerParts,
): RequestListener {
  const dispatch = createDispatch(app, account)
  return (incoming, outgoing) => {
    beginExchange(incoming, outgoing, proxies?.().clientOf(incoming.socket.remoteAddress, incoming.headers))
    const refusal = findRefusal(incoming)
    if (!(refusal instanceof Promise)) return dispatch(incoming, outgoing, refusal)
    void refusal.then((late) => outgoing.destroyed || dispatch(incoming, outgoing, late))
  }
}

/** Responds to requests whose exchange has begun, with their rejection or else by the app, and accounts for them when they end. */
export function createDispatch<Env extends HttpEnv>(
  app: Pick<Hono<Env>, 'fetch'>,
  account: RequestListenerParts['account'],
): (incoming: IncomingMessage, outgoing: ServerResponse, refusal: Error | undefined) => void {
  const dispatch = getRequestListener(app.fetch, {
    overrideGlobalObjects: false,
    // HTTP/1.0 clients, such as the health checks of load balancers, send no Host.
    hostname: 'localhost',
    // Called only for requests without a valid URL, which are rejected below.
    errorHandler: () => undefined,
  })
  return (incoming, outgoing, refusal) => {
    const exchange = exchangeOf(incoming)
    outgoing.once('close', () => end(exchange, { incoming, outgoing, account }))
    if (refusal !== undefined) {
      refuse(exchange, outgoing, refusal)
      return
    }
    dispatch(incoming, outgoing).then(
      () => {
        if (!outgoing.headersSent) refuse(exchange, outgoing, hostile('the Host header is not a host'))
      },
      (error: unknown) => {
        exchange.error = error instanceof Error ? error : new Error(String(error))
        outgoing.destroy()
      },
    )
  }
}

/** Rejects hostile targets, and every method but GET and HEAD, except for requests that `isGitPost` knows. */
export function findPublicRefusal(
  incoming: IncomingMessage,
  isGitPost: (incoming: IncomingMessage) => boolean = () => false,
): MirrorError | undefined {
  const { method = '', url = '' } = incoming
  if (method !== 'GET' && method !== 'HEAD' && !isGitPost(incoming)) {
    return new MirrorError('METHOD_NOT_ALLOWED', `${method} is not served here; use GET or HEAD`, { method })
  }
  return findHostileTarget(url)
}

/** The rejection of a hostile request target; undefined for all others. */
export function findHostileTarget(target: string): MirrorError | undefined {
  const reason = findHostility(target)
  return reason === undefined ? undefined : hostile(reason)
}

/** The message does not repeat the input, which may contain a password. */
function hostile(reason: string): MirrorError {
  return new MirrorError('HOSTILE_INPUT', `rejected: ${reason}`, { input: '', reason })
}

function refuse(exchange: Exchange, outgoing: ServerResponse, error: Error): void {
  exchange.error = error
  exchange.route = 'refused'
  const printsText = isGit(outgoing.req.headers['user-agent'])
  const { status, reasonPhrase, headers, body } = errorResponse(error, exchange.id, { printsText })
  outgoing.writeHead(status, reasonPhrase, headers)
  outgoing.end(outgoing.req.method === 'HEAD' ? undefined : body)
}

/** Archives are counted as they are sent; for all other bodies the length is taken. */
function end(
  exchange: Exchange,
  {
    incoming,
    outgoing,
    account,
  }: { incoming: IncomingMessage; outgoing: ServerResponse; account: Pick<RequestAccount, 'end'> },
): void {
  const complete = outgoing.writableFinished
  const length = incoming.method === 'HEAD' ? 0 : Number(outgoing.getHeader('Content-Length') ?? 0)
  if (exchange.sentBytes === 0 && complete) exchange.sentBytes = length
  account.end(exchange, { incoming, status: outgoing.headersSent ? outgoing.statusCode : 0, complete })
}
