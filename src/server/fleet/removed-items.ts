import { forEachConcurrently } from '../../base/concurrency/for-each-concurrently.ts'
import { dispatchByItemKind } from '../../terraform/protocol/item-address.ts'
import { hasGitSourcePrefix, parseRepositoryFromGitSource } from '../../terraform/protocol/repository-address.ts'
import type { CacheInventory } from '../cache/inventory/inventory.ts'
import { parseItemName } from '../cache/item-name.ts'
import { getRepositoryRecordKey } from '../mirror/repositories/frozen-tags.ts'
import { skipInvalidBucketRecord } from '../store/bucket/signed-records.ts'
import type { FleetAdaptersByItemKind, FleetParts } from './fleet-parts.ts'
import { SharedRepositoryRecord } from './shared-tags.ts'
import type { SharedUsageTracker } from './shared-usage.ts'

const CONCURRENCY = 8

export interface RemovedItemLookupParts extends Pick<FleetParts, 'store' | 'pins'> {
  readonly kinds: FleetAdaptersByItemKind
  readonly inventory: Pick<CacheInventory, 'has'>
  readonly usage: SharedUsageTracker
}

/**
 * The named items that were purged or evicted from the bucket. Reports this replica's usage first, so that a cleanup
 * that is about to begin keeps the others.
 * @throws MirrorError `BUCKET_*`; the signal's abort reason
 */
export async function listItemsRemovedFromBucket(
  names: readonly string[],
  parts: RemovedItemLookupParts,
  signal: AbortSignal,
): Promise<string[]> {
  const { store, usage } = parts
  await store.retryPolicy.retryUntilOutageTimeout(() => usage.flush(), signal)
  const removed = new Set<string>()
  await forEachConcurrently(names, { concurrency: CONCURRENCY, signal }, async (name) => {
    const check = () => isRemoved(name, parts).catch(skipInvalidBucketRecord)
    if (await store.retryPolicy.retryUntilOutageTimeout(check, signal)) removed.add(name)
  })
  return names.filter((name) => removed.has(name))
}

async function isRemoved(name: string, { store, kinds, pins, inventory }: RemovedItemLookupParts): Promise<boolean> {
  if (hasGitSourcePrefix(name)) {
    const key = getRepositoryRecordKey(parseRepositoryFromGitSource(name))
    const record = await store.records.read(key, SharedRepositoryRecord)
    return record?.purged !== undefined && record.bundle === undefined
  }
  // A replica keeps its copy of a pinned item, and puts it back into the bucket.
  if (pins.isPinned(name) && inventory.has(name)) return false
  const id = parseItemName(name)
  return id !== undefined && (await dispatchByItemKind(kinds, id).isPurged(id))
}
