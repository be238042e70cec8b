import { createDeadline } from '../../../src/base/concurrency/deadline.ts'
import { createLog, type Log } from '../../../src/base/log.ts'
import { Inventory } from '../../../src/server/cache/inventory/inventory.ts'
import { ItemRemoval } from '../../../src/server/cache/inventory/item-removal.ts'
import type { ReleaseId } from '../../../src/server/cache/item-name.ts'
import type { MirrorObserver } from '../../../src/server/cache/observer.ts'
import type { Call } from '../../../src/server/mirror/call.ts'
import type { Freshness } from '../../../src/server/mirror/freshness.ts'
import type { Delivery, FindUnsafety } from '../../../src/server/mirror/providers/archive-download.ts'
import { Archives } from '../../../src/server/mirror/providers/archives.ts'
import { CachedProviders } from '../../../src/server/mirror/providers/cached-providers.ts'
import { DownloadDocuments } from '../../../src/server/mirror/providers/download-documents.ts'
import { type Hasher, PackageHashes } from '../../../src/server/mirror/providers/package-hashes.ts'
import { PackageItems } from '../../../src/server/mirror/providers/package-items.ts'
import { ProviderLists } from '../../../src/server/mirror/providers/provider-lists.ts'
import { Providers } from '../../../src/server/mirror/providers/providers.ts'
import { ReleaseReplacement } from '../../../src/server/mirror/providers/release-replacement.ts'
import { Releases } from '../../../src/server/mirror/providers/releases.ts'
import { VersionDetails } from '../../../src/server/mirror/providers/version-details.ts'
import { SINGLE_MIRROR } from '../../../src/server/mirror/single-mirror.ts'
import type { Sources } from '../../../src/server/mirror/upstreams.ts'
import type { View } from '../../../src/server/mirror/view.ts'
import type { BlobHolds } from '../../../src/server/store/blob-holds.ts'
import type { BlobStore } from '../../../src/server/store/blob-store.ts'
import type { MetadataCache } from '../../../src/server/store/metadata-cache.ts'
import type { RecordStore } from '../../../src/server/store/record-store.ts'
import type { ProviderUpstream } from '../../../src/server/upstream/provider-upstream.ts'
import { assertSha256 } from '../../../src/terraform/protocol/package-hash.ts'
import { parseProviderAddressText } from '../../../src/terraform/protocol/provider-address.ts'
import { assertVersion } from '../../../src/terraform/protocol/versions/version.ts'
import { createHolds, NO_PINS } from '../cache/inventory/stock-fixture.ts'
import { MemoryBlobStore } from '../store/memory/memory-blob-store.ts'
import { MemoryMetadataCache } from '../store/memory/memory-metadata-cache.ts'
import { MemoryRecordStore } from '../store/memory/memory-record-store.ts'
import { ScriptedUpstream } from './scripted-upstream.ts'

export const widget = parseProviderAddressText('registry.example.test/acme/widget')
export const gadget = parseProviderAddressText('other.example.test/acme/gadget')
export const v1 = assertVersion('1.0.0')
export const widgetV1: ReleaseId = { address: widget, version: v1 }
export const everything: View = { id: 'test', allowsOrigin: () => true }

/** The short grace period uses real time. The cache lifetimes use the test's clock. */
export const freshness: Freshness = {
  freshForMs: 300_000,
  notFoundForMs: 30_000,
  graceMs: 60,
  backOffMs: 10_000,
  refreshForMs: 7_500,
}

/** A clock that stands still until it is moved. */
export class StillClock {
  nowMs = Date.parse('2026-11-30T12:00:00Z')
  readonly now = (): number => this.nowMs

  advance(ms: number): void {
    this.nowMs += ms
  }
}

/** A log whose lines a test can inspect. */
export function recordingLog(): { log: Log; lines: Record<string, unknown>[] } {
  const lines: Record<string, unknown>[] = []
  const log = createLog({ level: 'debug', format: 'json' }, { write: (line) => void lines.push(JSON.parse(line)) })
  return { log, lines }
}

export function newCall(deadlineMs = 8_000): Call {
  return { deadline: createDeadline(deadlineMs), hops: [] }
}

export interface PartsOptions {
  readonly records?: RecordStore
  readonly blobs?: BlobStore
  readonly cache?: MetadataCache
  readonly clock?: StillClock
  readonly signatures?: 'required' | 'whenListed'
  readonly freshness?: Partial<Freshness>
  readonly hasher?: Hasher
  /** By default, every archive is safe, although the test archives are not zips. */
  readonly findUnsafeEntry?: FindUnsafety
  /** Default: verified. */
  readonly delivery?: Delivery
  readonly upstream?: ScriptedUpstream
  /** Default: `upstream` for every host. Undefined: sealed. */
  readonly upstreamFor?: (hostname: string) => ProviderUpstream | undefined
}

