import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { silentLog } from '../../../../src/base/log.ts'
import type { ItemRecordStore } from '../../../../src/server/cache/inventory/item-records.ts'
import { openDataDirectory } from '../../../../src/server/store/disk/data-directory.ts'
import { createTempDirectory } from '../../store/temp-directory.ts'
import { createInventoryFixture, readItemsFromRecords } from './inventory-fixture.ts'

const SCRIPT = fileURLToPath(new URL('inventory-child.ts', import.meta.url))
const cases = [
  { what: 'save', moment: 'before', held: 1 },
  { what: 'save', moment: 'after', held: 2 },
  { what: 'replace', moment: 'before', held: 2 },
  { what: 'replace', moment: 'after', held: 2 },
  { what: 'delete', moment: 'before', held: 2 },
  { what: 'delete', moment: 'after', held: 1 },
]

it.each(cases)(
  'the inventory matches the records after kill -9 just $moment a $what changes the record',
  async ({ what, moment, held }) => {
    await using temp = await createTempDirectory()
    const child = spawn(process.execPath, [SCRIPT, temp.path, moment, what], { stdio: 'inherit' })
    expect(await once(child, 'exit')).toEqual([null, 'SIGKILL'])
    await using directory = await openDataDirectory({ dataDir: temp.path, log: silentLog() })
    await using journal = await directory.openJournal('inventory')
    const cache = createInventoryFixture({ records: directory.records, journal })
    const recorded = await readItemsFromRecords(cache.itemRecords)
    expect(recorded).toHaveLength(held)
    // Block reconciliation, so that only the journal and the records that it names are read.
    const go = Promise.withResolvers<void>()
    const heldBack = cache.itemRecords.map(
      (records): ItemRecordStore => ({
        kind: records.kind,
        readItem: (name) => records.readItem(name),
        lock: (id) => records.lock(id),
        files: (prefix) => records.files(prefix),
        async *recorded() {
          await go.promise
          yield* records.recorded()
        },
      }),
    )
    const stop = new AbortController()
    const started = cache.inventory.start(heldBack, stop.signal)
    await cache.inventory.whenComplete(AbortSignal.timeout(10_000))
    expect(cache.inventory.all()).toEqual(recorded)
    go.resolve()
    await started
    expect(cache.inventory.all()).toEqual(recorded)
  },
)
