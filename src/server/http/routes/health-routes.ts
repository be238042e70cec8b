import { type Context, Hono } from 'hono'
import { MirrorError } from '../../../base/errors.ts'
import type { Metrics } from '../../metrics/metrics.ts'
import { type HonoNodeEnv, recordMatchedRoute } from '../requests/request-log-context.ts'

export type ReadinessState = 'starting' | 'ready' | 'program-missing' | 'draining'

/**
 * `/healthz` (the process responds), `/readyz` (503 unless `ready`; origins do not matter, because a mirror
 * whose origin is down still serves what is cached) and `/metrics` (Prometheus).
 */
export function createHealthRoutes(parts: { lifecycle: () => ReadinessState; metrics: Metrics }): Hono<HonoNodeEnv> {
  const routes = new Hono<HonoNodeEnv>()
  routes.get('/healthz', (context) => {
    recordMatchedRoute(context)
    return sendWithLength(context, JSON.stringify({ status: 'ok' }), 'application/json')
  })
  routes.get('/readyz', (context) => {
    recordMatchedRoute(context)
    const status = parts.lifecycle()
    return sendWithLength(context, JSON.stringify({ status }), 'application/json', status === 'ready' ? 200 : 503)
  })
  routes.get('/metrics', async (context) => {
    if (recordMatchedRoute(context).auth !== undefined) {
      const message =
        'with "auth", metrics are served only at /metrics on the admin listener, because they reveal origins and providers'
      throw new MirrorError('ITEM_NOT_FOUND', message, { item: 'metrics' })
    }
    return await sendMetrics(context, parts.metrics)
  })
  return routes
}

/** Sends all metrics in the text format of Prometheus. */
export async function sendMetrics(context: Context<HonoNodeEnv>, metrics: Metrics): Promise<Response> {
  recordMatchedRoute(context)
  return sendWithLength(context, await metrics.text(), metrics.contentType)
}

/** Sends a body with its length, so that HEAD has it too. */
function sendWithLength(
  context: Context<HonoNodeEnv>,
  body: string,
  contentType: string,
  status: 200 | 503 = 200,
): Response {
  const length = String(Buffer.byteLength(body))
  return context.body(body, status, {
    'Content-Type': contentType,
    'Content-Length': length,
    'Cache-Control': 'no-store',
  })
}
