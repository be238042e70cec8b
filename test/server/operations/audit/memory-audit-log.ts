import type { AuditLogLine } from '../../../../src/admin-api/audit.ts'
import { createLog } from '../../../../src/base/log.ts'
import { AuditLog } from '../../../../src/server/operations/audit/audit-log.ts'
import { MemoryStateStore } from '../../store/memory/memory-state-store.ts'

/** Each call of `open` is the audit log of another process, on the same state. */
export async function createMemoryAuditLog() {
  const clock = { now: Date.parse('2026-12-01T10:00:00Z') }
  const state = new MemoryStateStore()
  const { records } = state
  const journal = await state.journal('audit')
  const log = createLog({ level: 'error', format: 'json' }, { write: () => undefined })
  const open = () =>
    AuditLog.open({ onLine: undefined, journal, records, now: () => clock.now, log, onFailure: () => undefined })
  const read = async () => (await Array.fromAsync(journal.read())) as AuditLogLine[]
  return { clock, journal, records, open, read }
}
