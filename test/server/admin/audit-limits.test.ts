import { mkdtempDisposable } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, test } from 'vitest'
import { createLog } from '../../../src/base/log.ts'
import { searchAuditLog } from '../../../src/server/admin/audit-search.ts'
import { AuditLog } from '../../../src/server/operations/audit/audit-log.ts'
import { DiskJournal } from '../../../src/server/store/disk/disk-journal.ts'
import { DurableDirectoryTree } from '../../../src/server/store/disk/durable-directories.ts'
import { MemoryRecordStore } from '../store/memory/memory-record-store.ts'

const EXPORT = { who: 'robot', client: 'socket', action: 'export', target: '1 items', result: 'done' } as const
/** The logs below have more than 20 MB. */
const MAX_GROWTH = 5_000_000

setFlagsFromString('--expose-gc')
const collectGarbage: () => void = runInNewContext('gc')

function measureHeap(): number {
  collectGarbage()
  return process.memoryUsage().heapUsed
}

/** An audit log on disk. `onRead` is called for each entry that a search or a trim reads. */
async function openLog(count: number, bytesPerEntry: number, onRead: () => void) {
  const opened = new AsyncDisposableStack()
  const { path } = opened.use(await mkdtempDisposable(join(tmpdir(), 'test-audit-')))
  const log = createLog({ level: 'error', format: 'json' }, { write: () => undefined })
  const directories = new DurableDirectoryTree(path)
  const journal = opened.use(await DiskJournal.open({ directories, path: join(path, 'audit.ndjson'), log }))
  const line = { ...EXPORT, at: '2026-03-01T00:00:00.000Z', versions: ['v'.repeat(bytesPerEntry)] }
  await journal.replace(Array.from({ length: count }, (_, id) => ({ ...line, requestId: `${id}` })))
  const [readBackward, retain] = [journal.readBackward.bind(journal), journal.retain.bind(journal)]
  journal.readBackward = async function* (...args) {
    for await (const entry of readBackward(...args)) {
      onRead()
      yield entry
    }
  }
  journal.retain = (keep) =>
    retain((entry) => {
      onRead()
      return keep(entry)
    })
  const records = new MemoryRecordStore()
  const audit = await AuditLog.open({
    onLine: undefined,
    journal,
    records,
    now: Date.now,
    log,
    onFailure: () => undefined,
  })
  return { audit, [Symbol.asyncDispose]: () => opened.disposeAsync() }
}

test.each<[string, number, (audit: AuditLog) => Promise<unknown>]>([
  ['a search', 2_500, (audit) => searchAuditLog({ replica: undefined, audit }, { limit: 10 })],
  ['a trim', 25_000, (audit) => audit.record([{ ...EXPORT, requestId: 'trims' }])],
])('%s does not hold the audit log in memory', async (_, count, run) => {
  let reads = 0
  let atLastEntry = Number.POSITIVE_INFINITY
  await using log = await openLog(count, 20_000_000 / count, () => {
    if (++reads === count) atLastEntry = measureHeap()
  })
  const before = measureHeap()
  await run(log.audit)
  expect(Math.max(atLastEntry, measureHeap()) - before).toBeLessThan(MAX_GROWTH)
})

test('paging through the audit log is linear, also for several searches at once', async () => {
  const count = 1_000
  const filters = [{}, { action: 'export' }, { who: 'robot' }, { result: 'done' }] as const
  let reads = 0
  await using log = await openLog(count, 10, () => void reads++)
  const readAllPages = async (filter: (typeof filters)[number]) => {
    const ids: number[] = []
    let after: string | undefined
    do {
      const { items, next } = await searchAuditLog(
        { replica: undefined, audit: log.audit },
        { ...filter, limit: 20, ...(after && { after }) },
      )
      ids.unshift(...items.map(({ requestId }) => Number(requestId)).reverse())
      after = next
    } while (after !== undefined)
    return ids
  }
  for (const ids of await Promise.all(filters.map(readAllPages))) expect(ids).toEqual([...Array(count).keys()])
  // The first page reads the whole log, and the others together read it once more.
  expect(reads / filters.length).toBeLessThan(2.5 * count)
})
