/**
 * Changes one of two packages, and kills itself just before or after the record is written.
 * Usage: `inventory-child.ts DIRECTORY before|after save|replace|delete`
 */
import { silentLog } from '../../../../src/base/log.ts'
import { openDataDirectory } from '../../../../src/server/store/disk/data-directory.ts'
import type { RecordKey, RecordStore } from '../../../../src/server/store/record-store.ts'
import { createInventoryFixture, neverAbortedSignal } from './inventory-fixture.ts'

const [dataDir = '', timing, operation] = process.argv.slice(2)
const directory = await openDataDirectory({ dataDir, log: silentLog() })
const journal = await directory.openJournal('inventory')
let armed = false

async function crashAround(key: RecordKey, change: () => Promise<void>): Promise<void> {
  const dies = armed && key.includes('archives')
  if (dies && timing === 'before') process.kill(process.pid, 'SIGKILL')
  await change()
  if (dies && timing === 'after') process.kill(process.pid, 'SIGKILL')
}

const records: RecordStore = {
  get: (key) => directory.records.get(key),
  children: (prefix) => directory.records.children(prefix),
  put: (key, document) => crashAround(key, () => directory.records.put(key, document)),
  delete: (key) => crashAround(key, () => directory.records.delete(key)),
}
const cache = createInventoryFixture({ records, journal })
await cache.save('acme/stays 1.0.0 linux_amd64')
if (operation !== 'save') await cache.save('acme/changes 1.0.0 linux_amd64', 'first')
await cache.inventory.start(cache.itemRecords, neverAbortedSignal)
armed = true
if (operation === 'delete') await cache.remove('acme/changes 1.0.0 linux_amd64')
else await cache.save('acme/changes 1.0.0 linux_amd64', 'second')
