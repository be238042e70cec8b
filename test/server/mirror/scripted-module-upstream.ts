import { createHash } from 'node:crypto'
import { MirrorError } from '../../../src/base/errors.ts'
import { CacheInventory } from '../../../src/server/cache/inventory/inventory.ts'
import { PurgeRecordStore } from '../../../src/server/cache/inventory/purge-records.ts'
import type { ModuleVersionId } from '../../../src/server/cache/item-name.ts'
import { ForegroundOriginFetchCounter } from '../../../src/server/mirror/client-fetch-tracker.ts'
import { ItemCacheValidityEpochTracker } from '../../../src/server/mirror/epochs.ts'
import { LostItemIndex } from '../../../src/server/mirror/lost-items.ts'
import { ModuleArchiveCache } from '../../../src/server/mirror/modules/module-archive-cache.ts'
import { ModuleFetcher } from '../../../src/server/mirror/modules/module-fetcher.ts'
import { ModuleRecorder } from '../../../src/server/mirror/modules/module-recorder.ts'
import { ModuleService } from '../../../src/server/mirror/modules/module-service.ts'
import { ModuleStore } from '../../../src/server/mirror/modules/module-store.ts'
import { ModuleVersionLister } from '../../../src/server/mirror/modules/module-version-lister.ts'
import { NO_OP_FLEET } from '../../../src/server/mirror/no-op-fleet.ts'
import type { UncachedListWait } from '../../../src/server/mirror/uncached-list-wait.ts'
import type { BlobHoldTracker } from '../../../src/server/store/blob-holds.ts'
import type { BlobStore } from '../../../src/server/store/blob-store.ts'
import type { RecordStore } from '../../../src/server/store/record-store.ts'
import type { ModuleFileTree, ModuleUpstream } from '../../../src/server/upstream/module-upstream.ts'
import type { ParentMirror } from '../../../src/server/upstream/parent-upstream.ts'
import type { UpstreamRequestContext } from '../../../src/server/upstream/provider-upstream.ts'
import { parseModuleAddressText } from '../../../src/terraform/protocol/module-address.ts'
import type { ModuleDownloadLocation } from '../../../src/terraform/protocol/module-location.ts'
import { parseRemoteModuleSource } from '../../../src/terraform/protocol/module-source.ts'
import { parseVersionOrThrow } from '../../../src/terraform/protocol/versions/version.ts'
import { createBlobHolds } from '../cache/inventory/inventory-fixture.ts'
import { MemoryBlobStore } from '../store/memory/memory-blob-store.ts'
import { MemoryMetadataCache } from '../store/memory/memory-metadata-cache.ts'
import { MemoryRecordStore } from '../store/memory/memory-record-store.ts'
import { STUB_CACHE_PARTS, STUB_INVENTORY_PARTS, STUB_VERSION_LIST_PARTS } from '../stub-parts.ts'
import { createRecordingLog, createUpstreamAvailability, ManualClock, testFreshness } from './parts-fixture.ts'

/** A fake upstream for a module with a single file, which the test controls. */
export class ScriptedModuleUpstream implements ModuleUpstream {
  /** The text of the module's file, which affects the archive's digest. */
  text = '# one\n'
  location = 'https://files.example.test/a.tar.gz//sub'
  /** The commit of the files, if they come from a repository. */
  commit: string | undefined
  /** The commit that the ref currently points to. */
  current: string | undefined
  /** Where the module's one file is. */
  path = 'sub/main.tf'
  /** Whether the ref is a branch. */
  moving = false
  /** Runs before the files are returned. */
  beforeOpen: (signal: AbortSignal) => Promise<void> = async () => undefined
  /** If set, the files need a checkout, which changes nothing. */
  beforeCheckOut: (() => Promise<void>) | undefined
  /** If set, that checkout has files in Git LFS. */
  beforeLfsFiles: (() => Promise<void>) | undefined
  /** Runs before each other response. */
  beforeMetadata: (signal: AbortSignal) => Promise<void> = async () => undefined
  opened = 0
  concurrent = 0
  maxConcurrent = 0

  async versions(_address: unknown, { signal }: UpstreamRequestContext) {
    await this.beforeMetadata(signal)
    const versions = ['1.0.0', '2.0.0'].map((version) => ({
      version: parseVersionOrThrow(version),
      spelling: `v${version}`,
    }))
    return { versions, problems: [] }
  }

  async locate(
    _address: unknown,
    _spelling: string,
    { signal }: UpstreamRequestContext,
  ): Promise<ModuleDownloadLocation> {
    await this.beforeMetadata(signal)
    return {
      source: parseRemoteModuleSource(this.location),
      withOriginToken: false,
      isArchive: true,
      followsBranch: this.moving,
    }
  }

