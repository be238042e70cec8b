import { expect } from 'vitest'
import { silentLog } from '../../../src/base/log.ts'
import { BlobHolds } from '../../../src/server/store/blob-holds.ts'
import { CheckedBlobStore } from '../../../src/server/store/checked-blob-store.ts'
import { DiskBlobStore } from '../../../src/server/store/disk/disk-blob-store.ts'
import { DiskRecordStore } from '../../../src/server/store/disk/disk-record-store.ts'
import { DurableDirectories } from '../../../src/server/store/disk/durable-directories.ts'
import { MetadataFiles } from '../../../src/server/store/disk/metadata-files.ts'
import { openStateDirectory } from '../../../src/server/store/disk/state-directory.ts'
import { HoldingBlobStore } from '../../../src/server/store/holding-blob-store.ts'
import { KeyvMetadataCache } from '../../../src/server/store/keyv-metadata-cache.ts'
import { blobStoreSuite } from '../conformance/blob-store.suite.ts'
import { metadataCacheSuite } from '../conformance/metadata-cache.suite.ts'
import { recordStoreSuite } from '../conformance/record-store.suite.ts'
import { stateStoreSuite } from '../conformance/state-store.suite.ts'
import { MemoryBlobStore } from './memory/memory-blob-store.ts'
import { MemoryMetadataCache } from './memory/memory-metadata-cache.ts'
import { MemoryRecordStore } from './memory/memory-record-store.ts'
import { MemoryStateStore } from './memory/memory-state-store.ts'
import { makeTempFolder } from './temp-folder.ts'

const nothing = { [Symbol.asyncDispose]: async () => undefined }
const checking = {
  recheckAfterMs: () => 0,
  now: () => Date.now(),
  onDamaged: (digest: string) => expect.fail(`${digest} is not damaged`),
}

async function createDiskDirectories(): Promise<AsyncDisposable & { directories: DurableDirectories }> {
  const directory = await makeTempFolder()
  return {
    directories: new DurableDirectories(directory.path),
    [Symbol.asyncDispose]: () => directory[Symbol.asyncDispose](),
  }
}

blobStoreSuite('MemoryBlobStore', async () => ({ ...nothing, store: new MemoryBlobStore() }))
blobStoreSuite('DiskBlobStore', async () => {
  const disk = await createDiskDirectories()
  return { ...disk, store: new DiskBlobStore(disk.directories) }
})
blobStoreSuite('VerifyingBlobStore over DiskBlobStore', async () => {
  const disk = await createDiskDirectories()
  return { ...disk, store: new CheckedBlobStore(new DiskBlobStore(disk.directories), checking) }
})

blobStoreSuite('EvictionSafeBlobStore over MemoryBlobStore', async () => ({
  ...nothing,
  store: withHolds(new MemoryBlobStore()),
}))

recordStoreSuite('MemoryRecordStore', async () => ({ ...nothing, store: new MemoryRecordStore() }))
recordStoreSuite('DiskRecordStore', async () => {
  const disk = await createDiskDirectories()
  return { ...disk, store: new DiskRecordStore(disk.directories, silentLog()) }
})

stateStoreSuite('MemoryStateStore', async () => ({ ...nothing, store: new MemoryStateStore() }))
stateStoreSuite('the state directory', async () => {
  const directory = await makeTempFolder()
  const state = await openStateDirectory({ stateDir: directory.path, log: silentLog() })
  const dispose = async (): Promise<void> => {
    await state[Symbol.asyncDispose]()
    await directory[Symbol.asyncDispose]()
  }
  return { store: state, [Symbol.asyncDispose]: dispose }
})

metadataCacheSuite('MemoryMetadataCache', async () => ({ ...nothing, cache: new MemoryMetadataCache() }))
metadataCacheSuite('KeyvMetadataCache over files', async () => {
  const disk = await createDiskDirectories()
  return { ...disk, cache: new KeyvMetadataCache({ store: new MetadataFiles(disk.directories), log: silentLog() }) }
})
metadataCacheSuite('KeyvMetadataCache without memory', async () => {
  const disk = await createDiskDirectories()
  const store = new MetadataFiles(disk.directories)
  return { ...disk, cache: new KeyvMetadataCache({ store, log: silentLog(), maxCharacters: 1 }) }
})

function withHolds(blobs: MemoryBlobStore): HoldingBlobStore {
  return new HoldingBlobStore(blobs, new BlobHolds({ blobs, isReferenced: () => false, log: silentLog() }))
}
