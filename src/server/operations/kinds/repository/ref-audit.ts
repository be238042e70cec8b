import {
  formatRepositoryAddress,
  isReleaseTagRef,
  type RepositoryAddress,
} from '../../../../terraform/protocol/repository-address.ts'
import type { RepositoryParts } from '../../../mirror/repositories/repository-parts.ts'
import type { AuditEffect, AuditEffects } from '../../audit/audited-change.ts'
import { shortRefName } from './cached-refs.ts'

const READ_MS = 30_000

/** Reports the branches and tags that `work` adds, moves or deletes, as `REPOSITORY REF`, even if it then fails. */
export async function withRefAudit<T>(
  { gitStore, space }: RepositoryParts,
  address: RepositoryAddress,
  audit: AuditEffects | undefined,
  work: () => Promise<T>,
): Promise<T> {
  if (audit === undefined) return await work()
  const name = formatRepositoryAddress(address)
  // A copy that is missing or damaged serves no refs.
  const read = async () =>
    new Map(await space.use(address, () => gitStore.commits(address, AbortSignal.timeout(READ_MS))).catch(() => []))
  const before = await read()
  try {
    return await work()
  } finally {
    const after = await read()
    // No update empties a copy, so it was purged meanwhile, or cannot be read.
    for (const ref of after.size === 0 ? [] : new Set([...before.keys(), ...after.keys()])) {
      if (before.get(ref) === after.get(ref) || shortRefName(ref) === ref) continue
      audit.note(getChangedRefEffect(ref, before.get(ref), after.get(ref)), [`${name} ${shortRefName(ref)}`])
    }
  }
}

function getChangedRefEffect(ref: string, oldCommit: string | undefined, newCommit: string | undefined): AuditEffect {
  if (oldCommit === undefined) return 'added'
  if (newCommit === undefined) return 'removed'
  return isReleaseTagRef(ref) ? 'replaced' : 'updated'
}
