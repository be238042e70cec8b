import type { Usage } from '../../cache/inventory/usage.ts'
import type { PinnedSets } from '../../cache/pins/pinned-sets.ts'
import type { RepositoryUpdates, RepositoryUpdatesParts } from './repository-updates.ts'
import type { Spellings } from './spellings.ts'

export interface RepositoryParts extends Omit<RepositoryUpdatesParts, 'observer'> {
  readonly updates: RepositoryUpdates
  readonly caseResolver: Pick<Spellings, 'resolve'>
  readonly usage: Pick<Usage, 'touch' | 'of'>
  readonly pins: Pick<PinnedSets, 'isPinned' | 'setsOf' | 'refsOf' | 'unlessPinned'>
}
