import type { ImportOutcome } from '../../admin-api/import-failure.ts'
import { isJobItemSuccessful } from '../../admin-api/job-failure.ts'
import type { ExportDependencyGap, ImportResult } from '../../admin-api/transfer.ts'
import { WantedList } from '../../admin-api/wanted.ts'
import type { AdminClient } from '../api/client.ts'

const UNCONFIRMED = 'found before the last file; a later file may have closed this gap, which cannot be checked'

/**
 * What is true after all files of one command: a later file can bring what an earlier one lacked, or evict its items.
 * `skipped` has the packages that were not sent.
 */
export async function combineImportResults(
  client: AdminClient,
  results: readonly ImportResult[],
  skipped: readonly string[],
): Promise<ImportOutcome> {
  const items = results.flatMap((result) => result.items)
  const imported = new Set(items.filter(isJobItemSuccessful).map(({ item }) => item))
  const absent = skipped.filter((name) => !imported.has(name))
  const evicted = combineEvictions(results)
  return {
    items,
    changes: results.flatMap(({ changes = [] }) => changes),
    gaps: await findOpenGaps(client, results),
    ...(results.every(({ fetchesMissing }) => fetchesMissing) && { fetchesMissing: true }),
    ...(absent.length > 0 && { skipped: absent }),
    ...(evicted && { evicted }),
  }
}

function combineEvictions(results: readonly ImportResult[]): ImportResult['evicted'] {
  const names = new Set<string>()
  let limit = ''
  for (const { items, evicted } of results) {
    for (const { item } of items.filter(isJobItemSuccessful)) names.delete(item)
    for (const name of evicted?.items ?? []) names.add(name)
    limit = evicted?.limit ?? limit
  }
  return names.size === 0 ? undefined : { items: [...names], limit }
}

/** Omits the gaps of an earlier file that a later file has filled. Only the wanted list can show that. */
async function findOpenGaps(client: AdminClient, results: readonly ImportResult[]): Promise<ExportDependencyGap[]> {
  const gaps = [...new Map(results.flatMap(({ gaps = [] }) => gaps).map((gap) => [gap.reason, gap])).values()]
  if (results.length === 1 || gaps.length === 0) return gaps
  const { items } = await client.request({ path: ['wanted'], schema: WantedList })
  const ofLastFile = new Set(results.at(-1)?.gaps?.map(({ reason }) => reason))
  return gaps.flatMap((gap) => {
    if (gap.wanted !== undefined) return items.some(({ line }) => line === gap.wanted) ? gap : []
    return ofLastFile.has(gap.reason) ? gap : { reason: `${gap.reason} (${UNCONFIRMED})` }
  })
}
