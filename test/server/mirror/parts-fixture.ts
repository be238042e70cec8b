import { createDeadline } from '../../../src/base/concurrency/deadline.ts'
import { createLog, type Log } from '../../../src/base/log.ts'
import { CacheInventory } from '../../../src/server/cache/inventory/inventory.ts'
import { ItemRemover } from '../../../src/server/cache/inventory/item-remover.ts'
import type { ProviderReleaseId } from '../../../src/server/cache/item-name.ts'
import type { DownloadAndVerificationObserver } from '../../../src/server/cache/observer.ts'
import { ForegroundOriginFetchCounter } from '../../../src/server/mirror/client-fetch-tracker.ts'
import type { FreshnessSettings } from '../../../src/server/mirror/freshness.ts'
import { NO_OP_FLEET } from '../../../src/server/mirror/no-op-fleet.ts'
import { ProviderArchiveCache } from '../../../src/server/mirror/providers/archive-cache.ts'
import type {
  ArchiveDeliveryMode,
  UnsafeZipEntryFinder,
} from '../../../src/server/mirror/providers/archive-download.ts'
import { ArchiveHitCounter } from '../../../src/server/mirror/providers/archive-hit-counter.ts'
import { DownloadMetadataReader } from '../../../src/server/mirror/providers/download-metadata.ts'
import { PackageHashCache, type ZipHasher } from '../../../src/server/mirror/providers/package-hash-cache.ts'
import { ProviderItemRecordStore } from '../../../src/server/mirror/providers/provider-item-records.ts'
import { ProviderService } from '../../../src/server/mirror/providers/provider-service.ts'
import { ProviderStore } from '../../../src/server/mirror/providers/provider-store.ts'
import { ProviderVersionLister } from '../../../src/server/mirror/providers/provider-version-lister.ts'
import { ProviderReleaseCache } from '../../../src/server/mirror/providers/release-cache.ts'
import { ReleaseReplacer } from '../../../src/server/mirror/providers/release-replacer.ts'
import { ProviderVersionDescriptionCache } from '../../../src/server/mirror/providers/version-details.ts'
import type { RequestContext } from '../../../src/server/mirror/request-context.ts'
import type { UncachedListWait } from '../../../src/server/mirror/uncached-list-wait.ts'
import type { AllowedUpstreamSources } from '../../../src/server/mirror/upstreams.ts'
import type { CallerAccessView } from '../../../src/server/mirror/view.ts'
import type { BlobHoldTracker } from '../../../src/server/store/blob-holds.ts'
import type { BlobStore } from '../../../src/server/store/blob-store.ts'
import type { MetadataCache } from '../../../src/server/store/metadata-cache.ts'
import type { RecordStore } from '../../../src/server/store/record-store.ts'
import type { ProviderUpstream } from '../../../src/server/upstream/provider-upstream.ts'
import { parseSha256OrThrow } from '../../../src/terraform/protocol/package-hash.ts'
import { parseProviderAddressText } from '../../../src/terraform/protocol/provider-address.ts'
import { parseVersionOrThrow } from '../../../src/terraform/protocol/versions/version.ts'
import { createBlobHolds, NO_PINS } from '../cache/inventory/inventory-fixture.ts'
import { MemoryBlobStore } from '../store/memory/memory-blob-store.ts'
import { MemoryMetadataCache } from '../store/memory/memory-metadata-cache.ts'
import { MemoryRecordStore } from '../store/memory/memory-record-store.ts'
import {
  STUB_CACHE_PARTS,
  STUB_HASH_CACHE_PARTS,
  STUB_INVENTORY_PARTS,
  STUB_SOURCES,
  STUB_VERSION_LIST_PARTS,
} from '../stub-parts.ts'
import { ScriptedProviderUpstream } from './scripted-upstream.ts'

export const widgetProviderAddress = parseProviderAddressText('registry.example.test/acme/widget')
export const gadgetProviderAddress = parseProviderAddressText('other.example.test/acme/gadget')
export const VERSION_1_0_0 = parseVersionOrThrow('1.0.0')
export const widgetV1ReleaseId: ProviderReleaseId = { address: widgetProviderAddress, version: VERSION_1_0_0 }
export const unrestrictedView: CallerAccessView = { id: 'test', allowsOrigin: () => true }

