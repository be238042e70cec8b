import type { View } from '../mirror/view.ts'
import type { RepositoryOperations } from '../operations/repositories/repository-operations.ts'
import type { ConfiguredAccess } from './configured-access.ts'
import type { InHouseOrigins } from './in-house-origins.ts'
import type { RunningPrefetch } from './start-prefetch.ts'
import type { UseCaseParts } from './use-case-parts.ts'
import type { UseCases } from './use-cases.ts'

/** The caller closes all of these. */
export interface OperationsParts extends UseCaseParts {
  readonly useCases: UseCases
  /** Undefined if no git repositories are served. */
  readonly repositories: RepositoryOperations | undefined
  /** Undefined if prefetching is off. */
  readonly prefetch: RunningPrefetch | undefined
  readonly access: ConfiguredAccess
  readonly inHouse: InHouseOrigins
  /** All configured origins: policies do not apply to operators. */
  readonly view: View
}
