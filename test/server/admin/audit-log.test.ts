import { expect, test } from 'vitest'
import { MirrorError } from '../../../src/base/errors.ts'
import { AuditLog } from '../../../src/server/admin/audit-log.ts'
import { stubOf } from '../../fixtures/stub.ts'
import { MemoryStateStore } from '../store/memory/memory-state-store.ts'
import { startAdminTestServer } from './admin-test-server.ts'

const entry = { who: 'admin.token', client: '127.0.0.1', action: 'pin', result: 'done', requestId: 'r' } as const

async function openAudit() {
  const clock = { now: Date.parse('2026-12-01T10:00:00Z') }
  const journal = await new MemoryStateStore().journal('audit')
  const open = () => AuditLog.open({ journal, now: () => clock.now })
  const read = async () => {
    const lines: Record<string, unknown>[] = []
    for await (const line of journal.read()) lines.push(line as Record<string, unknown>)
    return lines
  }
  return { clock, journal, open, read }
}

test('trimming the audit log keeps the newest lines in order, even during concurrent writes', async () => {
  const { journal, open, read } = await openAudit()
  for (let line = 0; line < 24_990; line++) await journal.append({ line }, 'written')
  const audit = await open()
  await Promise.all(Array.from({ length: 20 }, (_, index) => audit.record({ ...entry, target: String(index) })))
  const lines = await read()
  expect(lines).toHaveLength(20_010)
  expect(lines.slice(-20).map(({ target }) => target)).toEqual(Array.from({ length: 20 }, (_, index) => String(index)))
  expect(lines[0]).toEqual({ line: 5_000 })
})

test('logs unauthenticated attempts once a minute, with a count', async () => {
  const { clock, open, read } = await openAudit()
  const audit = await open()
  const rejected = { client: '10.0.0.1', requestId: 'r' }
  for (let each = 0; each < 1_000; each++) void audit.recordUnauthorized(rejected)
  clock.now += 60_000
  await audit.recordUnauthorized(rejected)
  expect((await read()).map(({ attempts }) => attempts)).toEqual([1, 1_000])
})

test('an audit line that counts several denied attempts has no operator name', async () => {
  const { clock, open, read } = await openAudit()
  const audit = await open()
  const rejected = { client: '10.0.0.1', requestId: 'r' }
  await audit.recordUnauthorized({ ...rejected, who: 'alice' })
  await audit.recordUnauthorized(rejected)
  clock.now += 60_000
  await audit.recordUnauthorized({ ...rejected, who: 'alice' })
  expect(await read()).toMatchObject([{ who: 'alice' }, { who: null, attempts: 2 }])
})

test('still logs unauthenticated attempts after the clock is set back', async () => {
  const { clock, open, read } = await openAudit()
  const audit = await open()
  await audit.recordUnauthorized({ client: '10.0.0.1', requestId: 'r' })
  clock.now -= 365 * 86_400_000
  await audit.recordUnauthorized({ client: '10.0.0.1', requestId: 'r' })
  expect(await read()).toHaveLength(2)
})

test('a change that cannot be audited gets an error response, and is counted in a metric', async () => {
  const audit = stubOf<AuditLog>({
    record: () => Promise.reject(new MirrorError('STORAGE_FULL', 'no room for the audit', { operation: 'append' })),
  })
  await using server = await startAdminTestServer({}, audit)
  const done = await server.request('/pins/release', { method: 'DELETE' })
  expect([done.status, done.json.code]).toEqual([507, 'STORAGE_FULL'])
  const rejected = await server.request('/verify', { method: 'POST', body: { rate: 0 } })
  expect([rejected.status, rejected.json.code]).toEqual([507, 'STORAGE_FULL'])
  expect((await server.request('/jobs')).status).toBe(200)
  expect(await server.metrics.text()).toContain('terramirror_audit_failures_total 2')
})
