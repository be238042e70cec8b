import type { UsageTracker } from '../../cache/inventory/usage-tracker.ts'
import type { PinSetStore } from '../../cache/pins/pin-set-store.ts'
import type { RepositoryCaseResolver } from './repository-case-resolver.ts'
import type { RepositoryUpdater, RepositoryUpdaterParts } from './repository-updates.ts'

export interface RepositoryParts extends Omit<RepositoryUpdaterParts, 'observer'> {
  readonly updates: RepositoryUpdater
  readonly caseResolver: Pick<RepositoryCaseResolver, 'resolve'>
  readonly usage: Pick<UsageTracker, 'touch' | 'of'>
  readonly pins: Pick<PinSetStore, 'isPinned' | 'setsOf' | 'refsOf' | 'unlessPinned'>
}