  async open(_location: ModuleDownloadLocation, { signal }: UpstreamRequestContext): Promise<ModuleFileTree> {
    this.opened += 1
    this.concurrent += 1
    this.maxConcurrent = Math.max(this.maxConcurrent, this.concurrent)
    try {
      await this.beforeOpen(signal)
    } finally {
      this.concurrent -= 1
    }
    const bytes = Buffer.from(this.text)
    const read = async function* () {
      yield bytes
    }
    const files = new Map([[this.path, { size: bytes.length, executable: false, read }]])
    const { beforeCheckOut, beforeLfsFiles } = this
    const fetchLfsFiles = beforeLfsFiles && (() => beforeLfsFiles().then(() => files))
    return {
      revision:
        this.commit === undefined
          ? { kind: 'archive', digest: createHash('sha256').update(bytes).digest('hex') }
          : { kind: 'commit', commit: this.commit, moving: this.moving },
      files,
      checkOut: beforeCheckOut && (() => beforeCheckOut().then(() => ({ files, fetchLfsFiles }))),
      notes: [],
      [Symbol.asyncDispose]: async () => undefined,
    }
  }

  async details() {
    return {}
  }

  async currentCommit(_location: unknown, { signal }: UpstreamRequestContext) {
    await this.beforeMetadata(signal)
    return this.current
  }
}

export function createAcmeModuleId(name: string, version = '1.0.0'): ModuleVersionId {
  return {
    address: parseModuleAddressText(`registry.example.test/acme/${name}/aws`),
    version: parseVersionOrThrow(version),
  }
}

export function moduleHostUnreachableError(): MirrorError {
  const fields = { host: 'files.example.test', upstreamUrl: 'https://files.example.test/a.tar.gz' }
  return new MirrorError('UPSTREAM_UNREACHABLE', 'no connection', fields)
}

/** The use case over memory and one scripted upstream. */
export function createModuleTestParts(
  options: {
    filesMs?: number
    deadlineMs?: number
    records?: RecordStore
    blobs?: BlobStore
    inventory?: CacheInventory
    holds?: BlobHoldTracker
    isSealed?: boolean
    parent?: ParentMirror
    uncachedWait?: UncachedListWait
  } = {},
) {
  const { filesMs, deadlineMs = testFreshness.deadlineMs, isSealed = false } = options
  const freshness = () => ({ ...testFreshness, deadlineMs })
  const upstream = new ScriptedModuleUpstream()
  const clock = new ManualClock()
  const { log, lines } = createRecordingLog()
  const { now } = clock
  const { records = new MemoryRecordStore(), blobs = new MemoryBlobStore() } = options
  const shutdown = new AbortController().signal
  const {
    inventory = new CacheInventory({ ...STUB_INVENTORY_PARTS, log }),
    holds = createBlobHolds(inventory, blobs),
  } = options
  const moduleStore = new ModuleStore({ records, inventory, holds, log })
  const cache = new MemoryMetadataCache()
  const upstreamFor = () => (isSealed ? undefined : upstream)
  const sources = { ...createUpstreamAvailability(upstreamFor), parentOf: options.parent && (() => options.parent) }
  const epochs = { provider: new ItemCacheValidityEpochTracker(), module: moduleStore.epochs }
  const lostItems = new LostItemIndex({ inventory, purges: new PurgeRecordStore({ records, log }), epochs })
  const single = { ...STUB_CACHE_PARTS, lostItems, sources, fleet: NO_OP_FLEET.modules }
  const lists = new ModuleVersionLister({
    ...STUB_VERSION_LIST_PARTS,
    ...single,
    fleet: NO_OP_FLEET.moduleVersions,
    moduleStore,
    upstreamFor,
    cache,
    ...(options.uncachedWait && { uncachedWait: options.uncachedWait }),
    freshness,
    shutdown,
    now,
    log,
  })
  const observed: string[] = []
  const observer = {
    verificationEnded: () => undefined,
    releaseChanged: () => void observed.push('changed'),
    downloading: () => undefined,
  }
  const recorder = new ModuleRecorder({ ...single, moduleStore, holds, blobs, now, log })
  const fetcher = new ModuleFetcher({
    ...single,
    moduleStore,
    lists,
    recorder,
    upstreamFor,
    freshness,
    shutdown,
    observer,
    now,
    log,
    ...(filesMs === undefined ? {} : { filesMs }),
  })
  const used: string[] = []
  const usage = { touch: (name: string, hits = 1): void => void used.push(`${name} ${hits}`) }
  const archives = new ModuleArchiveCache({
    ...single,
    moduleStore,
    fetcher,
    observer,
    clientWork: new ForegroundOriginFetchCounter(),
    blobs,
    now,
    log,
    freshness,
  })
  const modules = new ModuleService({ ...single, lists, archives, usage })
  return {
    used,
    upstream,
    clock,
    blobs,
    holds,
    records,
    inventory,
    moduleStore,
    lostItems,
    lists,
    recorder,
    archives,
    modules,
    lines,
    observed,
  }
}
