import { settledWithin } from '../../../base/concurrency/deadline.ts'
import { HangTracker } from '../../../base/concurrency/hang-tracker.ts'
import type { MirrorError } from '../../../base/errors.ts'
import { isFresh } from '../../../base/runtime/age.ts'
import { formatRepositoryAddress, type RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import { findRequestedPullRequestRefs } from '../../../terraform/protocol/upload-pack-request.ts'
import type { CacheOutcome } from '../request-context.ts'
import {
  assertRepositoryVisible,
  type CallerAccessView,
  hiddenRepositoryError,
  repositoryNotServedError,
} from '../view.ts'
import type { RepositoryParts } from './repository-parts.ts'
import { type ClientUploadPackRequest, UploadPackResponder } from './upload-pack-responder.ts'

/** How long an origin's refs stay fresh. It is short, because a clone does not reveal which ref it needs. */
const FRESH_MS = 10_000
/** How long a client waits for the origin before it gets the cached repository, which may lack the tag it needs. */
const GRACE_MS = 15_000
/** The grace period for a host that hangs. */
const SHORT_GRACE_MS = 1_500

/** Serves git repositories, read-only. They follow their origins, but a release tag stays at its first seen commit. */
export class GitRepositoryService {
  readonly #parts: RepositoryParts
  readonly #responder: UploadPackResponder
  /** By host. Only updates count, because a first clone can take long at a healthy host. */
  readonly #hangs: HangTracker
  /** Repositories whose running update has taken longer than clients wait. */
  readonly #overdue = new Set<string>()

  constructor(parts: RepositoryParts) {
    this.#parts = parts
    this.#responder = new UploadPackResponder(parts)
    this.#hangs = new HangTracker(parts.now)
  }

  /**
   * The address under which a repository is stored, which the other methods take.
   * @throws MirrorError `ORIGIN_NOT_ALLOWED`, `STORAGE_FAILED`, `BUCKET_*`
   */
  async find(view: CallerAccessView, requested: RepositoryAddress): Promise<RepositoryAddress> {
    assertRepositoryVisible(view, requested)
    if (!this.#parts.isAllowed(requested)) throw repositoryNotServedError(requested)
    return await this.#parts.caseResolver.resolve(requested)
  }

  /**
   * Makes sure that a repository is cached, and up to date if its origin responds in time. With `revalidate`, only a
   * recent failure prevents another fetch. Counts as a use, but not as a download.
   * @throws MirrorError `NOT_CACHED`, `MODULE_NOT_FOUND`, `UPSTREAM_*`, `STORAGE_*`
   */
  async refresh(address: RepositoryAddress, { revalidate = false } = {}): Promise<CacheOutcome> {
    const { space, usage } = this.#parts
    const outcome = await space.use(address, () => this.#refresh(address, revalidate))
    usage.touch(formatRepositoryAddress(address), 0)
    return outcome
  }

  /**
   * Serves a request of git's protocol with `sendMarked`.
   * @throws the same errors as `refresh`, with `MODULE_NOT_FOUND` also for a missing commit; `ORIGIN_NOT_ALLOWED` if
   *   the repository was renamed to an address that the caller may not use; `OVERLOADED`; any error from `sendMarked`
   */
  async serveUploadPack(
    view: CallerAccessView,
    address: RepositoryAddress,
    request: ClientUploadPackRequest,
    sendMarked: (response: AsyncIterable<Uint8Array>, isStale?: boolean) => Promise<void>,
  ): Promise<void> {
    const { space, gitStore, source } = this.#parts
    const { body } = request
    await space.use(address, async () => {
      if (source.assertOffered || !(await gitStore.has(address))) await this.#refresh(address)
      if (body !== undefined) await this.#refreshRefs(address, findRequestedPullRequestRefs(body))
      await this.#assertNewNameVisible(view, address)
      await this.#responder.respond(address, request, (response) => sendMarked(response, this.#isStale(address)))
    })
  }

  /**
   * Whether git finds a tag, a branch or a commit in a clone of a repository. Does not count as a use.
   * @throws the same errors as `serveUploadPack`
   */
  async hasRef(view: CallerAccessView, address: RepositoryAddress, ref: string, signal: AbortSignal): Promise<boolean> {
    const { space, gitStore } = this.#parts
    await space.use(address, () => this.#refresh(address))
    await this.#assertNewNameVisible(view, address)
    return (await space.use(address, () => gitStore.resolve(address, ref, signal)))?.isInClone === true
  }

  async #assertNewNameVisible({ filter }: CallerAccessView, address: RepositoryAddress): Promise<void> {
    const renamedTo = filter && (await this.#parts.renames.read(address))
    if (renamedTo && !filter.allowsRepository(renamedTo))
      throw hiddenRepositoryError(address, filter.evaluateRepository(renamedTo))
  }

  /** Also true between retries, and while an update that clients no longer wait for is still running. */
  #isStale(address: RepositoryAddress): boolean {
    const { updates, sources } = this.#parts
    const isBehind = this.#overdue.has(formatRepositoryAddress(address)) || updates.last(address)?.isStale === true
    return isBehind && sources.canFetch(address.host)
  }

  async #refresh(address: RepositoryAddress, revalidate = false): Promise<CacheOutcome> {
    const { source, updates } = this.#parts
    const outcome = await this.#updateIfDue(address, revalidate)
    await source.assertOffered?.(address, updates.last(address)?.failure, outcome === 'stale')
    return this.#isStale(address) ? 'stale' : outcome
  }

  async #updateIfDue(address: RepositoryAddress, revalidate: boolean): Promise<CacheOutcome> {
    const { gitStore, updates, sources, now } = this.#parts
    const isCached = (await gitStore.has(address)) || (await updates.restore(address))
    const last = updates.last(address)
    // After a denial, the next fetch may have a new token.
    const isUpdateFresh =
      last !== undefined &&
      last.failure?.code !== 'PARENT_DENIED' &&
      isFresh(now() - last.at, this.#getFreshMs(last.failure)) &&
      (!revalidate || last.failure !== undefined)
    if (isCached && (!sources.canFetch(address.host) || isUpdateFresh)) return 'hit'
    if (isUpdateFresh && last.failure?.is('MODULE_NOT_FOUND')) throw last.failure
    const { done, joined, ageMs } = updates.join(address)
    if (isCached) {
      if (!joined) this.#hangs.watch(address.host, done, GRACE_MS)
      if (!(await this.#waitOrMarkOverdue(done, address, ageMs))) return 'stale'
      return await done.then(
        () => 'hit' as const,
        () => 'stale' as const,
      )
    }
    await done
    return joined ? 'coalesced' : 'miss'
  }

  /** The refs of pull requests are fetched only when a client names them. If that fails, it gets the cached ones. */
  async #refreshRefs(address: RepositoryAddress, refs: readonly string[]): Promise<void> {
    const { updates, sources } = this.#parts
    if (refs.length === 0 || !sources.canFetch(address.host)) return
    const first = updates.join(address, refs)
    const done = first.joined ? first.done.then(() => updates.join(address, refs).done) : first.done
    await this.#waitOrMarkOverdue(done, address)
  }

  async #waitOrMarkOverdue(done: Promise<unknown>, address: RepositoryAddress, ageMs = 0): Promise<boolean> {
    if (await this.#waitForUpdate(done, address.host, ageMs)) return true
    const name = formatRepositoryAddress(address)
    this.#overdue.add(name)
    void Promise.allSettled([done]).then(() => this.#overdue.delete(name))
    return false
  }

  #getFreshMs(failure: MirrorError | undefined): number {
    return failure?.code.startsWith('UPSTREAM_') ? FRESH_MS : (this.#parts.source.freshForMs ?? FRESH_MS)
  }

  /** True if the update, which is `ageMs` old, ends in time. All requests for it share one grace period. */
  #waitForUpdate(done: Promise<unknown>, host: string, ageMs: number): Promise<boolean> {
    const parent = this.#parts.sources.parentOf?.(host)
    if (parent) return parent.waitFor(done, { ageMs, graceMs: parent.isHanging ? 0 : SHORT_GRACE_MS, maxMs: GRACE_MS })
    const graceMs = this.#hangs.isHanging(host) ? SHORT_GRACE_MS : GRACE_MS
    return settledWithin(done, graceMs - ageMs)
  }
}
