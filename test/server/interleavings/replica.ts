import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { gunzipSync } from 'node:zlib'
import { vi } from 'vitest'
import { readTarEntries } from '../../../src/base/files/tar.ts'
import { silentLog } from '../../../src/base/log.ts'
import type { Config } from '../../../src/config/schema.ts'
import { LinkKeyFile } from '../../../src/server/access/link-key.ts'
import { DiskSpaceLedger } from '../../../src/server/cache/space/space-ledger.ts'
import * as inHouse from '../../../src/server/in-house/origin.ts'
import type { createUnpublishOperation } from '../../../src/server/in-house/unpublishing.ts'
import { createAdminOperations } from '../../../src/server/startup/admin-operations.ts'
import { assembleMirror } from '../../../src/server/startup/assemble-mirror.ts'
import { OriginUpstreamPool } from '../../../src/server/startup/origin-upstreams.ts'
import type { Bucket } from '../../../src/server/store/bucket/bucket.ts'
import * as s3 from '../../../src/server/store/bucket/s3-bucket.ts'
import * as dataDirectory from '../../../src/server/store/disk/data-directory.ts'
import * as fileSystems from '../../../src/server/store/disk/file-systems.ts'
import * as stateDirectory from '../../../src/server/store/disk/state-directory.ts'
import { DiskTempWorkspaceFactory } from '../../../src/server/store/disk/workspaces.ts'
import * as packed from '../../../src/server/upstream/module-source/packed-module.ts'
import { PackageHasher } from '../../../src/terraform/verify/h1-worker.ts'
import * as safety from '../../../src/terraform/verify/package-safety.ts'
import { MemoryBlobStore } from '../store/memory/memory-blob-store.ts'
import { MemoryMetadataCache } from '../store/memory/memory-metadata-cache.ts'
import { MemoryRecordStore } from '../store/memory/memory-record-store.ts'
import { MemoryStateStore } from '../store/memory/memory-state-store.ts'
import type { InMemoryOrigin, MethodInterceptor } from './origin.ts'
import type { InterleavingScheduler } from './scheduler.ts'

const log = silentLog()
const nothingToClose = { [Symbol.asyncDispose]: async () => undefined }

/** The state that survives a restart. */
export class InMemoryDisk {
  readonly records = new MemoryRecordStore()
  readonly blobs = new MemoryBlobStore()
  readonly metadata = new MemoryMetadataCache()
  readonly state = new MemoryStateStore()
  /** A later request would repair such a record before the end of a schedule, so it is noticed when it is written. */
  hadRecordWithoutBlob = false

  constructor() {
    const put = this.records.put.bind(this.records)
    this.records.put = async (key, record) => {
      const { digest } = Object(key[0] === 'modules' ? Object(record).state : record)
      if (digest !== undefined && !(await this.blobs.stat(digest))) this.hadRecordWithoutBlob = true
      await put(key, record)
    }
  }
}

export interface ReplicaEnvironment {
  readonly config: Config
  readonly scheduler: InterleavingScheduler
  readonly origin: InMemoryOrigin
  readonly bucket: Bucket
  readonly now: () => number
}

export type InMemoryReplica = Awaited<ReturnType<typeof startInMemoryReplica>>

/**
 * Starts a mirror with the production wiring, but without listeners and periodic work. Only its edges are replaced:
 * the disk, the bucket, the origin and the worker threads. Starts must not overlap. The caller restores the mocks.
 */
export async function startInMemoryReplica(
  disk: InMemoryDisk,
  { config, scheduler, origin, bucket, now }: ReplicaEnvironment,
) {
  const process = { hasCrashed: false }
  const watch: MethodInterceptor = (...target) => scheduler.watch(process, ...target)
  // Mocks remember their calls, and with them every earlier mirror.
  vi.clearAllMocks()
  replaceDisk(disk, watch)
  replaceOrigins(origin, watch)
  replaceThreads()
  const watchedBucket = watch('bucket', bucket, ['read', 'write', 'download', 'upload', 'stat', 'delete'])
  vi.spyOn(s3, 'openS3Bucket').mockReturnValue(watchedBucket)
  using _arrays = allocateQuickly()
  const evictBy = vi.spyOn(DiskSpaceLedger.prototype, 'setEvictor')

  const mirror = await assembleMirror({ config, version: '0.0.0-test', now, log })
  const operations = createAdminOperations(mirror, () => undefined)
  const configure = await mirror.prepare(config)
  configure()
  await operations.recover()
  await mirror.loadInventory()
  const [evict] = evictBy.mock.lastCall ?? []
  if (evict === undefined) throw new Error('the mirror has no evictor')
  const finishUnpublishing = async (): Promise<void> => {
    void (operations.unpublish as ReturnType<typeof createUnpublishOperation>).keepFollowing()
    await scheduler.settle()
  }

  return {
    disk,
    mirror,
    operations,
    evict,
    process,
    finishUnpublishing,
    /** Does once what a mirror does every few seconds. */
    async catchUp(): Promise<void> {
      await mirror.fleetStore?.changes.poll()
      await finishUnpublishing()
      await mirror.fleetStore?.retryPolicy.idle()
    },
    async stop(): Promise<void> {
      await Promise.allSettled([operations.close(), operations.activity.close(), operations.wanted.close()])
      await Promise.allSettled([mirror[Symbol.asyncDispose]()])
    },
  }
}

