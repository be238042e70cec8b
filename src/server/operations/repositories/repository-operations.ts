import { isMirrorError } from '../../../base/errors.ts'
import type { GitHosts } from '../../../terraform/protocol/git-rules.ts'
import type { RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import { openCommitFiles } from '../../mirror/repositories/commit-files.ts'
import type { RepositoryParts } from '../../mirror/repositories/repository-parts.ts'
import type { JobOutcome } from '../jobs/job.ts'
import { explainRepository } from './repository-explanation.ts'
import { purgeRepository } from './repository-purge.ts'
import { refreshRepository } from './repository-refresh.ts'
import { listRepositories } from './repository-stock.ts'
import { exportRepository, importRepository } from './repository-transfer.ts'
import { verifyRepository } from './repository-verification.ts'

/** What operators and jobs do with repositories. */
export type RepositoryOperations = ReturnType<typeof createRepositoryOperations>

/** Binds the use cases to their parts. */
export function createRepositoryOperations(parts: RepositoryParts & { readonly hosts: () => GitHosts }) {
  const { spellings } = parts
  /** Lets a use case take any spelling of a repository. */
  const anySpelling =
    <Rest extends unknown[], Result>(
      run: (of: typeof parts, address: RepositoryAddress, ...rest: Rest) => Promise<Result>,
      options?: { isLookup: boolean },
    ) =>
    async (address: RepositoryAddress, ...rest: Rest): Promise<Result> =>
      await run(parts, await spellings.resolve(address, options), ...rest)
  return {
    isAllowed: parts.isAllowed,
    hosts: parts.hosts,
    all: (prefix?: string) => parts.space.list(prefix),
    find: anySpelling(({ space }, address) => space.find(address), { isLookup: true }),
    releaseTags: (address: RepositoryAddress) => parts.tags.read(address),
    list: listRepositories.bind(undefined, parts),
    explain: anySpelling(explainRepository, { isLookup: true }),
    refresh: refreshRepository.bind(undefined, parts),
    purge: anySpelling(purgeRepository),
    verify: verifyRepository.bind(undefined, parts),
    export: exportRepository.bind(undefined, parts),
    import: anySpelling(importRepository),
    warm: anySpelling(warmRepository),
    openFiles: anySpelling(openCommitFiles),
  }
}

/** Caches or updates a repository. If the origin cannot be asked, the cached copy counts, as it does for clients. */
async function warmRepository({ copies, updates }: RepositoryParts, address: RepositoryAddress): Promise<JobOutcome> {
  try {
    return (await updates.fetch(address, { by: 'operator' })).isChanged ? 'done' : 'held'
  } catch (error) {
    const isOutage =
      isMirrorError(error) && (error.is('NOT_CACHED', 'MODULE_NOT_FOUND') || error.code.startsWith('UPSTREAM_'))
    if (isOutage && (await copies.has(address))) return 'held'
    throw error
  }
}
