import type { UsageTracker } from '../../cache/inventory/usage.ts'
import type { PinSetStore } from '../../cache/pins/pinned-sets.ts'
import type { RepositoryUpdater, RepositoryUpdaterParts } from './repository-updates.ts'
import type { RepositoryCaseResolver } from './spellings.ts'

export interface RepositoryParts extends Omit<RepositoryUpdaterParts, 'observer'> {
  readonly updates: RepositoryUpdater
  readonly caseResolver: Pick<RepositoryCaseResolver, 'resolve'>
  readonly usage: Pick<UsageTracker, 'touch' | 'of'>
  readonly pins: Pick<PinSetStore, 'isPinned' | 'setsOf' | 'refsOf' | 'unlessPinned'>
}
