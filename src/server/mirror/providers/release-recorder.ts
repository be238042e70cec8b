import { isDeepStrictEqual } from 'node:util'
import { hasErrorCode, type MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { matchesOffer, type ReplaceOptions } from '../../../base/offer.ts'
import { formatPlatform, type Platform } from '../../../terraform/protocol/platform.ts'
import type { ProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import type { ListedProviderVersion } from '../../../terraform/protocol/provider-versions.ts'
import type { AuthenticatedRelease } from '../../../terraform/verify/authenticate-release.ts'
import { formatReleaseId } from '../../cache/item-name.ts'
import type { DownloadAndVerificationObserver } from '../../cache/observer.ts'
import type { BlobHoldTracker } from '../../store/blob-holds.ts'
import type { BlobStore } from '../../store/blob-store.ts'
import type { AllowedUpstreamSources } from '../upstreams.ts'
import { findPublisherKey, keepOnlyParentClaims } from './parent-signature.ts'
import type { ProviderStore } from './provider-store.ts'
import {
  buildReleaseRecord,
  type ChangedReleaseFile,
  findChangedReleaseFiles,
  isSameReleaseRecord,
  type ReleaseRecordCandidate,
  type ReleaseWithVerificationFiles,
  releaseChangedError,
  toOfferedContents,
  type VerificationFiles,
} from './release-merge.ts'
import {
  getErrorsByPlatform,
  listUnverifiedReleasePlatforms,
  type ReleaseWithPlatformStatus,
  withNewPlatformsRejected,
  withUnresolvedPlatforms,
} from './release-platform-status.ts'
import type { ReleaseReplacer } from './release-replacer.ts'
import type { ProviderVersionWriteLock } from './version-write-lock.ts'

/** A release that could not be written. Until it can be, responses use the verification files in memory. */
export interface ProviderReleaseCacheWriteFailure {
  readonly error: MirrorError
  readonly verificationFiles: VerificationFiles
}

/** The state of a release after new metadata for it was accepted. */
export interface ReleaseRecordingResult {
  readonly known: ReleaseWithPlatformStatus
  /** Milliseconds since 1970. */
  readonly at: number
  /** Set if the release could not be written; the next request tries again. */
  readonly unsaved?: ProviderReleaseCacheWriteFailure | undefined
  /** Known files that the new metadata changes, and whether the change was adopted. `error` names the first file. */
  readonly changed?: {
    readonly files: readonly ChangedReleaseFile[]
    readonly adopted: boolean
    readonly error: MirrorError<'RELEASE_CHANGED'>
  }
}

/** The origin's change to a frozen release, which the mirror has rejected. Undefined if there is none. */
export function findRejectedChange(result: ReleaseRecordingResult | undefined): ReleaseRecordingResult['changed'] {
  return result?.changed?.adopted === false ? result.changed : undefined
}

/** A release that this mirror or another replica has authenticated. */
export interface VerifiedReleaseToStore extends ReleaseWithVerificationFiles {
  /** True if it is a new generation, which takes the place of the recorded one. */
  readonly replaces: boolean
}

export interface ReleaseRecorderParts {
  readonly providerStore: ProviderStore
  readonly sources: Pick<AllowedUpstreamSources, 'parentOf'>
  readonly holds: BlobHoldTracker
  readonly blobs: BlobStore
  /** Removes the archives of replaced generations. */
  readonly replacement: ReleaseReplacer
  readonly observer: DownloadAndVerificationObserver
  readonly now: () => number
  readonly log: Log
}

/**
 * Writes release records. The first copy wins: once any archive of a version is cached, its release can gain files, but
 * existing files must not change.
 */
export class ReleaseRecorder {
  readonly #parts: ReleaseRecorderParts

  constructor(parts: ReleaseRecorderParts) {
    this.#parts = parts
  }

  /**
   * Merges an authenticated release from any source into its version's record. With `replace`, known files may change,
   * and a new generation replaces the old one.
   * @throws MirrorError the cause if no platform is usable; `RELEASE_CHANGED` if the release contradicts cached
   *   archives whose release record was lost; `STORAGE_*` if a replacement cannot be written (the old generation stays)
   */
  async accept(
    address: ProviderAddress,
    listed: ListedProviderVersion,
    authenticated: AuthenticatedRelease,
    replacing: ReplaceOptions = { replace: false },
  ): Promise<ReleaseRecordingResult> {
    const id = { address, version: listed.version }
    const offered = keepOnlyParentClaims(authenticated, this.#hasParent(address))
    reportVerification(formatReleaseId(id), offered, this.#parts)
    using version = await this.#parts.providerStore.lock(id)
    const { cached } = version
    const at = this.#parts.now()
    const problems = getErrorsByPlatform(offered, id)
    const missing = listUnverifiedReleasePlatforms(offered)
    const candidate: ReleaseRecordCandidate = { id, listed, offered, cached, missing, at: new Date(at).toISOString() }
    const files = findChangedReleaseFiles(candidate)
    const replace = replacing.replace && matchesOffer(replacing.offer, toOfferedContents(files))
    const adopted = replace || cached.frozen === undefined
    const changed = files[0] && { files, adopted, error: releaseChangedError(id, files[0], files) }
    if (changed && !replace) this.#reportChange(candidate, changed.error)
    if (changed && !adopted) {
      if (cached.release === undefined) throw changed.error
      return {
        known: withNewPlatformsRejected(cached.release, offered, { changed: changed.error, problems }),
        at,
        changed,
      }
    }
    const unusable = [...offered.rejected, ...offered.unfetched][0]?.error
    if (offered.packages.length === 0 && unusable !== undefined) throw unusable
    const next = { ...buildReleaseRecord(candidate), replaces: replace && files.length > 0 }
    const unsaved = await this.#record(version, next, offered)
    return { known: withUnresolvedPlatforms(next.release, offered, problems), at, unsaved, ...(changed && { changed }) }
  }

  /**
   * Records and freezes a release.
   * @throws MirrorError `STORAGE_*`
   */
  async adopt(version: ProviderVersionWriteLock, next: VerifiedReleaseToStore): Promise<void> {
    const { replacement, now } = this.#parts
    const { cached } = version
    const { release, verificationFiles, replaces } = next
    const save = () => this.#save(version, next)
    if (replaces && cached.frozen !== undefined) await replacement.replace(version, release, save)
    else if (!isDeepStrictEqual(cached.release, release) || !(await this.#hasAll(verificationFiles))) await save()
    if (cached.frozen === undefined) await version.freeze(release.generation, new Date(now()).toISOString())
  }

  async #record(
    version: ProviderVersionWriteLock,
    next: VerifiedReleaseToStore,
    offered: AuthenticatedRelease,
  ): Promise<ProviderReleaseCacheWriteFailure | undefined> {
    const { replacement, log } = this.#parts
    const { release, verificationFiles } = next
    if (next.replaces) {
      // A platform without a response would be lost, although the origin may still publish it.
      if (offered.unfetched[0] !== undefined) throw offered.unfetched[0].error
      await replacement.replace(version, release, () => this.#save(version, next))
      return undefined
    }
    const isRecorded = isSameReleaseRecord(version.cached.release, release) && (await this.#hasAll(verificationFiles))
    try {
      if (!isRecorded && offered.packages.length > 0) await this.#save(version, next)
      return undefined
    } catch (error) {
      if (!hasErrorCode(error, 'STORAGE_FULL', 'STORAGE_FAILED')) throw error
      log.error({ release: formatReleaseId(version.id), err: error }, 'could not record a release')
      return { error, verificationFiles }
    }
  }

  #reportChange({ id, cached }: ReleaseRecordCandidate, err: MirrorError): void {
    const adopted = cached.frozen === undefined
    this.#parts.log.warn({ release: formatReleaseId(id), err, adopted }, 'an origin changed a release')
    this.#parts.observer.releaseChanged(adopted ? undefined : formatReleaseId(id))
  }

  /** Writes the verification files, the trust record and the release in that order, so that a crash is harmless. */
  async #save(
    locked: ProviderVersionWriteLock,
    { release, verificationFiles }: ReleaseWithVerificationFiles,
  ): Promise<void> {
    const { providerStore, holds, blobs } = this.#parts
    const { address } = locked.id
    await using held = new AsyncDisposableStack()
    for (const [digest, bytes] of verificationFiles) {
      held.use(await holds.hold(digest, 'recording'))
      await blobs.put(bytes)
    }
    const key = findPublisherKey(release, this.#hasParent(address))
    if (key !== undefined && (await providerStore.findTrust(address)) === undefined) {
      const { keyId, fingerprint } = key
      const { version, recordedAt: signedSince } = release
      await providerStore.saveTrust(address, { format: 1, signedSince, version, keyId, fingerprint })
    }
    await locked.saveRelease(release)
  }

  #hasParent({ hostname }: ProviderAddress): boolean {
    return this.#parts.sources.parentOf?.(hostname) !== undefined
  }

  async #hasAll(verificationFiles: VerificationFiles): Promise<boolean> {
    for (const digest of verificationFiles.keys())
      if ((await this.#parts.blobs.stat(digest)) === undefined) return false
    return true
  }
}

/** Counts and logs the result of authenticating a release. */
function reportVerification(
  release: string,
  { packages, rejected, unfetched, absent, notes }: AuthenticatedRelease,
  { observer, log }: Pick<ReleaseRecorderParts, 'observer' | 'log'>,
): void {
  for (const { authentication } of packages) observer.verificationEnded(authentication.rule)
  for (const { error } of rejected) observer.verificationEnded(error.code)
  warnOncePerCode(rejected, (line) => log.warn({ release, ...line }, 'rejected platforms of a release'))
  const failed = unfetched.filter(({ isDeferred }) => !isDeferred)
  warnOncePerCode(failed, (line) => log.warn({ release, ...line }, 'no response for platforms of a release'))
  for (const { platform, detail } of absent) {
    log.info({ release, platform: formatPlatform(platform), detail }, 'the origin does not publish a listed platform')
  }
  for (const note of notes) log[note.level]({ release }, note.text)
}

/** One line for all platforms with the same problem, because most problems concern the whole release. */
function warnOncePerCode(
  problems: readonly { platform: Platform; error: MirrorError }[],
  warn: (line: { platforms: string; code: string; err: MirrorError | undefined }) => void,
): void {
  for (const [code, group] of Map.groupBy(problems, ({ error }) => error.code)) {
    const platforms = group.map(({ platform }) => formatPlatform(platform)).join(' ')
    warn({ platforms, code, err: group[0]?.error })
  }
}
