import prettyBytes from 'pretty-bytes'
import { isJobItemSuccessful } from '../../../admin-api/job-failure.ts'
import type { ImportItemResult, ImportResult } from '../../../admin-api/transfer.ts'
import { settledWithin } from '../../../base/concurrency/deadline.ts'
import { nextPoll } from '../../../base/concurrency/next-poll.ts'
import type { CacheInventory } from '../../cache/inventory/inventory.ts'
import type { PinSetStore } from '../../cache/pins/pin-set-store.ts'
import { toPinKey } from '../../cache/pins/pinned-item.ts'
import type { CacheEvictor } from '../../cache/space/evictor.ts'
import type { DiskSpaceLedger } from '../../cache/space/space-ledger.ts'
import type { DiskSpaceLimits } from '../../cache/space/space-limits.ts'

/** Together with the search for gaps, this stays below the 60 s that reverse proxies wait for a response. */
const TRIM_WAIT_MS = 15_000
const TRIM_POLL_MS = 50

export interface ImportEvictionWatchParts {
  readonly inventory: Pick<CacheInventory, 'all'>
  readonly listRepositories: () => Promise<readonly { readonly name: string }[]>
  readonly ledger: Pick<DiskSpaceLedger, 'limits' | 'isTrimDue' | 'reevaluate'>
  readonly evictor: Pick<CacheEvictor, 'findOldestUse'>
  readonly pins: Pick<PinSetStore, 'isPinned'>
  /** How many items were evicted since the start. */
  readonly countEvictions: () => Promise<number>
}

/** Returns what was evicted since the watch began, whether it is among `items` or was cached before. */
export type FindImportEvictions = (
  items: readonly ImportItemResult[],
  signal: AbortSignal,
) => Promise<ImportResult['evicted']>

/** Call it before an import into a mirror without a bucket, where an evicted item is gone. */
export async function watchImportEvictions(parts: ImportEvictionWatchParts): Promise<FindImportEvictions> {
  const countBefore = await parts.countEvictions()
  const before = await listCached(parts)
  return async (items, signal) => {
    const limit = AbortSignal.any([signal, AbortSignal.timeout(TRIM_WAIT_MS)])
    await settledWithin(waitForTrim(parts, limit), TRIM_WAIT_MS)
    // A purge also removes items, but the limits are not to blame for that.
    if ((await parts.countEvictions()) === countBefore) return undefined
    const kept = new Set((await listCached(parts)).map(toPinKey))
    const imported = items.filter(isJobItemSuccessful).map(({ item }) => item)
    const evicted = [...new Set([...imported, ...before])].filter((name) => !kept.has(toPinKey(name)))
    return evicted.length === 0 ? undefined : { items: evicted, limit: describeLimits(parts.ledger.limits) }
  }
}

async function listCached({ inventory, listRepositories }: ImportEvictionWatchParts): Promise<string[]> {
  const repositories = await listRepositories()
  return [...inventory.all(), ...repositories].map(({ name }) => name)
}

/** The last items of an import can start a trim, which would evict its first items just after the response. */
async function waitForTrim(parts: ImportEvictionWatchParts, limit: AbortSignal): Promise<void> {
  while ((await parts.ledger.isTrimDue()) && (await hasEvictableItems(parts))) {
    parts.ledger.reevaluate()
    if (!(await nextPoll(limit, TRIM_POLL_MS))) return
  }
}

async function hasEvictableItems({ evictor, listRepositories, pins }: ImportEvictionWatchParts): Promise<boolean> {
  if (Number.isFinite(await evictor.findOldestUse())) return true
  return (await listRepositories()).some(({ name }) => !pins.isPinned(name))
}

function describeLimits({ maxSize, minFree }: DiskSpaceLimits): string {
  const limits = Object.entries({ 'archives.maxSize': maxSize, 'archives.minFree': minFree })
  return limits.flatMap(([name, bytes]) => (bytes ? `${name} is ${prettyBytes(bytes)}` : [])).join(' and ')
}
