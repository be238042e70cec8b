import type { Hostname } from '../../terraform/protocol/hostname.ts'
import type { ItemKind } from '../../terraform/protocol/item-address.ts'
import { isRepositoryName } from '../../terraform/protocol/repository-address.ts'
import { PackageHasher } from '../../terraform/verify/h1-worker.ts'
import { Inventory } from '../cache/inventory/inventory.ts'
import type { ItemRecords, RecordSchemas } from '../cache/inventory/item-records.ts'
import { ItemRemoval } from '../cache/inventory/item-removal.ts'
import { Usage } from '../cache/inventory/usage.ts'
import { Evictor } from '../cache/space/evictor.ts'
import { OrphanSweep } from '../cache/space/orphan-sweep.ts'
import { ClientWork } from '../mirror/client-work.ts'
import { CachedModules } from '../mirror/modules/cached-modules.ts'
import { ModuleCallsReader } from '../mirror/modules/module-calls-reader.ts'
import { ModuleItems } from '../mirror/modules/module-items.ts'
import type { OriginListsParts } from '../mirror/origin-lists.ts'
import { CachedProviders } from '../mirror/providers/cached-providers.ts'
import { PackageHashes } from '../mirror/providers/package-hashes.ts'
import { PackageItems } from '../mirror/providers/package-items.ts'
import type { Kinds } from '../operations/kinds/kind.ts'
import type { Fleet } from './fleet.ts'
import { createKinds } from './kinds.ts'
import { createModules, type ModuleUseCases } from './module-use-cases.ts'
import { createProviders, type ProviderUseCases } from './provider-use-cases.ts'
import type { KindParts, UseCaseParts } from './use-case-parts.ts'

/** How long a request waits for an origin before it gets the cached answer. */
const GRACE_MS = 1_500
/** The same for what is published to a fleet: a slow bucket must not hide a version that another replica has accepted. */
const BUCKET_GRACE_MS = 5_000
/** After a failed refresh, what is cached is served without asking the origin for this long. */
const MAX_BACK_OFF_MS = 10_000
/** The shortest limit of one refresh, for an `upstream.idleTimeout` that leaves no time for retries. */
const MIN_REFRESH_MS = 7_500
/** Reading a directory is cheap, and people expect a new file to appear at once. */
const IN_HOUSE_FRESH_MS = 2_000

/** The use cases of clients, and the parts that operators use too. */
export interface UseCases extends ProviderUseCases, ModuleUseCases {
  readonly cachedProviders: CachedProviders
  readonly cachedModules: CachedModules
  readonly itemRecords: readonly (ItemRecords & RecordSchemas)[]
  readonly kinds: Kinds
  readonly hashes: PackageHashes
  readonly calls: ModuleCallsReader
  readonly inventory: Inventory
  readonly removal: ItemRemoval
  readonly usage: Usage
  readonly clientWork: ClientWork
  /** Undefined without other replicas. */
  readonly fleet: Fleet | undefined
  /** Loads the inventory and compares it with the records. Call it when clients are served. Never rejects. */
  takeStock(): Promise<void>
  /** Waits until nothing is being fetched from any origin. */
  close(): Promise<void>
}

/** Creates the use cases of clients. @throws MirrorError `STORAGE_FAILED` */
export async function createUseCases(parts: UseCaseParts, onList?: OriginListsParts['onList']): Promise<UseCases> {
  const { folder, state, blobs, shutdown, now, log } = parts
  const { records } = folder
  await using opened = new AsyncDisposableStack()
  const usage = new Usage({ journal: opened.use(await state.journal('usage')), now, log })
  const inventory = new Inventory({
    journal: opened.use(await folder.openJournal('inventory')),
    onRemoved: (name) => usage.forget(name),
    log,
  })
  const cachedProviders = new CachedProviders(records, inventory, log)
  const cachedModules = new CachedModules(records, inventory, log)
  const itemRecords = Object.values({
    provider: new PackageItems(cachedProviders),
    module: new ModuleItems(cachedModules),
  } satisfies Record<ItemKind, ItemRecords>)
  const hashes = new PackageHashes({ records, blobs, hasher: new PackageHasher(), log })
  const calls = new ModuleCallsReader({ records, blobs, shutdown, log })
  const removal = new ItemRemoval({
    itemRecords,
    inventory,
    blobs,
    forget: async (digest) => {
      await hashes.forget(digest)
      await calls.forget(digest)
    },
  })
  const clientWork = new ClientWork()
  const lists = { ...listsParts(parts, clientWork), ...(onList && { onList }) }
  const shared: KindParts = { ...parts, inventory, removal, usage, clientWork, lists }
  const replica = { cachedProviders, cachedModules, releases: () => providers.releases }
  const fleet = parts.sharedStore && (await import('./fleet.ts')).createFleet(parts.sharedStore, shared, replica)
  const providers: ProviderUseCases = createProviders(shared, { cachedProviders, hashes, fleet })
  const modules = createModules(shared, cachedModules, fleet)
  evictWhenFull(shared)
  const journals = opened.move()
  return {
    ...providers,
    ...modules,
    cachedProviders,
    cachedModules,
    itemRecords,
    kinds: createKinds({ ...shared, cachedProviders, cachedModules, hashes, calls }, providers, modules),
    hashes,
    calls,
    inventory,
    removal,
    usage,
    clientWork,
    fleet,
    async takeStock() {
      await Promise.all([usage.load(), inventory.start(itemRecords, shutdown)])
      if (!shutdown.aborted) usage.retain((name) => inventory.has(name) || isRepositoryName(name))
    },
    async close() {
      await using _journals = journals
      await Promise.all([providers.providers.close(), modules.modules.idle()])
      await inventory.close()
      await usage.close()
    },
  }
}

function listsParts({ config, folder, origins, shutdown, now, graceMs, log }: UseCaseParts, clientWork: ClientWork) {
  return {
    cache: folder.metadata,
    freshness: (hostname?: Hostname) => {
      const isInHouse = hostname !== undefined && config.origins[hostname]?.filesystem !== undefined
      const maxMs = isInHouse ? IN_HOUSE_FRESH_MS : Number.POSITIVE_INFINITY
      return {
        freshForMs: Math.min(maxMs, config.freshness.versions),
        notFoundForMs: Math.min(maxMs, config.freshness.notFound),
        graceMs: isInHouse && config.shared !== undefined ? BUCKET_GRACE_MS : (graceMs?.() ?? GRACE_MS),
        backOffMs: Math.min(MAX_BACK_OFF_MS, config.freshness.versions),
        refreshForMs: Math.max(MIN_REFRESH_MS, config.upstream.idleTimeout),
      }
    },
    onBackOff: (hostname, untilMs) => origins.postpone(hostname, untilMs),
    clientWork,
    shutdown,
    now,
    log,
  } satisfies OriginListsParts
}

/** From now on, items that have not been used for long are removed when space is short. */
function evictWhenFull({ space, blobs, inventory, usage, pins, removal, metrics, shutdown, log }: KindParts): void {
  const { leases } = space
  const observer = metrics.storage
  const orphans = new OrphanSweep({ inventory, blobs, leases, observer, log })
  const evictor = new Evictor({ inventory, usage, pins, removal, orphans, leases, observer, shutdown, log })
  space.ledger.evictBy((options) => evictor.evict(options))
}
