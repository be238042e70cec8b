import { labelLastUse } from '../../../admin-api/last-use.ts'
import type { CatalogEntry } from '../../operations/catalog/catalog-entry.ts'
import { formatRelativeTime } from '../format.ts'

/** `2 min ago`, `Never`, or `2 min ago (warm)` if the last use was not a client's. */
export function formatLastUse(
  { lastUsedAt, lastUsedBy }: Pick<CatalogEntry, 'lastUsedAt' | 'lastUsedBy'>,
  now: number,
): string {
  return labelLastUse(formatRelativeTime(lastUsedAt, now), lastUsedBy)
}
