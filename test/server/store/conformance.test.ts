import { expect } from 'vitest'
import { silentLog } from '../../../src/base/log.ts'
import { BlobHoldTracker } from '../../../src/server/store/blob-holds.ts'
import { DiskBlobStore } from '../../../src/server/store/disk/disk-blob-store.ts'
import { DiskRecordStore } from '../../../src/server/store/disk/disk-record-store.ts'
import { DurableDirectoryTree } from '../../../src/server/store/disk/durable-directories.ts'
import { KeyvFileAdapter } from '../../../src/server/store/disk/keyv-file-adapter.ts'
import { openServerStateDirectory } from '../../../src/server/store/disk/state-directory.ts'
import { EvictionSafeBlobStore } from '../../../src/server/store/eviction-safe-blob-store.ts'
import { KeyvMetadataCache } from '../../../src/server/store/keyv-metadata-cache.ts'
import { VerifyingBlobStore } from '../../../src/server/store/verifying-blob-store.ts'
import { describeBlobStoreContract } from '../conformance/blob-store.suite.ts'
import { describeMetadataCacheContract } from '../conformance/metadata-cache.suite.ts'
import { describeRecordStoreContract } from '../conformance/record-store.suite.ts'
import { describeStateStoreContract } from '../conformance/state-store.suite.ts'
import { STUB_BLOB_HOLD_PARTS } from '../stub-parts.ts'
import { MemoryBlobStore } from './memory/memory-blob-store.ts'
import { MemoryMetadataCache } from './memory/memory-metadata-cache.ts'
import { MemoryRecordStore } from './memory/memory-record-store.ts'
import { MemoryStateStore } from './memory/memory-state-store.ts'
import { createTempDirectory } from './temp-directory.ts'

const nothing = { [Symbol.asyncDispose]: async () => undefined }
const checking = {
  recheckAfterMs: () => 0,
  now: () => Date.now(),
  onDamaged: (digest: string) => expect.fail(`${digest} is not damaged`),
}

async function createDiskDirectories(): Promise<AsyncDisposable & { directories: DurableDirectoryTree }> {
  const directory = await createTempDirectory()
  return {
    directories: new DurableDirectoryTree(directory.path),
    [Symbol.asyncDispose]: () => directory[Symbol.asyncDispose](),
  }
}

describeBlobStoreContract('MemoryBlobStore', async () => ({ ...nothing, store: new MemoryBlobStore() }))
describeBlobStoreContract('DiskBlobStore', async () => {
  const disk = await createDiskDirectories()
  return { ...disk, store: new DiskBlobStore(disk.directories) }
})
describeBlobStoreContract('VerifyingBlobStore over DiskBlobStore', async () => {
  const disk = await createDiskDirectories()
  return { ...disk, store: new VerifyingBlobStore(new DiskBlobStore(disk.directories), checking) }
})

describeBlobStoreContract('EvictionSafeBlobStore over MemoryBlobStore', async () => ({
  ...nothing,
  store: withHolds(new MemoryBlobStore()),
}))

describeRecordStoreContract('MemoryRecordStore', async () => ({ ...nothing, store: new MemoryRecordStore() }))
describeRecordStoreContract('DiskRecordStore', async () => {
  const disk = await createDiskDirectories()
  return { ...disk, store: new DiskRecordStore(disk.directories, silentLog()) }
})

describeStateStoreContract('MemoryStateStore', async () => ({ ...nothing, store: new MemoryStateStore() }))
describeStateStoreContract('the state directory', async () => {
  const directory = await createTempDirectory()
  const state = await openServerStateDirectory({ stateDir: directory.path, log: silentLog() })
  const dispose = async (): Promise<void> => {
    await state[Symbol.asyncDispose]()
    await directory[Symbol.asyncDispose]()
  }
  return { store: state, [Symbol.asyncDispose]: dispose }
})

describeMetadataCacheContract('MemoryMetadataCache', async () => ({ ...nothing, cache: new MemoryMetadataCache() }))
describeMetadataCacheContract('KeyvMetadataCache over files', async () => {
  const disk = await createDiskDirectories()
  return { ...disk, cache: new KeyvMetadataCache({ store: new KeyvFileAdapter(disk.directories), log: silentLog() }) }
})
describeMetadataCacheContract('KeyvMetadataCache without memory', async () => {
  const disk = await createDiskDirectories()
  const store = new KeyvFileAdapter(disk.directories)
  return { ...disk, cache: new KeyvMetadataCache({ store, log: silentLog(), maxCharacters: 1 }) }
})

function withHolds(blobs: MemoryBlobStore): EvictionSafeBlobStore {
  return new EvictionSafeBlobStore(
    blobs,
    new BlobHoldTracker({ ...STUB_BLOB_HOLD_PARTS, blobs, isReferenced: () => false, log: silentLog() }),
  )
}
