import { hash } from 'node:crypto'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { listRoutes } from '../../../src/server/admin/admin-app.ts'
import { type AdminStage, openAdminStage } from './admin-stage.ts'
import { JOB_ID, standIns } from './stand-ins.ts'

const alice = { sha256: hash('sha256', 'secret-of-alice'), role: 'write' } as const
const bob = { sha256: hash('sha256', 'secret-of-bob'), role: 'read' } as const

let operations: ReturnType<typeof standIns>
let stage: AdminStage

beforeEach(async () => {
  operations = standIns()
  stage = await openAdminStage(operations)
  stage.operators.replace({ alice, bob })
})
afterEach(() => stage[Symbol.asyncDispose]())

const statusWith = async (token: string | null) => (await stage.ask('/stats', { token })).status

test('the role read is refused by every route that changes something, before anything is done', async () => {
  const changes = listRoutes(stage.app).filter((route) => !route.startsWith('GET '))
  expect(changes.length).toBeGreaterThan(10)
  for (const route of changes) {
    const [method = '', path = ''] = route.replaceAll(/:\w+/g, 'a').split(' ')
    const { status, json } = await stage.ask(`/${path}`, { method, token: 'secret-of-bob', body: {} })
    expect({ route, status, code: json.code }).toEqual({ route, status: 403, code: 'ROLE_INSUFFICIENT' })
  }
  expect(operations.asked).toEqual([])
  expect(await stage.audit()).toMatchObject(changes.map(() => ({ who: 'bob', result: 'refused' })))
  expect(await statusWith('secret-of-bob')).toBe(200)
})

test('the role metrics is denied by every route of the API', async () => {
  stage.operators.replace({ bob: { ...bob, role: 'metrics' } })
  for (const route of listRoutes(stage.app)) {
    const [method = '', path = ''] = route.replaceAll(/:\w+/g, 'a').split(' ')
    const { status } = await stage.ask(`/${path}`, { method, token: 'secret-of-bob' })
    expect({ route, status }).toEqual({ route, status: 403 })
  }
  expect(operations.asked).toEqual([])
  expect(await stage.audit()).toContainEqual(expect.objectContaining({ action: 'export', result: 'refused' }))
})

test('the audit says who exported what', async () => {
  await stage.ask('/export?pins=production', { token: 'secret-of-bob' })
  const target = expect.stringMatching(/^\d+ items with pins=production$/)
  expect(await stage.audit()).toMatchObject([{ who: 'bob', action: 'export', target, result: 'done' }])
})

test('the audit and the log name the operator, and never the token', async () => {
  await stage.ask(`/jobs/${JOB_ID}`, { method: 'DELETE', token: 'secret-of-alice' })
  await stage.ask(`/jobs/${JOB_ID}`, { method: 'DELETE' })
  const audit = await stage.audit()
  expect(audit).toMatchObject([
    { who: 'alice', result: 'done' },
    { who: 'admin.token', result: 'done' },
  ])
  expect(stage.logText).toContain('"operator":"alice"')
  expect(stage.logText + JSON.stringify(audit)).not.toContain('secret-of')
})

test('an operator who was removed is refused at once, and the others stay', async () => {
  expect(await statusWith('secret-of-alice')).toBe(200)
  stage.operators.replace({ bob })
  expect(await statusWith('secret-of-alice')).toBe(401)
  expect(await statusWith('secret-of-bob')).toBe(200)
  expect((await stage.ask('/stats')).status).toBe(200)
})

test('neither a digest nor an empty token opens the API', async () => {
  stage.operators.replace({ alice, unset: { sha256: hash('sha256', ''), role: 'write' } })
  for (const token of [alice.sha256, '', null]) expect(await statusWith(token)).toBe(401)
})