function replaceDisk({ records, blobs, metadata, state }: InMemoryDisk, watch: MethodInterceptor): void {
  const journal = async (name: string) => watch(name, await state.journal(name), ['append', 'replace'])
  const create = MemoryBlobStore.prototype.create.bind(blobs)
  blobs.create = async () => watch('incoming', await create(), ['commit'])
  blobs.localFile = async (digest) => (await blobs.stat(digest)) && { path: digest, ...nothingToClose }
  vi.spyOn(LinkKeyFile.prototype, 'load').mockResolvedValue('k'.repeat(43))
  vi.spyOn(fileSystems, 'findCrossDeviceProblem').mockResolvedValue(undefined)
  vi.spyOn(dataDirectory, 'findEnclosingDataDirectory').mockResolvedValue(undefined)
  vi.spyOn(dataDirectory, 'openDataDirectory').mockImplementation(async ({ dataDir }) => ({
    dataDir,
    blobs: watch('blobs', blobs, ['create', 'put', 'stat', 'open', 'read', 'localFile', 'delete']),
    records: watch('records', records, ['get', 'put', 'delete', 'children']),
    metadata,
    workspaces: new DiskTempWorkspaceFactory(dataDir),
    openJournal: journal,
    freeBytes: async () => 1e12,
    measureQuarantine: async () => ({ files: 0, bytes: 0 }),
    deleteQuarantined: async () => false,
    ...nothingToClose,
  }))
  vi.spyOn(stateDirectory, 'openServerStateDirectory').mockImplementation(async ({ stateDir }) => ({
    stateDir,
    records: watch('state', state.records, ['put', 'delete']),
    journal,
    journals: () => state.journals(),
    deleteJournal: (name) => state.deleteJournal(name),
    ...nothingToClose,
  }))
}

function replaceOrigins(origin: InMemoryOrigin, watch: MethodInterceptor): void {
  const { providers, modules } = origin.asRegistry(watch)
  const upstreams = { providersFor: () => providers, modulesFor: () => modules, prepare: async () => () => undefined }
  vi.spyOn(OriginUpstreamPool, 'create').mockResolvedValue({ ...upstreams, ...nothingToClose } as never)
  vi.spyOn(inHouse, 'openInHouseOrigin').mockResolvedValue(origin.asInHouse(watch))
}

/** The scheduler cannot tell when work in another thread has ended. */
function replaceThreads(): void {
  vi.spyOn(safety, 'findZipSafetyProblem').mockResolvedValue(undefined)
  vi.spyOn(PackageHasher.prototype, 'hash').mockResolvedValue({ hashes: [] })
  vi.spyOn(packed, 'unpackModulePackedByOtherMirror').mockImplementation(async ({ bytes, revision }) => {
    const tar = Readable.from([gunzipSync(Buffer.concat(await Array.fromAsync(bytes)))])
    const files = new Map()
    for await (const { name, size, content } of readTarEntries(
      tar,
      (cause) => new Error('a damaged module', { cause }),
    )) {
      const whole = await buffer(content)
      files.set(name, { size, executable: false, read: () => Readable.from([whole]) })
    }
    return { revision, files, notes: [], ...nothingToClose }
  })
}

/** lru-cache allocates its slots with `Array.from({ length })`, which would take two thirds of each schedule's time. */
function allocateQuickly(): Disposable {
  const { from } = Array
  const quick = (source: ArrayLike<never>, map?: () => never) =>
    map || Symbol.iterator in Object(source) ? from(source, map as never) : new Array(source.length).fill(undefined)
  Object.assign(Array, { from: quick })
  return { [Symbol.dispose]: () => Object.assign(Array, { from }) }
}
