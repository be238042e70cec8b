import type { CachedModule } from '../../../../admin-api/inventory.ts'
import { ConcurrencyLimit } from '../../../../base/concurrency/concurrency-limit.ts'
import { mapInBatches } from '../../../../base/concurrency/map-in-batches.ts'
import type { CachedItem } from '../../../cache/inventory/cached-item.ts'
import { formatModuleVersionId, type ModuleVersionId, parseItemName } from '../../../cache/item-name.ts'
import type { ModuleCallsResult } from '../../../mirror/modules/module-calls.ts'
import type { ModuleCallsReader } from '../../../mirror/modules/module-calls-reader.ts'
import type { ModuleRecord } from '../../../mirror/modules/module-record.ts'
import type { ModuleStore } from '../../../mirror/modules/module-store.ts'
import type { ItemHitsAndPinsLookup } from '../kind.ts'

/** After this time, a page of a listing reads no more archives. Commands wait a minute. */
const READ_LIMIT_MS = 40_000
/** A listing must not fill the queue in which pages wait too. */
const PARALLEL_READS = 2
/** In characters of JSON. Once a page has this much, it omits calls that are longer than `USUAL_CALLS_LENGTH`. */
const MAX_PAGE_CALLS_LENGTH = 2_000_000
const USUAL_CALLS_LENGTH = 4_000

/** Implements `ItemKindOperations.describe`. */
export async function readModuleListingRows(
  parts: { moduleStore: ModuleStore; calls: Pick<ModuleCallsReader, 'read'> },
  items: readonly CachedItem[],
  usageOf: ItemHitsAndPinsLookup,
): Promise<CachedModule[]> {
  const deadline = AbortSignal.timeout(READ_LIMIT_MS)
  const reads = new ConcurrencyLimit(PARALLEL_READS)
  const toCallsFields = createCallsFieldsForPage()
  const rows = mapInBatches(items, async ({ name }): Promise<CachedModule | undefined> => {
    const id = parseItemName(name)
    if (id?.kind !== 'module') return undefined
    const record = await parts.moduleStore.read(id)
    if (record === undefined) return undefined
    const calls = await reads.run(() => parts.calls.read(record, deadline))
    return { ...toModuleListingRow(id, record), ...toCallsFields(calls), ...usageOf(name) }
  })
  return (await Array.fromAsync(rows)).filter((row) => row !== undefined)
}

/** Returns a function that gives each row of one page its calls, and bounds their total size. */
export function createCallsFieldsForPage(): (
  result: ModuleCallsResult,
) => Pick<CachedModule, 'calls' | 'callsProblem'> {
  let total = 0
  return ({ calls, problem }) => {
    const { length } = JSON.stringify(calls)
    if (total > MAX_PAGE_CALLS_LENGTH && length > USUAL_CALLS_LENGTH)
      return { calls: null, callsProblem: 'this listing is too large; request fewer modules' }
    total += length
    return { calls, ...(problem !== undefined && { callsProblem: problem }) }
  }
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
