import { getOrCompute } from '../../../base/get-or-compute.ts'
import { type Sha256, toZhHash } from '../../../terraform/protocol/package-hash.ts'
import { formatPlatform } from '../../../terraform/protocol/platform.ts'
import { formatReleaseId, type PackageId } from '../../cache/item-name.ts'
import type { ProviderChecksumsEntry } from '../../mirror/providers/provider-service.ts'
import type { WarmCoverageTracker } from './coverage.ts'
import {
  countUnexplainedHashes,
  findLockFileMismatch,
  type LockFileMismatch,
  suggestLockingPlatforms,
} from './lock-comparison.ts'
import type { LockFileEntryWithLocation } from './parsed-warm-request.ts'
import type { PackageToWarm } from './warm-item-processor.ts'

interface UndecidedPackages {
  readonly ids: PackageId[]
  /** How many `h1:` hashes of the lock can belong to these packages. */
  readonly candidates: number
}

/**
 * Tells a dry run whether lock files will accept packages that are not cached. Origins publish only `zh:` hashes, so an
 * `h1:` hash is known only if the mirror has had the archive.
 */
export class LockFileForecast {
  readonly #undecided = new Map<LockFileEntryWithLocation, UndecidedPackages>()

  /**
   * Finds the lock files that certainly reject a package, and keeps the undecided ones for `report`.
   * @throws any error from `listPublished`
   */
  async findMismatch(
    { id, locks }: PackageToWarm,
    digest: Sha256,
    listPublished: () => Promise<readonly ProviderChecksumsEntry[]>,
  ): Promise<LockFileMismatch | undefined> {
    const zipHash = toZhHash(digest)
    let published: readonly ProviderChecksumsEntry[] = []
    const mismatch = await findLockFileMismatch(locks, digest, async () => {
      published = await listPublished()
      return published.find(({ hashes }) => hashes.includes(zipHash))?.hashes ?? [zipHash]
    })
    if (mismatch === undefined || mismatch.hashes.length > 1) return mismatch
    const rejecting: LockFileEntryWithLocation[] = []
    for (const lock of mismatch.locks) {
      const candidates = countUnexplainedHashes(lock, published, 'h1:')
      if (candidates === 0) rejecting.push(lock)
      else getOrCompute(this.#undecided, lock, (): UndecidedPackages => ({ ids: [], candidates })).ids.push(id)
    }
    return rejecting.length === 0 ? undefined : { ...mismatch, locks: rejecting }
  }

  /** A lock with fewer hashes than packages lacks one, although it is unknown which. Any other lock gets a warning. */
  report(coverage: Pick<WarmCoverageTracker, 'add'>): void {
    for (const [{ file, line, isExtra }, { ids, candidates }] of this.#undecided) {
      const sorted = ids.toSorted((a, b) => formatPlatform(a.platform).localeCompare(formatPlatform(b.platform), 'en'))
      const [first] = sorted
      if (first === undefined) continue
      const platforms = sorted.map(({ platform }) => formatPlatform(platform)).join(', ')
      const isLacking = ids.length > candidates
      const problem = isLacking
        ? `the lock file has hashes for at most ${candidates} of the platforms ${platforms}, so init will reject the others`
        : `only a download shows whether the lock file has a hash for ${platforms}. If it has none, the job fails`
      const remedy = suggestLockingPlatforms(sorted)
      coverage.add({
        file,
        line,
        reason: `${formatReleaseId(first)}: ${problem}`,
        remedy,
        isExtra: isExtra || !isLacking,
      })
    }
  }
}
