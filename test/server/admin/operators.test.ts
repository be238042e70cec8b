import { hash } from 'node:crypto'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { listAdminRoutes } from '../../../src/server/admin/admin-app.ts'
import { type AdminTestServer, startAdminTestServer } from './admin-test-server.ts'
import { createStubAdminOperations, SAMPLE_JOB_ID } from './stub-operations.ts'

const alice = { sha256: hash('sha256', 'secret-of-alice'), role: 'write' } as const
const bob = { sha256: hash('sha256', 'secret-of-bob'), role: 'read' } as const

let operations: ReturnType<typeof createStubAdminOperations>
let server: AdminTestServer

beforeEach(async () => {
  operations = createStubAdminOperations()
  server = await startAdminTestServer(operations)
  server.operators.replace({ alice, bob })
})
afterEach(() => server[Symbol.asyncDispose]())

const statusWith = async (token: string | null) => (await server.request('/stats', { token })).status

test('every mutating route denies the read role before it runs any operation', async () => {
  const changes = listAdminRoutes(server.app).filter((route) => !/^GET |\/export\//.test(route))
  expect(changes.length).toBeGreaterThan(10)
  for (const route of changes) {
    const [method = '', path = ''] = route.replaceAll(/:\w+/g, 'a').split(' ')
    const { status, json } = await server.request(`/${path}`, { method, token: 'secret-of-bob', body: {} })
    expect({ route, status, code: json.code }).toEqual({ route, status: 403, code: 'ROLE_INSUFFICIENT' })
  }
  expect(operations.calls).toEqual([])
  expect(await server.audit()).toMatchObject(changes.map(() => ({ who: 'bob', result: 'refused' })))
  expect(await statusWith('secret-of-bob')).toBe(200)
})

test('every admin API route denies the metrics role', async () => {
  server.operators.replace({ bob: { ...bob, role: 'metrics' } })
  for (const route of listAdminRoutes(server.app)) {
    const [method = '', path = ''] = route.replaceAll(/:\w+/g, 'a').split(' ')
    const { status } = await server.request(`/${path}`, { method, token: 'secret-of-bob' })
    expect({ route, status }).toEqual({ route, status: 403 })
  }
  expect(operations.calls).toEqual([])
  expect(await server.audit()).toContainEqual(expect.objectContaining({ action: 'export', result: 'refused' }))
})

test('the warm role is denied every route but those for warming, jobs and pin sets', async () => {
  server.operators.replace({ bob: { ...bob, role: 'warm', pins: ['a'] } })
  const open: string[] = []
  for (const route of listAdminRoutes(server.app)) {
    const [method = '', path = ''] = route.replaceAll(/:\w+/g, 'a').split(' ')
    const { status } = await server.request(`/${path}`, { method, token: 'secret-of-bob' })
    if (status !== 403) open.push(route.replace('/admin/api/v1', ''))
  }
  expect(open).toEqual([
    ...['GET /jobs', 'GET /jobs/:id', 'GET /jobs/:id/events', 'DELETE /jobs/:id', 'POST /warm'],
    ...['GET /pins', 'GET /pins/:name', 'PUT /pins/:name', 'DELETE /pins/:name'],
  ])
})

test('the audit log records who exported what', async () => {
  await server.request('/export?pins=production', { token: 'secret-of-bob' })
  const target = expect.stringMatching(/^\d+ items? with pins=production$/)
  expect(await server.audit()).toMatchObject([{ who: 'bob', action: 'export', target, result: 'done' }])
})

test('the read role may export incrementally, which the audit log records', async () => {
  const request = { method: 'POST', token: 'secret-of-bob', body: { after: [] } }
  expect((await server.request('/export/incremental', request)).status).toBe(200)
  expect(await server.audit()).toMatchObject([{ who: 'bob', action: 'exportIncremental', result: 'done' }])
})

test('the audit log and the request log name the operator, but never the token', async () => {
  await server.request(`/jobs/${SAMPLE_JOB_ID}`, { method: 'DELETE', token: 'secret-of-alice' })
  await server.request(`/jobs/${SAMPLE_JOB_ID}`, { method: 'DELETE' })
  const audit = await server.audit()
  expect(audit).toMatchObject([
    { who: 'alice', result: 'done' },
    { who: 'admin.token', result: 'done' },
  ])
  expect(server.logText).toContain('"operator":"alice"')
  expect(server.logText + JSON.stringify(audit)).not.toContain('secret-of')
})

test('a removed operator is denied immediately, and other operators keep their access', async () => {
  expect(await statusWith('secret-of-alice')).toBe(200)
  server.operators.replace({ bob })
  expect(await statusWith('secret-of-alice')).toBe(401)
  expect(await statusWith('secret-of-bob')).toBe(200)
  expect((await server.request('/stats')).status).toBe(200)
})

test('the admin API accepts neither a token hash nor an empty token', async () => {
  server.operators.replace({ alice, unset: { sha256: hash('sha256', ''), role: 'write' } })
  for (const token of [alice.sha256, '', null]) expect(await statusWith(token)).toBe(401)
})
