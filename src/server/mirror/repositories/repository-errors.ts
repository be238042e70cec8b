import { MirrorError } from '../../../base/errors.ts'
import { formatRepositoryAddress, type RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'

/** The error for an operator who names a repository that is not cached. */
export function repositoryNotFound(address: RepositoryAddress): MirrorError<'ITEM_NOT_FOUND'> {
  const item = formatRepositoryAddress(address)
  const message = `${item} is not cached; \`terramirror list --repositories\` shows the cached repositories`
  return new MirrorError('ITEM_NOT_FOUND', message, { item })
}
