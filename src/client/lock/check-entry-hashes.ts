import { isMirrorError } from '../../base/errors.ts'
import type { LockedProvider } from '../../terraform/hcl/lock-file.ts'
import type { LockFileHashes } from '../../terraform/protocol/lock-file-hashes.ts'
import { getMirrorRejectionCode, type ProviderHashFetcher } from './provider-hash-fetcher.ts'

/** An unknown `h1:` hash is compared with these platforms first. */
const COMMON_PLATFORMS = ['linux_amd64', 'darwin_arm64', 'linux_arm64', 'windows_amd64', 'darwin_amd64']
const UNAVAILABLE = ['PLATFORM_NOT_FOUND', 'ORIGIN_NOT_ALLOWED']
const CONTRADICTION = 'The provider was replaced at its origin, or the lock file was altered'
const PARTIAL_CHECKSUMS =
  'The mirror may also lack checksums: if its origin is a network mirror, or if the publisher added a platform later, which you can name with --platform'

export interface LockFileCompletionOptions {
  readonly platforms: readonly string[]
  /** Only warn of a platform that is not published, and of a registry that the mirror does not serve. */
  readonly skipUnavailable: boolean
  /** Have the mirror fetch other platforms until every recorded `h1:` hash is accounted for. */
  readonly verifyAll: boolean
}

/** What one entry of a lock file needs. With any problem, the entry must stay as it is. */
export interface LockEntryCheckResult {
  /** Hashes to add. */
  readonly missing: string[]
  readonly problems: string[]
  readonly warnings: string[]
  /** Recorded hashes that could belong to platforms that the mirror has not fetched. */
  readonly unverified: string[]
}

/** Finds the hashes that `providers lock` would add to an entry, and checks the recorded ones against the mirror. */
export async function checkLockEntryHashes(
  entry: LockedProvider,
  fetcher: ProviderHashFetcher,
  { platforms, skipUnavailable, verifyAll }: LockFileCompletionOptions,
): Promise<LockEntryCheckResult> {
  const result: LockEntryCheckResult = { missing: [], problems: [], warnings: [], unverified: [] }
  const packages: LockFileHashes[] = []
  const responses = await Promise.allSettled(platforms.map((platform) => fetcher.get(entry, platform)))
  for (const [index, response] of responses.entries()) {
    if (response.status === 'fulfilled') {
      if (response.value.h1 === undefined)
        result.problems.push(`its archive for ${platforms[index]} cannot be unpacked`)
      packages.push(response.value)
      continue
    }
    const error: unknown = response.reason
    if (!isMirrorError(error)) throw error
    if (!UNAVAILABLE.includes(getMirrorRejectionCode(error) ?? '')) result.problems.push(error.message)
    else if (skipUnavailable) result.warnings.push(error.message)
    else result.problems.push(`${error.message}. Use --skip-unavailable to continue without it`)
  }
  if (packages.length === 0 || result.problems.length > 0) return result
  const verified = new Set(packages.flatMap(({ h1, zh }) => [h1 ?? [], zh].flat()))
  const unknown = entry.hashes.filter((hash) => /^(?:zh|h1):/.test(hash) && !verified.has(hash))
  const foreignZh = unknown.find((hash) => hash.startsWith('zh:'))
  if (foreignZh !== undefined)
    result.problems.push(`${foreignZh} is not among its published checksums. ${CONTRADICTION}. ${PARTIAL_CHECKSUMS}`)
  else if (unknown.length > 0) await traceHashes(unknown, { entry, fetcher, packages, verifyAll, result })
  result.missing.push(...[...verified].filter((hash) => !entry.hashes.includes(hash)))
  return result
}

/**
 * An `h1:` hash does not name its platform, so it is wrong only if it matches none. Other platforms are fetched one by
 * one. Without `verifyAll`, that stops once a hash shows that the mirror has the same release as the lock file's author
 * had.
 */
async function traceHashes(
  hashes: readonly string[],
  parts: {
    entry: LockedProvider
    fetcher: ProviderHashFetcher
    packages: readonly LockFileHashes[]
    verifyAll: boolean
    result: LockEntryCheckResult
  },
): Promise<void> {
  const { entry, fetcher, packages, verifyAll, result } = parts
  const unmatched = new Set(hashes)
  let failure: Error | undefined
  const recordFailure = (error: Error): undefined => {
    if (getMirrorRejectionCode(error) !== 'PLATFORM_NOT_FOUND') failure ??= error
  }
  const known = (await fetcher.listKnown(entry).catch(recordFailure)) ?? new Map<string, string[]>()
  for (const hash of [...known.values()].flat()) unmatched.delete(hash)
  const published = new Set([...known.keys(), ...packages.flatMap(({ platforms }) => platforms)])
  const unfetched = [...new Set([...COMMON_PLATFORMS.filter((each) => published.has(each)), ...published])].filter(
    (platform) => !known.get(platform)?.length,
  )
  const hasMatch = (): boolean => entry.hashes.some((each) => /^(?:zh|h1):/.test(each) && !unmatched.has(each))
  for (const [index, platform] of unfetched.entries()) {
    if (unmatched.size === 0) return
    if (!verifyAll && hasMatch()) {
      if (unmatched.size <= unfetched.length - index) result.unverified.push(...unmatched)
      else result.problems.push(`it has more h1: hashes than platforms. ${CONTRADICTION}`)
      return
    }
    unmatched.delete((await fetcher.get(entry, platform).catch(recordFailure))?.h1 ?? '')
  }
  const [hash] = unmatched
  if (hash === undefined) return
  if (failure === undefined) return void result.problems.push(`${hash} matches none of its platforms. ${CONTRADICTION}`)
  result[hasMatch() ? 'warnings' : 'problems'].push(`${hash} cannot be checked: ${failure.message}`)
}