/** The short grace period uses real time. The cache lifetimes use the test's clock. */
export const testFreshness: FreshnessSettings = {
  freshForMs: 300_000,
  notFoundForMs: 30_000,
  graceMs: 60,
  backOffMs: 10_000,
  isOriginFailing: false,
  deadlineMs: 8_000,
  refreshForMs: 7_500,
}

/** A clock that stands still until it is moved. */
export class ManualClock {
  nowMs = Date.parse('2026-11-30T12:00:00Z')
  readonly now = (): number => this.nowMs

  advance(ms: number): void {
    this.nowMs += ms
  }
}

/** A log whose lines a test can inspect. */
export function createRecordingLog(): { log: Log; lines: Record<string, unknown>[] } {
  const lines: Record<string, unknown>[] = []
  const log = createLog({ level: 'debug', format: 'json' }, { write: (line) => void lines.push(JSON.parse(line)) })
  return { log, lines }
}

export function createTestContext(deadlineMs = 8_000): RequestContext {
  return { deadline: createDeadline(deadlineMs), hops: [] }
}

export interface ProviderTestOptions {
  readonly records?: RecordStore
  readonly blobs?: BlobStore
  readonly cache?: MetadataCache
  readonly clock?: ManualClock
  readonly signatures?: 'required' | 'whenListed'
  readonly freshness?: Partial<FreshnessSettings>
  readonly uncachedWait?: UncachedListWait
  readonly hasher?: ZipHasher
  readonly isPublicOnly?: boolean
  /** By default, every archive is safe, although the test archives are not zips. */
  readonly findUnsafeEntry?: UnsafeZipEntryFinder
  /** Default: verified. */
  readonly delivery?: ArchiveDeliveryMode
  readonly upstream?: ScriptedProviderUpstream
  /** Default: `upstream` for every host. Undefined: sealed. */
  readonly upstreamFor?: (hostname: string) => ProviderUpstream | undefined
}

/** The use cases over memory and one scripted upstream. */
export interface ProviderTestParts {
  readonly upstream: ScriptedProviderUpstream
  readonly clock: ManualClock
  readonly records: RecordStore
  readonly blobs: BlobStore
  readonly holds: BlobHoldTracker
  readonly inventory: CacheInventory
  readonly providerStore: ProviderStore
  readonly providerLists: ProviderVersionLister
  readonly releases: ProviderReleaseCache
  readonly replacement: ReleaseReplacer
  readonly archives: ProviderArchiveCache
  readonly hashes: PackageHashCache
  readonly providers: ProviderService
  readonly shutdown: AbortController
  readonly log: Log
  readonly lines: Record<string, unknown>[]
  /** `judged RULE`, `changed`, `downloading 1`. */
  readonly observed: string[]
  /** Names of what was served. */
  readonly used: string[]
}

/** Returns no hashes, because the test archives are not zips. */
export function createFakeHasher(): ZipHasher {
  return {
    hash: async () => ({ hashes: [], reason: 'not a zip' }),
    [Symbol.asyncDispose]: async () => undefined,
  }
}

export function createUpstreamAvailability(upstreamFor: (host: string) => unknown): AllowedUpstreamSources {
  return { ...STUB_SOURCES, isSealed: (host) => !upstreamFor(host), canFetch: (host) => Boolean(upstreamFor(host)) }
}

