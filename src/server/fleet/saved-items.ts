import { dispatchByItemKind } from '../../terraform/protocol/item-address.ts'
import type { CachedItem } from '../cache/inventory/cached-item.ts'
import { parseItemName } from '../cache/item-name.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'
import { skipInvalidBucketRecord } from '../store/bucket/signed-records.ts'
import type { FleetAdaptersByItemKind } from './fleet-parts.ts'

/**
 * Uploads a cached item if necessary. False if the fleet has purged the version, or has other files for it.
 * @throws MirrorError `BUCKET_UNAVAILABLE`, `BUCKET_REFUSED`, `STORAGE_*`
 */
export async function saveItemInBucket(
  { name, digest }: CachedItem,
  { store, kinds }: { readonly store: FleetStore; readonly kinds: FleetAdaptersByItemKind },
): Promise<boolean> {
  const id = parseItemName(name)
  if (id === undefined) return false
  const versions = dispatchByItemKind(kinds, id)
  const isSaved = async () => (await versions.isRecorded(id, digest)) && (await store.blobs.isSafelyStored(digest))
  const save = async (): Promise<boolean> => {
    if (await store.retryPolicy.retryUntilOutageTimeout(isSaved)) return true
    await versions.publish(id)
    return await store.retryPolicy.retryUntilOutageTimeout(isSaved)
  }
  return (await save().catch(skipInvalidBucketRecord)) === true
}
