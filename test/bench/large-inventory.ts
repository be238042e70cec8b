import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { silentLog } from '../../src/base/log.ts'
import { CacheInventory } from '../../src/server/cache/inventory/inventory.ts'
import { ModuleItemRecordStore } from '../../src/server/mirror/modules/module-item-records.ts'
import { ModuleStore } from '../../src/server/mirror/modules/module-store.ts'
import { PackageHashCache } from '../../src/server/mirror/providers/package-hash-cache.ts'
import { ProviderItemRecordStore } from '../../src/server/mirror/providers/provider-item-records.ts'
import { ProviderStore } from '../../src/server/mirror/providers/provider-store.ts'
import { CachedItemLister, type CacheListingQuery } from '../../src/server/operations/list/cached-item-lister.ts'
import { openDataDirectory } from '../../src/server/store/disk/data-directory.ts'
import { PackageHasher } from '../../src/terraform/verify/h1-worker.ts'
import { createBlobHolds, createItemDescribers } from '../server/cache/inventory/inventory-fixture.ts'
import { STUB_HASH_CACHE_PARTS, STUB_INVENTORY_PARTS } from '../server/stub-parts.ts'
import type { BenchEnvironment } from './bench-environment.ts'
import type { BenchMirror } from './bench-mirror.ts'
import { countCachedPackages, pollUntil } from './bench-mirror.ts'
import { fillDataDirectory } from './fill-data-directory.ts'
import { BenchmarkRounds, computeMedianAndRange } from './rounds.ts'
import {
  type BenchReportRow,
  type BenchReportSection,
  formatMeasurement,
  rowWithMaxRatio,
  rowWithoutTarget,
  rowWithUpperLimit,
} from './row.ts'

const PACKAGES = 100_000
const STARTS = 3
const PAGES = 20
const REST_MS = 30_000
const LIMIT_MS = 300_000
/** The aim is 190 MB. The peak varies with the moments at which V8 collects garbage. */
const MAX_PEAK_MB = 215

const METHOD = `The data directory has ${PACKAGES.toLocaleString('en')} packages in 20,000 versions, and the mirror is started ${STARTS} times. The inventory counts as complete when the
setup page shows the number of packages. Memory is measured ${REST_MS / 1_000} s later. The benchmark's own process lists each kind of page ${PAGES} times, without
HTTP, and always from records that it has not read before.`

/** How the mirror copes with many packages. */
export async function measureLargeInventory(testbed: BenchEnvironment): Promise<BenchReportSection> {
  const dataDir = join(testbed.directory, 'data-stock')
  await fillDataDirectory(dataDir, PACKAGES)
  const rebuilt = await startOnce(testbed, dataDir, async () => waitForSnapshot(dataDir))
  const complete: number[] = []
  const resident: number[] = []
  for (let start = 0; start < STARTS; start += 1) {
    const { completeMs } = await startOnce(testbed, dataDir, async (mirror) => {
      await sleep(REST_MS)
      resident.push(mirror.service.peakMB())
    })
    complete.push(completeMs / 1_000)
  }
  const rows: BenchReportRow[] = [
    rowWithUpperLimit('time until the inventory is complete', 5, 's', computeMedianAndRange(complete)),
    rowWithoutTarget(
      'time to rebuild the inventory without its snapshot',
      formatMeasurement(computeMedianAndRange([rebuilt.completeMs / 1_000]), 's'),
    ),
    rowWithUpperLimit('peak memory', MAX_PEAK_MB, 'MB', computeMedianAndRange(resident)),
    ...(await measurePages(dataDir)),
  ]
  return { title: 'Many packages', method: METHOD, rows }
}

async function startOnce(
  testbed: BenchEnvironment,
  dataDir: string,
  then: (mirror: BenchMirror) => Promise<void>,
): Promise<{ completeMs: number }> {
  const startedAt = performance.now()
  await using mirror = await testbed.startMirror({ tls: false, dataDir })
  await pollUntil(async () => (await countCachedPackages(mirror)) === PACKAGES)
  const completeMs = performance.now() - startedAt
  await then(mirror)
  return { completeMs }
}

/** The snapshot is written atomically, after the inventory is complete. */
async function waitForSnapshot(dataDir: string): Promise<void> {
  await pollUntil(async () => existsSync(join(dataDir, 'inventory.ndjson')))
}

async function measurePages(dataDir: string): Promise<BenchReportRow[]> {
  const log = silentLog()
  await using dataDirectory = await openDataDirectory({ dataDir, log })
  await using hasher = new PackageHasher()
  const inventory = new CacheInventory({
    ...STUB_INVENTORY_PARTS,
    log,
    journal: await dataDirectory.openJournal('inventory'),
  })
  const providerStore = new ProviderStore(dataDirectory.records, inventory, log)
  const modules = new ModuleStore({
    ...dataDirectory,
    inventory,
    holds: createBlobHolds(inventory, dataDirectory.blobs),
    log,
  })
  const hashes = new PackageHashCache({
    ...STUB_HASH_CACHE_PARTS,
    records: dataDirectory.records,
    blobs: dataDirectory.blobs,
    hasher,
    log,
  })
  const usage = { of: () => ({ lastUsedAt: undefined, hits: 0 }) }
  const kinds = createItemDescribers({ providerStore, modules, hashes, read: async () => ({ calls: null }) })
  const listing = new CachedItemLister({ inventory, kinds, usage, pins: { setsOf: () => [] } })
  const stop = new AbortController()
  const started = inventory.start(
    [new ProviderItemRecordStore(providerStore), new ModuleItemRecordStore(modules)],
    stop.signal,
  )
  await inventory.whenComplete()
  // Stop background work, so that only the listing is measured.
  stop.abort()
  await started
  const all = inventory.all()
  let position = 0
  const page = (query: Partial<CacheListingQuery>) => async (): Promise<number> => {
    position = (position + 7_919) % (all.length - 500)
    const startedAt = performance.now()
    await listing.list('provider', { limit: 100, after: all[position]?.name, ...query }, AbortSignal.timeout(LIMIT_MS))
    return performance.now() - startedAt
  }
  const times = await BenchmarkRounds.run(PAGES, {
    page: page({}),
    large: page({ limit: 500 }),
    type: page({ after: undefined, type: 'p1234' }),
    search: page({ after: undefined, q: 'p1999 1.9.0' }),
    nothing: page({ after: undefined, q: 'not here' }),
  })
  await inventory.close()
  return [
    rowWithUpperLimit('a page of 100', 100, 'ms', times.spread('page')),
    rowWithoutTarget('a page of 500', formatMeasurement(times.spread('large'), 'ms')),
    // The records of each listed package are read from the disk, so the floor is five times a page of 100.
    rowWithMaxRatio('a page of 500, compared with the smaller page', 7, times.ratio('large', 'page')),
    rowWithUpperLimit('a page of one provider type in any namespace', 100, 'ms', times.spread('type')),
    rowWithUpperLimit('a search', 100, 'ms', times.spread('search')),
    rowWithUpperLimit('a search that finds nothing', 100, 'ms', times.spread('nothing')),
  ]
}
