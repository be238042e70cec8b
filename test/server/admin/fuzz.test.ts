import fc from 'fast-check'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { RUNS_REPETITIONS } from '../../repetitions.ts'
import { type AdminTestServer, startAdminTestServer } from './admin-test-server.ts'
import { arbitraryAdminRequest, type OpenApiDocument } from './fuzz-requests.ts'

const REQUESTS = RUNS_REPETITIONS ? 3_000 : 1_000

let server: AdminTestServer
let document: OpenApiDocument

beforeAll(async () => {
  server = await startAdminTestServer()
  document = (await server.request('/openapi.json')).json
})
afterAll(() => server[Symbol.asyncDispose]())

test('no fuzzed request causes a 5xx, and every error response has a code and a request ID', async () => {
  const statuses = new Map<number, number>()
  const property = fc.asyncProperty(arbitraryAdminRequest(document), async ({ method, path, headers, body }) => {
    const hasBody = body !== undefined && body !== '' && method !== 'GET' && method !== 'HEAD'
    const {
      status,
      json,
      headers: responseHeaders,
    } = await server.request(`/${path}`, {
      method,
      headers,
      ...(hasBody ? { body } : {}),
    })
    statuses.set(status, (statuses.get(status) ?? 0) + 1)
    expect(status).toBeLessThan(500)
    if (status < 400 || method === 'HEAD') return
    expect(json).toMatchObject({ error: expect.any(String), code: expect.stringMatching(/^[A-Z_]+$/) })
    expect(json.request_id).toBe(responseHeaders['x-request-id'])
  })
  await fc.assert(property, { numRuns: REQUESTS })
  // Make sure that the requests get past the first checks often enough.
  for (const status of [200, 202, 400, 404, 405])
    expect(statuses.get(status), String(status)).toBeGreaterThan(REQUESTS / 150)
  expect(server.logText).not.toContain('"level":"error"')
}, 120_000)
