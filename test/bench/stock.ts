import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { silentLog } from '../../src/base/log.ts'
import { Inventory } from '../../src/server/cache/inventory/inventory.ts'
import { CachedModules } from '../../src/server/mirror/modules/cached-modules.ts'
import { ModuleItems } from '../../src/server/mirror/modules/module-items.ts'
import { CachedProviders } from '../../src/server/mirror/providers/cached-providers.ts'
import { PackageHashes } from '../../src/server/mirror/providers/package-hashes.ts'
import { PackageItems } from '../../src/server/mirror/providers/package-items.ts'
import { Stock, type StockQuery } from '../../src/server/operations/stock.ts'
import { openDataDirectory } from '../../src/server/store/disk/data-directory.ts'
import { PackageHasher } from '../../src/terraform/verify/h1-worker.ts'
import { createHolds, describingKinds } from '../server/cache/inventory/stock-fixture.ts'
import type { BenchMirror } from './bench-mirror.ts'
import { countPackages, until } from './bench-mirror.ts'
import { fillDataFolder } from './fill-data-folder.ts'
import { Rounds, spreadOf } from './rounds.ts'
import { below, quantity, type Row, type Section, told } from './row.ts'
import type { Stage } from './stage.ts'

const PACKAGES = 100_000
const STARTS = 3
const PAGES = 20
const REST_MS = 30_000
const LIMIT_MS = 300_000

const METHOD = `The data directory has ${PACKAGES.toLocaleString('en')} packages in 20,000 versions, and the mirror is started ${STARTS} times. The inventory counts as complete when the
setup page shows the number of packages. Memory is measured ${REST_MS / 1_000} s later. The benchmark's own process lists each kind of page ${PAGES} times, without
HTTP, and always from records that it has not read before.`

/** How the mirror copes with many packages. */
export async function measureStock(stage: Stage): Promise<Section> {
  const dataDir = join(stage.directory, 'data-stock')
  await fillDataFolder(dataDir, PACKAGES)
  const rebuilt = await startOnce(stage, dataDir, async () => waitForSnapshot(dataDir))
  const complete: number[] = []
  const resident: number[] = []
  for (let start = 0; start < STARTS; start += 1) {
    const { completeMs } = await startOnce(stage, dataDir, async (mirror) => {
      await sleep(REST_MS)
      resident.push(mirror.service.peakMB())
    })
    complete.push(completeMs / 1_000)
  }
  const rows: Row[] = [
    below('time until the inventory is complete', 5, 's', spreadOf(complete)),
    told('time to rebuild the inventory without its snapshot', quantity(spreadOf([rebuilt.completeMs / 1_000]), 's')),
    below('peak memory', 300, 'MB', spreadOf(resident)),
    ...(await measurePages(dataDir)),
  ]
  return { title: 'Many packages', method: METHOD, rows }
}

async function startOnce(
  stage: Stage,
  dataDir: string,
  then: (mirror: BenchMirror) => Promise<void>,
): Promise<{ completeMs: number }> {
  const startedAt = performance.now()
  await using mirror = await stage.startMirror({ tls: false, dataDir })
  await until(async () => (await countPackages(mirror)) === PACKAGES)
  const completeMs = performance.now() - startedAt
  await then(mirror)
  return { completeMs }
}

/** The snapshot is written atomically, after the inventory is complete. */
async function waitForSnapshot(dataDir: string): Promise<void> {
  await until(async () => existsSync(join(dataDir, 'inventory.ndjson')))
}

async function measurePages(dataDir: string): Promise<Row[]> {
  const log = silentLog()
  await using dataDirectory = await openDataDirectory({ dataDir, log })
  await using hasher = new PackageHasher()
  const inventory = new Inventory({ log, journal: await dataDirectory.openJournal('inventory') })
  const providerStore = new CachedProviders(dataDirectory.records, inventory, log)
  const modules = new CachedModules({
    ...dataDirectory,
    inventory,
    holds: createHolds(inventory, dataDirectory.blobs),
    log,
  })
  const hashes = new PackageHashes({ records: dataDirectory.records, blobs: dataDirectory.blobs, hasher, log })
  const usage = { of: () => ({ lastUsedAt: undefined, hits: 0 }) }
  const kinds = describingKinds({ providerStore, modules, hashes, read: async () => null })
  const listing = new Stock({ inventory, kinds, usage, pins: { setsOf: () => [] } })
  const stop = new AbortController()
  const started = inventory.start([new PackageItems(providerStore), new ModuleItems(modules)], stop.signal)
  await inventory.whenComplete()
  // Stop background work, so that only the listing is measured.
  stop.abort()
  await started
  const all = inventory.all()
  let position = 0
  const page = (query: Partial<StockQuery>) => async (): Promise<number> => {
    position = (position + 7_919) % (all.length - 500)
    const startedAt = performance.now()
    await listing.list('provider', { limit: 100, after: all[position]?.name, ...query }, AbortSignal.timeout(LIMIT_MS))
    return performance.now() - startedAt
  }
  const times = await Rounds.run(PAGES, {
    page: page({}),
    large: page({ limit: 500 }),
    type: page({ after: undefined, type: 'p1234' }),
    search: page({ after: undefined, q: 'p1999 1.9.0' }),
    nothing: page({ after: undefined, q: 'not here' }),
  })
  await inventory.close()
  return [
    below('a page of 100', 100, 'ms', times.spread('page')),
    below('a page of 500', 100, 'ms', times.spread('large')),
    below('a page of one provider type in any namespace', 100, 'ms', times.spread('type')),
    below('a search', 100, 'ms', times.spread('search')),
    below('a search that finds nothing', 100, 'ms', times.spread('nothing')),
  ]
}
