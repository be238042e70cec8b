import { MirrorError } from '../../../base/errors.ts'
import { formatRepositoryAddress, type RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import type { RepositoryParts } from '../../mirror/repositories/repository-parts.ts'
import type { NamedCopy } from '../../mirror/repositories/repository-space.ts'
import type { CreatedBundle, IncomingBundle } from '../../upstream/repository-copies.ts'
import type { JobResult } from '../jobs/job.ts'
import { verifyRepository } from './repository-verification.ts'

const MAX_NAMED = 5

/** A repository to export. With `isNewerInBucket`, this replica's copy is missing or may lack something. */
export type ExportedCopy = NamedCopy & { readonly isNewerInBucket?: boolean }

/**
 * Bundles a repository for an export, after fetching it again if it was damaged or evicted. Undefined if it has no commits.
 * The caller disposes of the bundle.
 * @throws MirrorError `STORAGE_*`; why it could not be fetched; the reason of the signal
 */
export async function exportRepository(
  parts: RepositoryParts,
  copy: ExportedCopy,
  signal: AbortSignal,
): Promise<CreatedBundle | undefined> {
  const { copies, space, updates } = parts
  const { name, address } = copy
  return await space.use(address, async () => {
    if (copy.isNewerInBucket) await updates.restore(address)
    if (!(await copies.has(address))) await updates.join(address).done
    if (await copies.isIntact(address, { signal })) return await copies.export(address, signal)
    const { outcome, reason } = await verifyRepository(parts, copy, { repair: true, signal })
    if (outcome === 'done') return await copies.export(address, signal)
    throw new MirrorError('STORAGE_FAILED', `${name} cannot be exported: ${reason}`, { operation: 'export' })
  })
}

/**
 * Imports a bundle by the same rules as a response of the origin.
 * @throws MirrorError `RELEASE_CHANGED` if it moves a release tag, after importing the rest; as `RepositoryUpdates.import`
 */
export async function importRepository(
  { updates }: RepositoryParts,
  address: RepositoryAddress,
  bundle: IncomingBundle,
): Promise<JobResult> {
  const { isChanged, moved, ahead = [] } = await updates.import(address, bundle)
  const [first, ...others] = moved.filter(({ offered }) => offered !== undefined)
  if (first === undefined) {
    const reason =
      `${ahead.slice(0, MAX_NAMED).join(', ')}${ahead.length > MAX_NAMED ? ' and others' : ''} did not move, because the mirror has a newer state than this export. ` +
      'To go back to that export, purge the repository and import it again'
    return { outcome: isChanged ? 'done' : 'held', ...(ahead.length > 0 && { reason }) }
  }
  const { tag, cached = 'another commit', offered = '' } = first
  const more = others.length === 0 ? '' : ` (and ${others.length} more)`
  const message =
    `the release tag ${tag} was first seen at ${cached}, but this export has it at ${offered}${more}. ` +
    'Its branches and other tags were imported. To accept the change, purge the repository with --forget and import it again'
  const fields = { address: formatRepositoryAddress(address), version: tag, filename: tag, held: cached, offered }
  throw new MirrorError('RELEASE_CHANGED', message, fields)
}
