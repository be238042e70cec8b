import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { silentLog } from '../../../../src/base/log.ts'
import { createRequestListener } from '../../../../src/server/http/request-listener.ts'
import { RequestLogAndMetricsRecorder } from '../../../../src/server/http/requests/request-recorder.ts'
import { createHealthRoutes, type ReadinessState } from '../../../../src/server/http/routes/health-routes.ts'
import { Metrics } from '../../../../src/server/metrics/metrics.ts'
import { STUB_REQUEST_RECORDER_PARTS } from '../../stub-parts.ts'
import { noAuthListenerParts } from '../no-auth-listener-parts.ts'

const STAGES = ['starting', 'ready', 'draining'] as const

let stack: AsyncDisposableStack
let lifecycle: ReadinessState
let url: string

beforeEach(async () => {
  stack = new AsyncDisposableStack()
  lifecycle = 'starting'
  const metrics = new Metrics({ origins: [], perProvider: false })
  const routes = createHealthRoutes({ lifecycle: () => lifecycle, metrics })
  const server = createServer(
    createRequestListener(routes, {
      ...noAuthListenerParts,
      recorder: new RequestLogAndMetricsRecorder({ ...STUB_REQUEST_RECORDER_PARTS, log: silentLog(), metrics }),
    }),
  )
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  stack.defer(() => {
    server.close()
    server.closeAllConnections()
  })
})
afterEach(() => stack.disposeAsync())

describe('health routes', () => {
  it('/healthz returns 200 while starting, ready or draining', async () => {
    for (lifecycle of STAGES) {
      const response = await fetch(`${url}/healthz`)
      expect([response.status, await response.json()]).toEqual([200, { status: 'ok' }])
    }
  })

  it('/readyz returns 200 when ready, and 503 while starting or draining', async () => {
    const statuses: unknown[] = []
    for (lifecycle of STAGES) {
      const response = await fetch(`${url}/readyz`)
      statuses.push(response.status, await response.json())
    }
    expect(statuses).toEqual([503, { status: 'starting' }, 200, { status: 'ready' }, 503, { status: 'draining' }])
  })

  it('/metrics uses the Prometheus text format', async () => {
    const response = await fetch(`${url}/metrics`)
    expect(response.headers.get('content-type')).toMatch(/^text\/plain; version=0\.0\.4/)
    expect(await response.text()).toContain('# TYPE terramirror_requests_total counter')
  })

  it.each(['/healthz', '/readyz', '/metrics'])(
    '%s is sent with no-store, and HEAD returns its Content-Length',
    async (path) => {
      lifecycle = 'ready'
      const response = await fetch(`${url}${path}`)
      expect(response.headers.get('cache-control')).toBe('no-store')
      const head = await fetch(`${url}${path}`, { method: 'HEAD' })
      expect(head.status).toBe(200)
      expect(Number(head.headers.get('content-length'))).toBeGreaterThan(0)
      expect(await head.text()).toBe('')
    },
  )
})
