import { expect, test } from 'vitest'
import { silentLog } from '../../../src/base/log.ts'
import type { OriginVersionList } from '../../../src/server/mirror/version-list-cache.ts'
import {
  type FleetVersionDateSync,
  VersionDateStore,
} from '../../../src/server/mirror/visibility/version-date-store.ts'
import type { Version } from '../../../src/terraform/protocol/versions/version.ts'
import { stubOf } from '../../fixtures/stub.ts'
import { MemoryRecordStore } from '../store/memory/memory-record-store.ts'

const ADDRESS = 'registry.example.test/acme/widget'
const KEY = ['history', 'providers', ...ADDRESS.split('/')]
const NO_FLEET: FleetVersionDateSync = { isDue: () => false, exchange: async (_, own, { change }) => change(own) }

test('a stored null is no date, and does not keep a later date out', async () => {
  const records = new MemoryRecordStore()
  await records.put(KEY, { format: 1, published: { '1.0.0': 10, '2.0.0': null, '3.0.0': null } })
  const dates = new VersionDateStore({ records, fleet: () => NO_FLEET, now: Date.now, log: silentLog() })
  expect((await dates.get(ADDRESS)).published).toEqual({ '1.0.0': 10 })

  const versions = [
    { version: '1.0.0' as Version, publishedAt: 11 },
    { version: '2.0.0' as Version, publishedAt: 20 },
    { version: '3.0.0' as Version },
  ]
  await dates.keepFirstDates(ADDRESS, stubOf<OriginVersionList>({ versions }))
  expect(await records.get(KEY)).toEqual({ format: 1, published: { '1.0.0': 10, '2.0.0': 20 } })
})
