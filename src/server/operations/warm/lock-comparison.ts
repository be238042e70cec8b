import { listFirst } from '../../../base/list-first.ts'
import { DEFAULT_REGISTRIES } from '../../../terraform/protocol/default-registry.ts'
import { type PackageHash, type Sha256, toZhHash } from '../../../terraform/protocol/package-hash.ts'
import { formatPlatform } from '../../../terraform/protocol/platform.ts'
import type { PackageId } from '../../cache/item-name.ts'
import type { ProviderChecksumsEntry } from '../../mirror/providers/provider-service.ts'
import type { JobItemFailure } from './outcomes.ts'
import type { LockFileEntryWithLocation } from './parsed-warm-request.ts'
import type { PackageToWarm, WarmItemProcessor } from './warm-item-processor.ts'

/** How many hashes a message shows. A lock file may have dozens for one provider. */
const MAX_SHOWN = 3

type Hashed = Pick<LockFileEntryWithLocation, 'hashes'>

/** The lock files that do not accept an archive, and the hashes of that archive. */
export interface LockFileMismatch<T extends Hashed = LockFileEntryWithLocation> {
  readonly locks: readonly T[]
  readonly hashes: readonly PackageHash[]
}

/**
 * Finds the lock files that reject an archive, or returns undefined if none does. As in Terraform, one matching hash is
 * enough, and a lock without hashes accepts everything. `hashAll` returns all hashes of the archive, and is called only
 * if the digest alone cannot decide. Without `hashAll`, a lock that has an `h1:` hash accepts the archive.
 * @throws any error from `hashAll`
 */
export async function findLockFileMismatch<T extends Hashed>(
  locks: readonly T[],
  digest: Sha256,
  hashAll?: () => Promise<readonly PackageHash[]>,
): Promise<LockFileMismatch<T> | undefined> {
  const zip = [toZhHash(digest)]
  const undecided = locks.filter((lock) => !acceptsHashes(lock, zip))
  if (undecided.length === 0) return undefined
  const hashes = (await hashAll?.()) ?? zip
  const rejecting = undecided.filter(
    (lock) => !acceptsHashes(lock, hashes) && (hashAll !== undefined || hashesOf(lock, 'h1:').length === 0),
  )
  return rejecting.length === 0 ? undefined : { locks: rejecting, hashes }
}

/**
 * Adds lock files that only lack the package's platform to the coverage report. If lock files contradict the origin,
 * returns the failure for one of them, preferring a required file to an optional one.
 */
export function reportWarmLockFileMismatch(
  { name, id }: PackageToWarm,
  { locks, hashes }: LockFileMismatch,
  {
    published,
    work,
  }: { readonly published: readonly ProviderChecksumsEntry[]; readonly work: Pick<WarmItemProcessor, 'coverage'> },
): JobItemFailure | undefined {
  const { lacking = [], contradicting = [] } = Object.groupBy(locks, (lock) =>
    mayBeOfOtherPlatforms(lock, published) ? 'lacking' : 'contradicting',
  )
  for (const { file, line, isExtra } of lacking) {
    const reason = `${name} is verified, but the lock file has no hash for this platform, so init will reject it there`
    work.coverage.add({ file, line, reason, remedy: suggestLockingPlatforms([id]), isExtra })
  }
  const used = contradicting.filter(({ isExtra }) => !isExtra)
  const conflict = used.find(({ optional }) => !optional) ?? used[0] ?? contradicting[0]
  if (conflict === undefined) return undefined
  const reason = describeLockFileMismatch({ locks: [conflict], hashes })
  return work.coverage.attributeFailure(name, conflict, { outcome: 'failed', reason, code: 'CHECKSUM_MISMATCH' })
}

/** Says how to add the hashes of these packages of one provider to a lock file. */
export function suggestLockingPlatforms(ids: readonly PackageId[]): string {
  const client = ids[0]?.address.hostname === DEFAULT_REGISTRIES.tofu ? 'tofu' : 'terraform'
  const flags = ids.map(({ platform }) => `-platform=${formatPlatform(platform)}`).join(' ')
  return `Run "${client} providers lock ${flags}" beside the lock file, with -net-mirror=URL if the origin is unreachable.`
}

/** Counts the hashes of a lock with this scheme that no published file is known to have. */
export function countUnexplainedHashes(
  lock: Hashed,
  published: readonly ProviderChecksumsEntry[],
  scheme: 'zh:' | 'h1:',
): number {
  const known = new Set<string>(published.flatMap(({ hashes }) => hashes))
  return hashesOf(lock, scheme).filter((hash) => !known.has(hash)).length
}

/** Shows the hashes of both sides. */
export function describeLockFileMismatch({ locks, hashes }: LockFileMismatch<Hashed>): string {
  const known = locks.flatMap((lock) => hashesOf(lock))
  return `the lock file has ${listFirst(known, MAX_SHOWN)}; the archive has ${hashes.join(', ')}`
}

/**
 * True if every hash of a lock can belong to a published file. A `zh:` hash must be in the checksums of the origin. An
 * `h1:` hash is only known for archives that are cached, so each archive that is not can explain one.
 */
function mayBeOfOtherPlatforms(lock: LockFileEntryWithLocation, published: readonly ProviderChecksumsEntry[]): boolean {
  const unhashed = published.filter(({ isPackage, hashes }) => isPackage && hashes.length === 1).length
  return (
    countUnexplainedHashes(lock, published, 'zh:') === 0 && countUnexplainedHashes(lock, published, 'h1:') <= unhashed
  )
}

function acceptsHashes(lock: Hashed, hashes: readonly PackageHash[]): boolean {
  const known = hashesOf(lock)
  return known.length === 0 || hashes.some((hash) => known.includes(hash))
}

/** Ignores unknown hash schemes, as clients do. A malformed hash stays, and matches no archive. */
function hashesOf({ hashes }: Hashed, scheme = ''): string[] {
  return hashes.filter((hash) => /^(?:zh|h1):/.test(hash) && hash.startsWith(scheme))
}
