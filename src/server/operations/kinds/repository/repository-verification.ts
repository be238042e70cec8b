import { awaitUnlessAborted } from '../../../../base/concurrency/await-unless-aborted.ts'
import { isMirrorError } from '../../../../base/errors.ts'
import type { CacheVerificationObserver } from '../../../cache/observer.ts'
import type { RepositoryParts } from '../../../mirror/repositories/repository-parts.ts'
import type { NamedRepositoryCopy } from '../../../mirror/repositories/repository-space.ts'
import type { RepositoryIntegrityCheckOptions } from '../../../upstream/git-repository-store.ts'
import type { JobItemResult } from '../../jobs/job.ts'
import { getDamagedCacheFileRemedy } from '../explain-findings.ts'

const DAMAGED = 'its files were damaged'

export interface VerifyRepositoryOptions extends RepositoryIntegrityCheckOptions {
  /** Clones a damaged repository again from the origin or bucket, if any, and uploads what the bucket lacks. */
  readonly repair: boolean
  readonly observer?: CacheVerificationObserver | undefined
}

/**
 * Checks a repository for damage.
 * @throws the reason of the signal
 */
export async function verifyRepository(
  { gitStore, space, source, updates, sources, log }: RepositoryParts,
  { name, address, bytes }: NamedRepositoryCopy,
  { repair, observer, ...check }: VerifyRepositoryOptions,
): Promise<JobItemResult> {
  const isIntact = await space.use(address, () => gitStore.isIntact(address, check))
  // It may have been evicted or purged since it was listed.
  if ((await space.find(address)) === undefined) return { outcome: 'done' }
  observer?.scrubbed({ bytes, result: isIntact ? 'good' : 'damaged' })
  if (isIntact) {
    const warn = (err: unknown): void => log.warn({ item: name, err }, 'could not copy a git repository to the bucket')
    if (repair && source.publish !== undefined)
      await awaitUnlessAborted(updates.publish(address).catch(warn), check.signal)
    return { outcome: 'done', bytes }
  }
  log.error({ item: name }, `verification: ${DAMAGED}`)
  if (!repair) return { outcome: 'failed', reason: DAMAGED }
  if (!sources.canFetch(address.host))
    return { outcome: 'failed', reason: `${DAMAGED}; ${getDamagedCacheFileRemedy('none')}` }
  try {
    await awaitUnlessAborted(updates.repair(address), check.signal)
    return { outcome: 'done', bytes, reason: `${DAMAGED}; it was fetched again` }
  } catch (error) {
    check.signal.throwIfAborted()
    if (!isMirrorError(error)) throw error
    return { outcome: 'failed', reason: `${DAMAGED}; it cannot be fetched again: ${error.message}`, code: error.code }
  }
}