/** The use cases over memory and one scripted upstream. */
export interface TestParts {
  readonly upstream: ScriptedUpstream
  readonly clock: StillClock
  readonly records: RecordStore
  readonly blobs: BlobStore
  readonly holds: BlobHolds
  readonly inventory: Inventory
  readonly providerStore: CachedProviders
  readonly providerLists: ProviderLists
  readonly releases: Releases
  readonly replacement: ReleaseReplacement
  readonly archives: Archives
  readonly hashes: PackageHashes
  readonly providers: Providers
  readonly shutdown: AbortController
  readonly log: Log
  readonly lines: Record<string, unknown>[]
  /** `judged RULE`, `changed`, `downloading 1`. */
  readonly observed: string[]
  /** Names of what was served. */
  readonly used: string[]
}

/** Returns no hashes, because the test archives are not zips. */
export function fakeHasher(): Hasher {
  return {
    hash: async () => ({ hashes: [], reason: 'not a zip' }),
    [Symbol.asyncDispose]: async () => undefined,
  }
}

export function sourcesOf(upstreamFor: (host: string) => unknown): Sources {
  return { isSealed: (host) => !upstreamFor(host), canFetch: (host) => Boolean(upstreamFor(host)) }
}

export function createParts(options: PartsOptions = {}): TestParts {
  const { signatures = 'whenListed', clock = new StillClock(), upstream = new ScriptedUpstream() } = options
  const { records = new MemoryRecordStore(), blobs = new MemoryBlobStore() } = options
  const { cache = new MemoryMetadataCache(), delivery = 'verified', findUnsafeEntry = async () => undefined } = options
  const upstreamFor = options.upstreamFor ?? (() => upstream)
  const times = { ...freshness, ...options.freshness }
  const { log, lines } = recordingLog()
  const { now } = clock
  const controller = new AbortController()
  const observed: string[] = []
  const used: string[] = []
  const observer: MirrorObserver = {
    verificationEnded: (result) => observed.push(`judged ${result}`),
    releaseChanged: () => observed.push('changed'),
    downloading: (change) => observed.push(`downloading ${change}`),
  }
  const inventory = new Inventory({ log })
  const holds: BlobHolds = createHolds(inventory, blobs, (digest) => hashes.forget(assertSha256(digest)))
  const providerStore = new CachedProviders(records, inventory, log)
  const sources = sourcesOf(upstreamFor)
  const common = {
    providerStore,
    sources,
    upstreamFor,
    holds,
    blobs,
    observer,
    shutdown: controller.signal,
    now,
    log,
  }
  const providerLists = new ProviderLists({
    ...common,
    fleet: SINGLE_MIRROR.providerVersions,
    cache,
    freshness: () => times,
  })
  const removal = new ItemRemoval({ itemRecords: [new PackageItems(providerStore)], holds, pins: NO_PINS })
  const replacement = new ReleaseReplacement({ providerStore, records, removal, log })
  const rulesFor = () => ({ signatures, expiredKeys: 'accept' as const })
  const releases = new Releases({
    programKeys: () => ({ asciiArmor: '', document: {} }),
    ...common,
    lists: providerLists,
    rulesFor,
    replacement,
    fleet: SINGLE_MIRROR.releases,
    freshness: () => times,
  })
  const hashes = new PackageHashes({ records, blobs, hasher: options.hasher ?? fakeHasher(), log })
  const archives = new Archives({
    ...common,
    fleet: SINGLE_MIRROR.archives,
    releases,
    hashes,
    delivery,
    findUnsafeEntry,
  })
  const downloads = new DownloadDocuments({ ...common, releases, hashes, fleet: SINGLE_MIRROR.releases })
  const details = new VersionDetails({ ...common, cache, freshness: () => times, lists: providerLists })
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
  const providers = new Providers(entry)
  return {
    ...{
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
    },
    ...{ holds, replacement, shutdown: controller, log, lines, observed, used },
  }
}

/** Returns the error with which `work` rejects, and throws if there is none. */
export async function failureOf(work: Promise<unknown>): Promise<Error & { code?: string; fields?: object }> {
  const outcome = await work.then(
    () => undefined,
    (error: unknown) => error,
  )
  if (outcome instanceof Error) return outcome
  throw new Error('expected a failure')
}

/** Lets all queued work run. */
export async function settle(): Promise<void> {
  for (let tick = 0; tick < 20; tick++) await new Promise((resolve) => setImmediate(resolve))
}
