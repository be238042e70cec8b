import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { setImmediate } from 'node:timers/promises'
import { RESPONSE_ALREADY_SENT } from '@hono/node-server/utils/response'
import { type Context, Hono } from 'hono'
import { hasErrorCode, isMirrorError, MirrorError, toError } from '../../../base/errors.ts'
import { DIRECT_GIT_FALLBACK_ERROR_PATTERN, GIT_ERROR_CODE_HEADER } from '../../../terraform/protocol/client-profile.ts'
import { REVALIDATE_GIT_REFS_HEADER } from '../../../terraform/protocol/git-rules.ts'
import { parseRepositoryAddress, type RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import type { GitRepositoryService } from '../../mirror/repositories/git-repository-service.ts'
import type { GitPackDownload } from '../../mirror/repositories/upload-pack-responder.ts'
import { isDisclosedBanError } from '../../mirror/visibility/not-found-errors.ts'
import { getCacheControlHeader, getCallerAccessView } from '../requests/caller.ts'
import { withoutIdleTimeout } from '../requests/client-request-context.ts'
import { GitRequestBodyReader } from '../requests/git-request-body.ts'
import {
  getRequestLogContext,
  type HonoNodeEnv,
  type RequestLogContext,
  recordMatchedRoute,
} from '../requests/request-log-context.ts'
import { toErrorResponse } from '../responses/error-response.ts'

export const GIT_BASE_PATH = '/git/'

/** How long one response may take. */
const MAX_RESPONSE_MS = 60 * 60_000
/** How long a client may go without reading. Node may wait up to twice as long. Git sends data every few seconds. */
const MAX_STALL_MS = 60_000

/**
 * Git's smart HTTP protocol, read-only: `info/refs`, then `git-upload-pack`. Errors are plain text, because git prints
 * that, and Terraform shows git's output. With `hasParent`, no error makes `exec` fall back to the origin.
 */
export function createGitRoutes(
  repositories: GitRepositoryService,
  { hasParent = false, maxStallMs = MAX_STALL_MS } = {},
): Hono<HonoNodeEnv> {
  const routes = new Hono<HonoNodeEnv>()
  const bodyReader = new GitRequestBodyReader()

  // A pipeline's jobs send their requests simultaneously. Handling all in one tick would delay metadata requests.
  routes.use((_context, next) => waitForOwnTick().then(next))

  routes.get('/:host/:path{.+}/info/refs', async (context) => {
    const logContext = recordMatchedRoute(context)
    if (context.req.query('service') !== 'git-upload-pack')
      throw new MirrorError(
        'METHOD_NOT_ALLOWED',
        "repositories are read-only, and served only over git's smart HTTP protocol",
        {
          method: context.req.query('service') ?? 'a plain file',
        },
      )
    const { incoming } = context.env
    const address = await withoutIdleTimeout(incoming, () =>
      repositories.find(getCallerAccessView(context), parseRequestedRepository(context)),
    )
    const revalidate = context.req.header(REVALIDATE_GIT_REFS_HEADER) === 'true'
    logContext.outcome = await withoutIdleTimeout(incoming, () => repositories.refresh(address, { revalidate }))
    // All clients that waited for one fetch continue at the same moment.
    await waitForOwnTick()
    return await sendUploadPack(context, repositories, { address, body: undefined, maxStallMs })
  })

  routes.post('/:host/:path{.+}/git-upload-pack', async (context) => {
    recordMatchedRoute(context)
    const address = await repositories.find(getCallerAccessView(context), parseRequestedRepository(context))
    using body = await bodyReader.read(context.env.incoming)
    return await sendUploadPack(context, repositories, { address, body: body.bytes, maxStallMs })
  })

  routes.onError((error, context) => {
    const logContext = getRequestLogContext(context.env.incoming)
    logContext.error = challengeIfAnonymous(error, logContext)
    const { status, reasonPhrase, headers, body } = toErrorResponse(logContext.error, logContext.id, {
      ...logContext,
      printsText: true,
    })
    if (context.req.method === 'POST' && hasErrorCode(error, 'MODULE_NOT_FOUND')) return errorPacket(body)
    context.env.outgoing.statusMessage = reasonPhrase
    const code = isMirrorError(logContext.error) ? logContext.error.code : undefined
    const isShown = code !== undefined && !(hasParent && DIRECT_GIT_FALLBACK_ERROR_PATTERN.test(code))
    return new Response(body, { status, headers: { ...headers, ...(isShown && { [GIT_ERROR_CODE_HEADER]: code }) } })
  })

  return routes
}

/** True for the only POST that the public listener accepts. */
export function isGitUploadPackPost({ method, url = '' }: IncomingMessage): boolean {
  return method === 'POST' && url.startsWith(GIT_BASE_PATH) && url.endsWith('/git-upload-pack')
}

function parseRequestedRepository(context: Context<HonoNodeEnv>): RepositoryAddress {
  const { host = '', path = '' } = context.req.param() as Record<string, string>
  const address = parseRepositoryAddress(host, path)
  getRequestLogContext(context.env.incoming).fields.repository = `${address.host}/${address.path}`
  return address
}

async function sendUploadPack(
  context: Context<HonoNodeEnv>,
  repositories: GitRepositoryService,
  { address, body, maxStallMs }: { address: RepositoryAddress; body: Buffer | undefined; maxStallMs: number },
): Promise<Response> {
  const { incoming, outgoing } = context.env
  const logContext = getRequestLogContext(incoming)
  const stop = new AbortController()
  const { signal } = stop
  // Not `AbortSignal.timeout`, which would keep some memory of each request for the whole time.
  const limit = setTimeout(() => stop.abort(new Error('the response takes too long')), MAX_RESPONSE_MS).unref()
  const onClose = (): void => stop.abort(new Error('the client disconnected'))
  // The client may have disconnected while it waited for a fetch.
  if (outgoing.destroyed) onClose()
  else outgoing.once('close', onClose)
  const given = context.req.header('git-protocol')
  const protocol = given !== undefined && /^version=[012]$/.test(given) ? given : undefined
  const onPack = (pack: GitPackDownload): void => {
    logContext.gitPack = pack
  }
  try {
    await repositories.serveUploadPack(
      getCallerAccessView(context),
      address,
      { body, protocol, signal, onPack },
      async (chunks, isStale) => {
        // Only the first request of a clone has an outcome in the log and the statistics.
        const outcome = logContext.outcome ?? (isStale ? 'stale' : undefined)
        // On timeout, Node closes the connection. It restores the usual timeout for the next request.
        outgoing.setTimeout(maxStallMs)
        outgoing.writeHead(200, {
          'Content-Type': `application/x-git-upload-pack-${body === undefined ? 'advertisement' : 'result'}`,
          'Cache-Control': getCacheControlHeader(context, 'document'),
          ...(outcome && { 'Terramirror-Cache': outcome }),
        })
        if (body === undefined && protocol !== 'version=2') outgoing.write('001e# service=git-upload-pack\n0000')
        for await (const chunk of chunks) {
          await waitForOwnTick()
          logContext.sentBytes += chunk.length
          if (!outgoing.write(chunk)) await once(outgoing, 'drain', { signal })
        }
        outgoing.end()
      },
    )
  } catch (error) {
    if (!outgoing.headersSent) throw error
    // A partial pack must not look complete.
    logContext.error = toError(error)
    outgoing.destroy()
  } finally {
    clearTimeout(limit)
    outgoing.off('close', onClose)
  }
  return RESPONSE_ALREADY_SENT
}

/** Git prints only the status of a failed POST, so hosts report a missing commit inside a successful response. */
function errorPacket(text: string): Response {
  const packet = `ERR ${text.trimEnd()}`
  const length = (Buffer.byteLength(packet) + 4).toString(16).padStart(4, '0')
  const headers = { 'Content-Type': 'application/x-git-upload-pack-result', 'Cache-Control': 'no-store' }
  return new Response(length + packet, { headers })
}

/**
 * Git sends its token only after a 401, so anonymous callers get a 401 for every repository that they may not use,
 * whether or not it exists.
 */
function challengeIfAnonymous(error: Error, { auth, caller }: RequestLogContext): Error {
  const isAnonymous = auth !== undefined && caller?.fields.caller === undefined
  if (!isAnonymous || !hasErrorCode(error, 'ORIGIN_NOT_ALLOWED')) return error
  const message = isDisclosedBanError(error)
    ? error.message
    : 'this mirror does not serve that repository without a valid token'
  return new MirrorError('CREDENTIALS_MISSING', message, {}, error.cause)
}

let lastTick: Promise<void> = Promise.resolve()

/** Resumes one caller per event loop tick, so that other requests can run between blocking steps. */
function waitForOwnTick(): Promise<void> {
  lastTick = lastTick.then(() => setImmediate())
  return lastTick
}
