import { isDeepStrictEqual } from 'node:util'
import { LRUCache } from 'lru-cache'
import { maxEntries } from '../../../base/max-entries.ts'
import type { RemoteRefListing } from '../git/advertised-refs-fetch.ts'
import type { RepositoryUpdateOptions, RepositoryUpdateResult } from '../git-repository-store.ts'
import type { GitRemoteWithRefs } from './bare-repository-update.ts'
import { computeCopyFingerprint } from './copy-fingerprint.ts'
import { writeRefsFetchTime } from './refs-date.ts'

/** How long only git checks a repository for which the shortcut has failed. */
const SUSPENSION_MS = 5 * 60_000
/** The lines of a listing that `parseOriginRefs` reads. The refs of pull requests can change without any effect. */
const FOLLOWED_REFS = /^(?:ref: \S+\tHEAD|\w+\tHEAD|\w+\trefs\/(?:heads|tags)\/.+)$/gm

export type PinnedCommits = Pick<GitRemoteWithRefs, 'pinned' | 'keepsAllCommits'>

/** All that the result of an update depends on, apart from the copy itself. */
type UpdateInputs = RemoteRefListing & PinnedCommits & Pick<RepositoryUpdateOptions, 'releases'>

export interface GitUpdateOutcome {
  /** From `digestUpdateInputs`, before the copy was changed. */
  readonly inputsDigest: string | undefined
  readonly result: RepositoryUpdateResult
}

export interface UpdateSteps {
  /** Lists the host's refs without git. Undefined if that is not possible. */
  readonly fetchRefs: () => Promise<RemoteRefListing | undefined>
  readonly readPins: () => PinnedCommits
  readonly updateWithGit: () => Promise<GitUpdateOutcome>
}

/** An update that changed nothing. Its releases are among its inputs, so they need no memory here. */
interface RepeatableUpdate {
  readonly inputsDigest: string
  readonly result: Omit<RepositoryUpdateResult, 'releases'>
}

/**
 * Skips git if the last update of a copy changed nothing, and the next one has the same inputs. Git would then do
 * exactly the same again, at several times the cost of the one request that lists the host's refs.
 */
export class RepositoryUpdateShortcut {
  readonly #last = new LRUCache<string, RepeatableUpdate>(maxEntries(10_000))
  readonly #suspended = new LRUCache<string, true>({ ...maxEntries(10_000), ttl: SUSPENSION_MS })

  /** Implements `GitRepositoryStore.update` for the copy in a directory. */
  async update(copy: string, options: RepositoryUpdateOptions, steps: UpdateSteps): Promise<RepositoryUpdateResult> {
    const last = this.#last.get(copy)
    // After a failure, only git contacts the host until it succeeds again.
    this.#last.delete(copy)
    const isTried = last !== undefined && isPlainCheck(options) && !this.#suspended.has(copy)
    if (isTried && (await tryToRepeat(last, copy, options, steps))) {
      this.#last.set(copy, last)
      return { ...last.result, releases: options.releases }
    }

    const { inputsDigest, result } = await steps.updateWithGit()
    // Only git could tell that nothing is new. The list may be too large, or the host slow or without smart HTTP.
    if (isTried && inputsDigest === last.inputsDigest) this.#suspended.set(copy, true)
    if (inputsDigest !== undefined && isRepeatable(options, result)) {
      const { releases: _, ...rest } = result
      this.#last.set(copy, { inputsDigest, result: rest })
    }
    return result
  }
}

/** Undefined if the copy is missing or unreadable. */
export async function digestUpdateInputs(copy: string, inputs: UpdateInputs): Promise<string | undefined> {
  const { listing, isStale, releases, pinned, keepsAllCommits } = inputs
  const context = JSON.stringify([listing.match(FOLLOWED_REFS), isStale, [...releases], pinned, keepsAllCommits])
  return await computeCopyFingerprint(copy, context).catch(() => undefined)
}

/** Does what remains of an update with the inputs of `last`. False if an input differs or is not known. */
async function tryToRepeat(
  last: RepeatableUpdate,
  copy: string,
  { releases, onListed, freeze }: RepositoryUpdateOptions,
  { fetchRefs, readPins }: UpdateSteps,
): Promise<boolean> {
  const seenAt = Date.now()
  const refs = await fetchRefs()
  if (refs === undefined) return false
  const inputsDigest = await digestUpdateInputs(copy, { ...refs, ...readPins(), releases })
  if (inputsDigest !== last.inputsDigest) return false

  // These keep records outside the copy, which other replicas may have changed.
  await onListed?.(undefined)
  const frozen = await freeze(releases)
  if (!isDeepStrictEqual(frozen, releases)) return false
  await writeRefsFetchTime(copy, seenAt)
  return true
}

function isPlainCheck({ wanted = [], accepted }: RepositoryUpdateOptions): boolean {
  return wanted.length === 0 && accepted === undefined
}

function isRepeatable(options: RepositoryUpdateOptions, result: RepositoryUpdateResult): boolean {
  if (!isPlainCheck(options) || result.isChanged) return false
  // The host may get a lost commit back without listing it.
  const lacksCommit = result.lacksPinned === true || result.moved.some(({ cached }) => cached === undefined)
  return !lacksCommit && isDeepStrictEqual(result.releases, options.releases)
}
