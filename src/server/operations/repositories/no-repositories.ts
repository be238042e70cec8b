import { parseRepositoryName } from '../../../terraform/protocol/repository-address.ts'
import { repositoryNotFound } from '../../mirror/repositories/repository-errors.ts'
import { explainNotIncluded } from './repository-explanation.ts'
import type { RepositoryOperations } from './repository-operations.ts'

/** The answers of a mirror that serves no git repositories to an operator who asks for one. */
export const NO_REPOSITORIES: Pick<RepositoryOperations, 'list' | 'explain' | 'refresh' | 'purge'> = {
  list: async () => ({ items: [] }),
  explain: async (address, ref) => explainNotIncluded(address, ref),
  refresh: async ({ address }) => Promise.reject(repositoryNotFound(parseRepositoryName(address))),
  purge: (address) => Promise.reject(repositoryNotFound(address)),
}