export function createProviderTestParts(options: ProviderTestOptions = {}): ProviderTestParts {
  const { signatures = 'whenListed', clock = new ManualClock(), upstream = new ScriptedProviderUpstream() } = options
  const { records = new MemoryRecordStore(), blobs = new MemoryBlobStore() } = options
  const { cache = new MemoryMetadataCache(), delivery = 'verified', findUnsafeEntry = async () => undefined } = options
  const upstreamFor = options.upstreamFor ?? (() => upstream)
  const times = { ...testFreshness, ...options.freshness }
  const { log, lines } = createRecordingLog()
  const { now } = clock
  const controller = new AbortController()
  const observed: string[] = []
  const used: string[] = []
  const observer: DownloadAndVerificationObserver = {
    verificationEnded: (result) => observed.push(`judged ${result}`),
    releaseChanged: () => observed.push('changed'),
    downloading: (change) => observed.push(`downloading ${change}`),
  }
  const inventory = new CacheInventory({ ...STUB_INVENTORY_PARTS, log })
  const holds: BlobHoldTracker = createBlobHolds(inventory, blobs, (digest) =>
    hashes.forget(parseSha256OrThrow(digest)),
  )
  const providerStore = new ProviderStore(records, inventory, log)
  const sources = { ...createUpstreamAvailability(upstreamFor), isPublicOnly: () => options.isPublicOnly === true }
  const hits = new ArchiveHitCounter(() => undefined)
  const common = {
    ...STUB_VERSION_LIST_PARTS,
    ...STUB_CACHE_PARTS,
    providerStore,
    sources,
    upstreamFor,
    holds,
    blobs,
    observer,
    freshness: () => times,
    shutdown: controller.signal,
    now,
    log,
  }
  const providerLists = new ProviderVersionLister({
    ...common,
    fleet: NO_OP_FLEET.providerVersions,
    cache,
    ...(options.uncachedWait && { uncachedWait: options.uncachedWait }),
  })
  const removal = new ItemRemover({
    purges: undefined,
    itemRecords: [new ProviderItemRecordStore(providerStore)],
    holds,
    pins: NO_PINS,
  })
  const replacement = new ReleaseReplacer({ providerStore, records, removal, log })
  const rulesFor = () => ({ signatures, expiredKeys: 'accept' as const })
  const releases = new ProviderReleaseCache({
    programKeys: () => ({ asciiArmor: '', document: {} }),
    ...common,
    lists: providerLists,
    rulesFor,
    replacement,
    fleet: NO_OP_FLEET.releases,
  })
  const hashes = new PackageHashCache({
    ...STUB_HASH_CACHE_PARTS,
    records,
    blobs,
    hasher: options.hasher ?? createFakeHasher(),
    log,
  })
  const archives = new ProviderArchiveCache({
    ...common,
    fleet: NO_OP_FLEET.archives,
    clientWork: new ForegroundOriginFetchCounter(),
    hits,
    releases,
    hashes,
    delivery,
    findUnsafeEntry,
  })
  const downloads = new DownloadMetadataReader({
    ...common,
    releases,
    hashes,
    signer: {
      sign: () => Promise.reject(new Error('this mirror has no signing key')),
      isNetworkMirror: () => false,
      getSignaturePolicy: () => undefined,
    },
    fleet: NO_OP_FLEET.releases,
  })
  const details = new ProviderVersionDescriptionCache({
    ...common,
    cache,
    lists: providerLists,
  })
  const usage = { touch: (name: string): void => void used.push(name) }
  const entry = {
    providerStore,
    lists: providerLists,
    releases,
    archives,
    hashes,
    downloads,
    details,
    usage,
    sources,
  }
  const providers = new ProviderService({
    ...entry,
    hits,
    lostItems: undefined,
    parentUse: undefined,
    isReplica: false,
  })
  return {
    upstream,
    clock,
    records,
    blobs,
    inventory,
    providerStore,
    providerLists,
    releases,
    archives,
    hashes,
    providers,
    holds,
    replacement,
    shutdown: controller,
    log,
    lines,
    observed,
    used,
  }
}

/** Returns the error with which `work` rejects, and throws if there is none. */
export async function captureRejection(work: Promise<unknown>): Promise<Error & { code?: string; fields?: object }> {
  const outcome = await work.then(
    () => undefined,
    (error: unknown) => error,
  )
  if (outcome instanceof Error) return outcome
  throw new Error('expected a failure')
}

/** Lets all queued work run. */
export async function flushEventLoop(): Promise<void> {
  for (let tick = 0; tick < 20; tick++) await new Promise((resolve) => setImmediate(resolve))
}
