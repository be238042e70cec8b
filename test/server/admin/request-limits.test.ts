import { once } from 'node:events'
import { connect } from 'node:net'
import { expect, test } from 'vitest'
import { startAdminTestServer, TEST_ADMIN_TOKEN } from './admin-test-server.ts'

/** An operation that stays unfinished until it is released. */
function createBlockedOperation<T>(result: T) {
  const running: (() => void)[] = []
  const run = () => new Promise<T>((resolve) => running.push(() => resolve(result)))
  return { running, run }
}

test('a second large request waits for the first, while small requests proceed', async () => {
  const { running, run: plan } = createBlockedOperation({ items: [], bytes: 0, unknownSizes: 0 })
  await using server = await startAdminTestServer({
    warm: { plan, start: () => Promise.reject(new Error('not asked for')) },
  })
  const body = `{"dryRun":true}${' '.repeat(21_000_000)}`
  const responses = [1, 2].map(() => server.request('/warm', { method: 'POST', body }))
  await expect.poll(() => running.length).toBe(1)
  expect((await server.request('/verify', { method: 'POST', body: {} })).status).toBe(202)
  expect(running.length).toBe(1)
  running[0]?.()
  await expect.poll(() => running.length).toBe(2)
  running[1]?.()
  expect(await Promise.all(responses)).toMatchObject([{ status: 200 }, { status: 200 }])
})

test('a client that disconnects during its upload releases its share of the body budget', async () => {
  await using server = await startAdminTestServer()
  const head = `POST /admin/api/v1/verify HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer ${TEST_ADMIN_TOKEN}\r\nContent-Length: 20000000`
  const sockets = [1, 2, 3, 4].map(() => connect(server.port, '127.0.0.1'))
  for (const socket of sockets) socket.write(`${head}\r\nExpect: 100-continue\r\n\r\n{`)
  await Promise.all(sockets.map((socket) => once(socket, 'data')))
  for (const socket of sockets) socket.destroy()
  expect((await server.request('/verify', { method: 'POST', body: `{}${' '.repeat(21_000_000)}` })).status).toBe(202)
})

test.each([
  ['larger than 32 MB', () => ' '.repeat(40_000_000)],
  ['more than 250000 JSON values', () => `{"providers":[${'{},'.repeat(200_000)}{}]}`],
])('a fully uploaded body is rejected with the message "%s"', async (problem, createBody) => {
  await using server = await startAdminTestServer()
  const { status, json } = await server.request('/warm', { method: 'POST', body: createBody() })
  expect([status, json.problems]).toEqual([400, [`body: ${problem}`]])
})

test('a third import waits until one of two running imports has ended', async () => {
  const { running, run: importArchive } = createBlockedOperation({ items: [], changes: [], gaps: [] })
  await using server = await startAdminTestServer({
    import: { importArchive, findBaselineGaps: async () => ({ gaps: [], baselines: [] }) },
  })
  const headers = { 'content-type': 'application/x-tar' }
  const responses = [1, 2, 3].map(() => server.request('/import', { method: 'POST', body: 'tar', headers }))
  await expect.poll(() => running.length).toBe(2)
  await server.request('/stats')
  expect(running.length).toBe(2)
  running[0]?.()
  await expect.poll(() => running.length).toBe(3)
  for (const release of running) release()
  expect((await Promise.all(responses)).map(({ status }) => status)).toEqual([200, 200, 200])
})
