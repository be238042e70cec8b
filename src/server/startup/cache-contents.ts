import type { TrimForecastParts } from '../cache/space/trim-forecast.ts'
import type { AssembledMirror } from './assemble-mirror.ts'

/** What a single mirror's cache has, and what keeps an item from being evicted. */
export function getCacheContentParts(mirror: AssembledMirror): TrimForecastParts {
  const { space, inventory, pins, onlyCopies, derived, git } = mirror
  const listRepositories = async () => (await git?.operations.all()) ?? []
  return { ledger: space.ledger, inventory, pins, onlyCopies, derived, listRepositories }
}
