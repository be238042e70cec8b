import type { CacheInventory } from '../../cache/inventory/inventory.ts'
import type { CachedFile, CachedFilesOfVersion, ItemRecordStore } from '../../cache/inventory/item-records.ts'
import type { AllowedUpstreamSources } from '../../mirror/upstreams.ts'
import type { RepositoryOperations } from '../kinds/repository/repository-operations.ts'
import { matchesNamePrefix } from '../names/name-prefix.ts'

/** What a verification would read. */
export interface VerifyPreview {
  /** Archives and repositories in this mirror's own directory. A fleet's bucket may have more. */
  readonly count: number
  readonly bytes: number
  /** False if a damaged file must be imported again. */
  readonly canFetch: boolean
}

interface VerifyPreviewParts {
  readonly inventory: Pick<CacheInventory, 'all'>
  readonly repositories: Pick<RepositoryOperations, 'all'> | undefined
  readonly sources: Pick<AllowedUpstreamSources, 'canFetch'>
}

/** The files of each version that a prefix selects. A complete version or platform selects no longer one. */
export async function* selectFilesToVerify(
  stores: readonly ItemRecordStore[],
  prefix: string,
): AsyncIterable<CachedFilesOfVersion> {
  const isSelected = ({ use }: CachedFile) => use.kind !== 'item' || matchesNamePrefix(use.item.name, prefix)
  for (const store of stores) {
    for await (const { name, files } of store.files(prefix.trimEnd())) {
      if (matchesNamePrefix(name, prefix)) yield { name, files }
      else if (prefix.startsWith(`${name} `)) yield { name, files: async () => (await files()).filter(isSelected) }
    }
  }
}

/**
 * Previews the verification of a prefix whose items all come from `host`.
 * @throws MirrorError `STORAGE_FAILED`
 */
export async function previewVerification(
  { inventory, repositories, sources }: VerifyPreviewParts,
  { prefix, host }: { readonly prefix: string; readonly host: string },
): Promise<VerifyPreview> {
  const archives = [...inventory.all()].filter(({ name }) => matchesNamePrefix(name, prefix))
  const copies = (await repositories?.all(prefix)) ?? []
  const sizes = [...archives.map(({ size }) => size), ...copies.map(({ bytes }) => bytes)]
  return { count: sizes.length, bytes: sizes.reduce((sum, size) => sum + size, 0), canFetch: sources.canFetch(host) }
}
