import type { ItemUsageTracker } from '../../cache/inventory/item-usage-tracker.ts'
import type { PinSetStore } from '../../cache/pins/pin-set-store.ts'
import type { RepositoryCaseResolver } from './repository-case-resolver.ts'
import type { RepositoryUpdater, RepositoryUpdaterParts } from './repository-updater.ts'

export interface RepositoryParts
  extends Omit<RepositoryUpdaterParts, 'observer' | 'health' | 'metadata' | 'onlyCopies'> {
  readonly updates: RepositoryUpdater
  readonly caseResolver: Pick<RepositoryCaseResolver, 'resolve'>
  readonly usage: Pick<ItemUsageTracker, 'touch' | 'of'>
  readonly pins: Pick<PinSetStore, 'isPinned' | 'setsOf' | 'refsOf' | 'unlessPinned'>
}
