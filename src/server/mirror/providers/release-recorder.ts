import { isDeepStrictEqual } from 'node:util'
import { SerialByKey } from '../../../base/concurrency/serial-by-key.ts'
import { isMirrorError, type MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { formatPlatform, type Platform } from '../../../terraform/protocol/platform.ts'
import type { ProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import type { ListedVersion } from '../../../terraform/protocol/provider-versions.ts'
import type { AuthenticatedRelease } from '../../../terraform/verify/authenticate-release.ts'
import type { PendingBlobs } from '../../cache/inventory/pending-blobs.ts'
import { formatReleaseName, type ReleaseId } from '../../cache/item-name.ts'
import type { MirrorObserver } from '../../cache/observer.ts'
import type { BlobStore } from '../../store/blob-store.ts'
import type { CachedProviders } from './cached-providers.ts'
import { type KnownRelease, missingPlatforms, problemsOf, releaseWithGaps, unchangedRelease } from './known-release.ts'
import type { CachedVersion } from './provider-records.ts'
import {
  type Candidate,
  type ChangedFile,
  createRelease,
  type Evidence,
  findChangedFiles,
  isSameRelease,
  type ReleaseWithEvidence,
  releaseChanged,
} from './release-growth.ts'
import type { ReleaseReplacement } from './release-replacement.ts'

/** A release that could not be written. Until it can be, documents are rendered from the evidence in memory. */
export interface Unsaved {
  readonly error: MirrorError
  readonly evidence: Evidence
}

/** What is known of a release after a claim about it was accepted. */
export interface AcceptedRelease {
  readonly known: KnownRelease
  /** Milliseconds since 1970. */
  readonly at: number
  /** Set if the release could not be written; the next request tries again. */
  readonly unsaved?: Unsaved | undefined
  /** Known files that the claim changes, and whether the change was adopted. `error` names the first of them. */
  readonly changed?: { readonly files: readonly ChangedFile[]; readonly adopted: boolean; readonly error: MirrorError }
}

/** A release that another replica has authenticated and frozen. */
export interface Adoption extends ReleaseWithEvidence {
  /** True if it is a new generation, which takes the place of the recorded one. */
  readonly replaces: boolean
}

export interface ReleaseRecorderParts {
  readonly cachedProviders: CachedProviders
  readonly pending: PendingBlobs
  readonly blobs: BlobStore
  /** Removes the archives of replaced generations. */
  readonly replacement: ReleaseReplacement
  readonly observer: MirrorObserver
  readonly now: () => number
  readonly log: Log
}

/**
 * Writes release records. The first copy wins: once an archive of a version is cached, its release may gain files, but no
 * known file may change.
 */
export class ReleaseRecorder {
  readonly #parts: ReleaseRecorderParts
  readonly #recording = new SerialByKey()

  constructor(parts: ReleaseRecorderParts) {
    this.#parts = parts
  }

  /** Runs `work` while no other release of this version can be recorded. @throws what `work` throws */
  exclusively<T>(id: ReleaseId, work: () => Promise<T>): Promise<T> {
    return this.#recording.run(formatReleaseName(id), work)
  }

  /**
   * Adds what is new in an authenticated release to the record of its version, wherever the release comes from. With
   * `replace`, known files may change: the new generation then takes the place of the old one.
   * @throws MirrorError the reason why nothing of the release can be used; `RELEASE_CHANGED` if it contradicts cached
   *   archives whose release record was lost; `STORAGE_*` if a replacement cannot be written: then the old generation stays
   */
  async accept(
    address: ProviderAddress,
    listed: ListedVersion,
    offered: AuthenticatedRelease,
    { replace = false } = {},
  ): Promise<AcceptedRelease> {
    const id = { address, version: listed.version }
    report(formatReleaseName(id), offered, this.#parts)
    return await this.exclusively(id, () => this.#accept(id, listed, { offered, replace }))
  }

  /** Records and freezes what `plan` returns, if anything. True if that replaced a release. @throws MirrorError `STORAGE_*` */
  adopt(id: ReleaseId, plan: (cached: CachedVersion) => Adoption | undefined): Promise<boolean> {
    const { cachedProviders, replacement, now } = this.#parts
    return this.exclusively(id, async () => {
      const cached = await cachedProviders.find(id)
      const next = plan(cached)
      if (next === undefined) return false
      const { release, evidence, replaces } = next
      const save = () => this.#saveOrThrow(id, next)
      if (replaces && cached.frozen !== undefined) await replacement.carryOut(id, release, save)
      else if (!isDeepStrictEqual(cached.release, release) || !(await this.#hasAll(evidence))) await save()
      const pinnedAt = new Date(now()).toISOString()
      if (cached.frozen === undefined)
        await cachedProviders.saveFreeze(id, { format: 1, generation: release.generation, pinnedAt })
      return replaces
    })
  }

  async #accept(
    id: ReleaseId,
    listed: ListedVersion,
    { offered, replace }: { offered: AuthenticatedRelease; replace: boolean },
  ): Promise<AcceptedRelease> {
    const { cachedProviders, replacement, now } = this.#parts
    const at = now()
    const cached = await cachedProviders.find(id)
    const problems = problemsOf(offered, id)
    const missing = missingPlatforms(offered)
    const candidate: Candidate = { id, listed, offered, cached, missing, at: new Date(at).toISOString() }
    const files = findChangedFiles(candidate)
    const error = files[0] && releaseChanged(id, files[0])
    if (error !== undefined && !replace) {
      this.#reportChange(candidate, error)
      if (cached.frozen !== undefined && cached.release === undefined) throw error
      if (cached.frozen !== undefined && cached.release !== undefined) {
        const known = unchangedRelease(cached.release, offered, { changed: error, problems })
        return { known, at, changed: { files, adopted: false, error } }
      }
    }
    const unusable = [...offered.refused, ...offered.unanswered][0]?.error
    if (offered.packages.length === 0 && unusable !== undefined) throw unusable

    const next = createRelease(candidate)
    const known = releaseWithGaps(next.release, offered, problems)
    const accepted = { known, at, ...(error && { changed: { files, adopted: true, error } }) }
    if (replace && files.length > 0) {
      // A platform without a response would be lost, although the origin may still publish it.
      if (offered.unanswered[0] !== undefined) throw offered.unanswered[0].error
      await replacement.carryOut(id, next.release, () => this.#saveOrThrow(id, next))
      return accepted
    }
    const isRecorded = isSameRelease(cached.release, next.release) && (await this.#hasAll(next.evidence))
    if (isRecorded || offered.packages.length === 0) return accepted
    return { ...accepted, unsaved: await this.#save(id, next) }
  }

  #reportChange({ id, cached }: Candidate, err: MirrorError): void {
    const adopted = cached.frozen === undefined
    this.#parts.log.warn({ release: formatReleaseName(id), err, adopted }, 'an origin changed a release')
    this.#parts.observer.releaseChanged(adopted ? undefined : formatReleaseName(id))
  }

  /** Writes evidence before trust, and trust before the release: a crash in between leaves nothing wrong. */
  async #save(id: ReleaseId, { release, evidence }: ReleaseWithEvidence): Promise<Unsaved | undefined> {
    const { cachedProviders, pending, blobs, log } = this.#parts
    using _kept = await pending.keep(evidence.keys())
    try {
      for (const bytes of evidence.values()) await blobs.put(bytes)
      const signed = Object.values(release.platforms).find(
        ({ authentication: { rule } }) => rule === 'signed-checksums',
      )
      if (
        signed?.authentication.rule === 'signed-checksums' &&
        (await cachedProviders.findTrust(id.address)) === undefined
      ) {
        const { keyId, fingerprint } = signed.authentication.signer
        const { version, recordedAt: signedSince } = release
        await cachedProviders.saveTrust(id.address, { format: 1, signedSince, version, keyId, fingerprint })
      }
      await cachedProviders.saveRelease(id, release)
      return undefined
    } catch (error) {
      if (!isMirrorError(error) || !error.is('STORAGE_FULL', 'STORAGE_FAILED')) throw error
      log.error({ release: formatReleaseName(id), err: error }, 'could not record a release')
      return { error, evidence }
    }
  }

  async #saveOrThrow(id: ReleaseId, next: ReleaseWithEvidence): Promise<void> {
    const unsaved = await this.#save(id, next)
    if (unsaved !== undefined) throw unsaved.error
  }

  async #hasAll(evidence: Evidence): Promise<boolean> {
    for (const digest of evidence.keys()) if ((await this.#parts.blobs.stat(digest)) === undefined) return false
    return true
  }
}

/** Counts and logs the result of authenticating a release. */
function report(
  release: string,
  { packages, refused, unanswered, absent, notes }: AuthenticatedRelease,
  { observer, log }: Pick<ReleaseRecorderParts, 'observer' | 'log'>,
): void {
  for (const { authentication } of packages) observer.judged(authentication.rule)
  for (const { error } of refused) observer.judged(error.code)
  warnOnce(refused, (line) => log.warn({ release, ...line }, 'rejected platforms of a release'))
  const failed = unanswered.filter(({ isDeferred }) => !isDeferred)
  warnOnce(failed, (line) => log.warn({ release, ...line }, 'no response for platforms of a release'))
  for (const { platform, detail } of absent) {
    log.info({ release, platform: formatPlatform(platform), detail }, 'the origin does not publish a listed platform')
  }
  for (const note of notes) log[note.level]({ release }, note.text)
}

/** One line for all platforms with the same problem, because most problems concern the whole release. */
function warnOnce(
  problems: readonly { platform: Platform; error: MirrorError }[],
  warn: (line: { platforms: string; code: string; err: MirrorError | undefined }) => void,
): void {
  for (const [code, alike] of Map.groupBy(problems, ({ error }) => error.code)) {
    const platforms = alike.map(({ platform }) => formatPlatform(platform)).join(' ')
    warn({ platforms, code, err: alike[0]?.error })
  }
}
