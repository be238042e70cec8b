import type { IncomingMessage } from 'node:http'
import { addAbortSignal } from 'node:stream'
import { text as readText } from 'node:stream/consumers'
import type { MiddlewareHandler } from 'hono'
import { settledWithin } from '../../base/concurrency/deadline.ts'
import { ResourceBudget } from '../../base/concurrency/resource-budget.ts'
import { measureJsonComplexity } from '../../base/json-complexity.ts'
import type { AdminHonoEnv } from './admin-env.ts'
import { createInvalidRequestError } from './request-problems.ts'

/** Enough for the lock files and configurations of a whole company. */
const MAX_BODY_BYTES = 32_000_000
/** The largest request leaves room for small ones. */
const TOTAL_BODY_BYTES = 40_000_000
/** A small request can cause much work too, so it counts as this large. */
const MIN_SHARE_BYTES = 250_000
const MAX_VALUES = 250_000
/** Commands wait a minute for a response. */
const BODY_WAIT_MS = 30_000
/** How long a body may take to arrive while it holds its share of the budget. */
const RECEIVE_MS = 300_000
/** Commands wait five minutes for a transfer to make progress. */
const TRANSFER_WAIT_MS = 240_000
/** An upload may fall this far behind `MIN_BYTES_PER_SECOND`. */
const MAX_LAG_MS = 20_000
const MIN_BYTES_PER_SECOND = 10_000

/**
 * Reads a request's JSON body once it fits into the shared budget, and holds that share until the handler returns.
 * Rejects a body that is too large, or of unknown size, before reading any of it.
 */
export function limitRequestBodies(): MiddlewareHandler<AdminHonoEnv> {
  const name = `admin requests (${TOTAL_BODY_BYTES / 1_000_000} MB together)`
  const budget = new ResourceBudget({ name, total: TOTAL_BODY_BYTES, maxWaitMs: BODY_WAIT_MS })
  return async ({ req, env }, next) => {
    if (req.header('transfer-encoding') !== undefined)
      throw createInvalidRequestError(['body: needs a Content-Length'], undefined, { subcode: 'LENGTH_REQUIRED' })
    const bytes = Number(req.header('content-length') ?? 0)
    if (bytes > MAX_BODY_BYTES) throw createInvalidRequestError([`body: larger than ${MAX_BODY_BYTES / 1_000_000} MB`])
    if (bytes === 0) return await next()
    using _share = await budget.acquire(Math.max(bytes, MIN_SHARE_BYTES))
    const text = await readText(addAbortSignal(AbortSignal.timeout(RECEIVE_MS), env.incoming)).catch(
      (error: unknown) => {
        throw createInvalidRequestError(['body: the upload was interrupted'], error)
      },
    )
    if (measureJsonComplexity(text).values > MAX_VALUES)
      throw createInvalidRequestError([`body: more than ${MAX_VALUES} JSON values`])
    // The route parses this. If Hono read the body, it would keep the bytes as well as the text.
    Object.assign(req.bodyCache, { text: Promise.resolve(text) })
    await next()
  }
}

/** Keeps a connection open while a long operation sends nothing. Node.js restores the limit for the next request. */
export function disableIdleTimeout({ socket }: IncomingMessage): void {
  socket.setTimeout(0)
}

/** Lets `total` transfers run at a time, each until its handler has returned and its response has ended. */
export function limitConcurrentAdminTransfers(name: string, total: number): MiddlewareHandler<AdminHonoEnv> {
  const budget = new ResourceBudget({ name: `${name} (${total} at a time)`, total, maxWaitMs: TRANSFER_WAIT_MS })
  return async ({ env: { outgoing } }, next) => {
    const share = await budget.acquire()
    try {
      await next()
    } finally {
      if (outgoing.destroyed) share[Symbol.dispose]()
      else outgoing.once('close', () => share[Symbol.dispose]())
    }
  }
}

/**
 * Passes a body through as long as it arrives at a minimum rate, so that a stalled client cannot occupy a slot. Only
 * the time spent waiting for the client counts.
 * @throws MirrorError `REQUEST_INVALID`
 */
export async function* enforceMinimumUploadRate(body: AsyncIterator<Uint8Array>): AsyncGenerator<Uint8Array> {
  let creditMs = MAX_LAG_MS
  try {
    for (;;) {
      const [next, startedAt] = [body.next(), performance.now()]
      if (!(await settledWithin(next, creditMs))) {
        const rate = `${MIN_BYTES_PER_SECOND / 1_000} kB/s`
        throw createInvalidRequestError([
          `body: the upload stalled, or was slower than ${rate}; check the connection and try again`,
        ])
      }
      const { done, value } = await next
      if (done) return
      const earnedMs = (1_000 * value.length) / MIN_BYTES_PER_SECOND
      creditMs = Math.min(MAX_LAG_MS, creditMs - (performance.now() - startedAt) + earnedMs)
      yield value
    }
  } finally {
    // Not awaited: after a stall, it waits until the connection closes.
    body.return?.().catch(() => undefined)
  }
}
