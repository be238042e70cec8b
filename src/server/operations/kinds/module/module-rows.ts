import type { CachedModule } from '../../../../admin-api/inventory.ts'
import { mapInBatches } from '../../../../base/concurrency/map-in-batches.ts'
import type { CachedItem } from '../../../cache/inventory/cached-item.ts'
import { formatModuleVersionId, type ModuleVersionId, parseItemName } from '../../../cache/item-name.ts'
import type { ModuleCallsReader } from '../../../mirror/modules/module-calls-reader.ts'
import type { ModuleRecord } from '../../../mirror/modules/module-record.ts'
import type { ModuleStore } from '../../../mirror/modules/module-store.ts'
import type { ItemHitsAndPinsLookup } from '../kind.ts'

/** Implements `ItemKindOperations.describe`. */
export async function readModuleListingRows(
  parts: { moduleStore: ModuleStore; calls: Pick<ModuleCallsReader, 'read'> },
  items: readonly CachedItem[],
  usageOf: ItemHitsAndPinsLookup,
): Promise<CachedModule[]> {
  const rows = mapInBatches(items, async ({ name }): Promise<CachedModule | undefined> => {
    const id = parseItemName(name)
    if (id?.kind !== 'module') return undefined
    const record = await parts.moduleStore.read(id)
    if (record === undefined) return undefined
    const calls = await parts.calls.read(record)
    return {
      ...toModuleListingRow(id, record),
      calls: calls && {
        modules: [...calls.modules],
        otherSources: [...calls.otherSources],
        providers: [...calls.providers],
      },
      ...usageOf(name),
    }
  })
  return (await Array.fromAsync(rows)).filter((row) => row !== undefined)
}

/** The fields of a listing row that come from the record. */
export function toModuleListingRow(id: ModuleVersionId, { state, earlier }: ModuleRecord) {
  const { digest, size, source, revision, cachedAt } = state
  return {
    item: formatModuleVersionId(id),
    origin: id.address.hostname,
    namespace: id.address.namespace,
    name: id.address.name,
    targetSystem: id.address.targetSystem,
    version: id.version,
    size,
    digest,
    source,
    revision: revision.kind === 'commit' ? revision.commit : revision.digest,
    firstSeenAt: earlier.at(-1)?.cachedAt ?? cachedAt,
    cachedAt,
  }
}
