import prettyBytes from 'pretty-bytes'
import { isJobItemSuccessful } from '../../../admin-api/job-failure.ts'
import type { ImportItemResult, ImportResult } from '../../../admin-api/transfer.ts'
import type { CacheInventory } from '../../cache/inventory/inventory.ts'
import { toPinKey } from '../../cache/pins/pinned-item.ts'
import type { DiskSpaceLimits } from '../../cache/space/space-limits.ts'
import type { TrimForecast } from '../../cache/space/trim-forecast.ts'

export interface ImportEvictionWatchParts {
  readonly inventory: Pick<CacheInventory, 'all'>
  readonly listRepositories: () => Promise<readonly { readonly name: string }[]>
  readonly limits: DiskSpaceLimits
  readonly forecast: TrimForecast
  /** How many items were evicted since the start. */
  readonly countEvictions: () => Promise<number>
}

/**
 * Returns what was evicted since the watch began, whether it is among `items` or was cached before. That includes
 * those of `items` that are evicted as soon as no one reads them.
 */
export type FindImportEvictions = (
  items: readonly ImportItemResult[],
  signal: AbortSignal,
) => Promise<ImportResult['evicted']>

/** Call it before an import into a mirror without a bucket, where an evicted item is gone. */
export async function watchImportEvictions(parts: ImportEvictionWatchParts): Promise<FindImportEvictions> {
  const countBefore = await parts.countEvictions()
  const before = await listCached(parts)
  return async (items, signal) => {
    await parts.forecast.waitForTrim(await listCached(parts), signal)
    const imported = items.filter(isJobItemSuccessful).map(({ item }) => item)
    const withoutRoom = await parts.forecast.listWithoutRoom(imported)
    const kept = new Set((await listCached(parts)).map(toPinKey))
    // A purge also removes items, but the limits are not to blame for that.
    const hasEvicted = (await parts.countEvictions()) > countBefore
    const gone = hasEvicted ? [...imported, ...before].filter((name) => !kept.has(toPinKey(name))) : []
    const evicted = [...new Set([...gone, ...withoutRoom])]
    return evicted.length === 0 ? undefined : { items: evicted, limit: describeLimits(parts.limits) }
  }
}

async function listCached({ inventory, listRepositories }: ImportEvictionWatchParts): Promise<string[]> {
  const repositories = await listRepositories()
  return [...inventory.all(), ...repositories].map(({ name }) => name)
}

function describeLimits({ maxSize, minFree }: DiskSpaceLimits): string {
  const limits = Object.entries({ 'archives.maxSize': maxSize, 'archives.minFree': minFree })
  return limits.flatMap(([name, bytes]) => (bytes ? `${name} is ${prettyBytes(bytes)}` : [])).join(' and ')
}
