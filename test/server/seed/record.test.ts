import { expect, test } from 'vitest'
import { silentLog } from '../../../src/base/log.ts'
import { SEED_RECORD_KEY, SeedImportRecord, saveSeedRecord } from '../../../src/server/seed/record.ts'
import { MemoryRecordStore } from '../store/memory/memory-record-store.ts'

test('a record with partial files opens whole, and is saved with one list', async () => {
  const whole = { sha256: 'a', size: 1, items: 1 }
  const partial = [
    { sha256: 'b', size: 2, items: 2, skipped: ['registry.example.test/acme/widget'] },
    { sha256: 'c', size: 3, items: 3, inPlace: true },
  ]
  const record = SeedImportRecord.parse({ hasSucceeded: true, files: [whole], partial, problems: [] })
  expect(record).toMatchObject({ hasSucceeded: true, files: [whole, ...partial] })

  const records = new MemoryRecordStore()
  await saveSeedRecord(record, { records, log: silentLog() })
  expect(await records.get(SEED_RECORD_KEY)).toEqual(record)
})
