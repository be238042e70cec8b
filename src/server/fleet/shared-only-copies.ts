import { KeyedMutex } from '../../base/concurrency/keyed-mutex.ts'
import { dispatchByItemKind } from '../../terraform/protocol/item-address.ts'
import { OnlyCopyMarks, type OnlyCopyStore } from '../mirror/only-copies.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'
import { skipInvalidBucketRecord } from '../store/bucket/signed-records.ts'
import type { FleetAdaptersByItemKind } from './fleet-parts.ts'
import { fleetProviderReleaseKey, SharedReleaseRecord } from './shared-release.ts'

/** Keeps the marks in the bucket, because any replica may evict. No client waits for an update. */
export function createSharedOnlyCopyStore(
  { records, retryPolicy }: FleetStore,
  kinds: FleetAdaptersByItemKind,
): OnlyCopyStore {
  const serial = new KeyedMutex()
  return {
    read: (key) => records.read(key, OnlyCopyMarks).catch(skipInvalidBucketRecord),
    update: async (key, change) =>
      retryPolicy.runInBackground(
        `share ${key.join('/')}`,
        serial.run(key.join('/'), () => records.update(key, OnlyCopyMarks, change, { repair: true })),
      ),
    versions: async (item) =>
      (await records.list(dispatchByItemKind(kinds, item).key)).flatMap(({ key }) => key.slice(-1)),
    release: async (id) =>
      (await records.read(fleetProviderReleaseKey(id), SharedReleaseRecord).catch(skipInvalidBucketRecord))?.release ??
      undefined,
  }
}
