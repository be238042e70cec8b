import type { MiddlewareHandler } from 'hono'
import { ResourceBudget } from '../../../base/concurrency/resource-budget.ts'
import type { HonoNodeEnv } from '../requests/request-log-context.ts'

const MAX_VIEWS = 8
const MAX_WAIT_MS = 20_000
/** A browser that stops reading must not keep its slot. */
const MAX_SEND_MS = 60_000

/**
 * Limits the pages that are being rendered or sent, because each can take megabytes.
 * @throws MirrorError `OVERLOADED`
 */
export function createCatalogPageConcurrencyLimiter(): MiddlewareHandler<HonoNodeEnv> {
  const views = new ResourceBudget({ name: 'pages of modules', total: MAX_VIEWS, maxWaitMs: MAX_WAIT_MS })
  return async ({ env: { outgoing } }, next) => {
    const closed = new Promise((resolve) => outgoing.once('close', resolve))
    const view = await views.acquire()
    // An idle TLS connection would keep a buffer of the size of the page.
    outgoing.shouldKeepAlive = false
    try {
      await next()
    } finally {
      const timer = setTimeout(() => outgoing.destroy(), MAX_SEND_MS).unref()
      void closed.then(() => {
        clearTimeout(timer)
        view[Symbol.dispose]()
      })
    }
  }
}
