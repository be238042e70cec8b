import { dispatchByItemKind, type ItemVersion } from '../../../terraform/protocol/item-address.ts'
import { isReleaseTagRef } from '../../../terraform/protocol/repository-address.ts'
import type { ResolvedGitRef } from '../../upstream/git-repository-store.ts'
import type { ExportContentParts } from './export-content.ts'

/** False for a commit or a release tag. */
export function isMovingRef({ ref, commit }: ResolvedGitRef): boolean {
  return ref !== commit && !isReleaseTagRef(ref)
}

/** Also true for a module that cannot be checked, or not before `limit`. */
export async function mayFollowBranch(
  id: ItemVersion,
  { kinds }: Pick<ExportContentParts, 'kinds'>,
  limit: AbortSignal,
): Promise<boolean> {
  const operations = dispatchByItemKind(kinds, id)
  if (operations.followsBranch === undefined) return false
  return limit.aborted || (await operations.followsBranch(id.version).catch(() => true))
}
