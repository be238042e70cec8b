import type { PurgeResult } from '../../../admin-api/changes.ts'
import { formatRepositoryAddress, type RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import { repositoryNotFound } from '../../mirror/repositories/repository-errors.ts'
import type { RepositoryParts } from '../../mirror/repositories/repository-parts.ts'

/**
 * Removes a repository unless it is pinned. Its release tags stay frozen, except with `forget`.
 * @throws MirrorError `ITEM_NOT_FOUND` if there is nothing to remove or forget; `STORAGE_FAILED`
 */
export async function purgeRepository(
  { space, tags, source, updates, pins }: RepositoryParts,
  address: RepositoryAddress,
  { forget }: { forget: boolean },
): Promise<PurgeResult> {
  const name = formatRepositoryAddress(address)
  await source.syncPins?.()
  const isCached = (await space.find(address)) !== undefined || (await source.isShared?.(address))
  if (!isCached && !(forget && (await tags.read(address)).size > 0)) throw repositoryNotFound(address)
  if (isCached && pins.isPinned(name)) return { removed: [], pinned: [name], bytes: 0 }
  return { removed: isCached ? [name] : [], pinned: [], bytes: await updates.purge(address, { forget }) }
}
