import { LRUCache } from 'lru-cache'
import { ConcurrencyLimit } from '../../../base/concurrency/concurrency-limit.ts'
import { settledWithin } from '../../../base/concurrency/deadline.ts'
import { HangTracker } from '../../../base/concurrency/hang-tracker.ts'
import { ResourceBudget } from '../../../base/concurrency/resource-budget.ts'
import { MirrorError } from '../../../base/errors.ts'
import { maxEntries } from '../../../base/max-entries.ts'
import { isFresh } from '../../../base/runtime/age.ts'
import { formatRepositoryAddress, type RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import {
  findRequestedCommits,
  findRequestedPullRequestRefs,
  requestsPackfile,
} from '../../../terraform/protocol/upload-pack-request.ts'
import type { UploadPackRequest } from '../../upstream/git-repository-store.ts'
import type { CacheOutcome } from '../request-context.ts'
import {
  assertRepositoryVisible,
  type CallerAccessView,
  hiddenRepositoryError,
  repositoryNotServedError,
} from '../view.ts'
import type { RepositoryParts } from './repository-parts.ts'

/** How long an origin's refs stay fresh. It is short, because a clone does not reveal which ref it needs. */
const FRESH_MS = 10_000
/** How long a client waits for the origin before it gets the cached repository, which may lack the tag it needs. */
const GRACE_MS = 15_000
/** The grace period for a host that hangs. */
const SHORT_GRACE_MS = 1_500
/** Packs that are made at the same time. */
const MAX_PACKS = 8
/** Packs that are sent at the same time. Each keeps two git processes until its client has read it. */
const MAX_DOWNLOADS = 32
const MAX_REF_LISTS = 16
/** Git does not repeat a request after a 503, so waiting is better, up to the usual idle timeout of reverse proxies. */
const MAX_WAIT_MS = 50_000

/** Reads a response to its end. */
type Send = (response: AsyncIterable<Uint8Array>) => Promise<void>

/** A response with a pack, which counts as one download of its repository. */
export interface GitPackDownload {
  /** True if this mirror has sent no other pack since it cached the repository. */
  readonly isFirst: boolean
}

interface ClientRequest extends UploadPackRequest {
  /** Called when the response turns out to have a pack. */
  readonly onPack?: (pack: GitPackDownload) => void
}

/** Serves git repositories, read-only. They follow their origins, but a release tag stays at its first seen commit. */
export class GitRepositoryService {
  readonly #parts: RepositoryParts
  readonly #packs = new ConcurrencyLimit(MAX_PACKS)
  readonly #downloads = new ResourceBudget({ name: 'git downloads', total: MAX_DOWNLOADS, maxWaitMs: MAX_WAIT_MS })
  readonly #refLists = new ResourceBudget({ name: 'lists of git refs', total: MAX_REF_LISTS, maxWaitMs: MAX_WAIT_MS })
  /** By host. Only updates count, because a first clone can take long at a healthy host. */
  readonly #hangs: HangTracker
  /** When a repository was last updated in vain for a commit that a client wanted. */
  readonly #missed = new LRUCache<string, number>(maxEntries(10_000))
  /** Repositories whose running update has taken longer than clients wait. */
  readonly #overdue = new Set<string>()

  constructor(parts: RepositoryParts) {
    this.#parts = parts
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
    request: ClientRequest,
    sendMarked: (response: AsyncIterable<Uint8Array>, isStale?: boolean) => Promise<void>,
  ): Promise<void> {
    const { space, gitStore, source } = this.#parts
    const { body, signal } = request
    await space.use(address, async () => {
      if (source.assertOffered || !(await gitStore.has(address))) await this.#refresh(address)
      if (body !== undefined) await this.#refreshRefs(address, findRequestedPullRequestRefs(body))
      const send: Send = (response) => sendMarked(response, this.#isStale(address))
      await this.#assertNewNameVisible(view, address)
      // Refs are quick, and do not wait for packs.
      const isPack = body !== undefined && requestsPackfile(body)
      using _slot = await (isPack ? this.#downloads : this.#refLists).acquire(1, signal)
      await (isPack ? this.#sendPack(address, request, send) : this.#respond(address, request, send))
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

  /** Holds a slot only until the pack starts. After that the client sets the pace, and must not block others. */
  async #sendPack(address: RepositoryAddress, request: ClientRequest, send: Send): Promise<void> {
    const { sent } = await this.#packs.run(async () => {
      const begun = Promise.withResolvers<void>()
      const onPack = (): void => {
        begun.resolve()
        const pack = this.#countDownload(address)
        request.onPack?.(pack)
      }
      const sent = this.#respond(address, request, (response) => send(detectPackStart(response, onPack)))
      await Promise.race([begun.promise, sent])
      return { sent }
    })
    await sent
  }

  /** A clone makes several requests, and a shallow one can name its commits twice, but only one response has a pack. */
  #countDownload(address: RepositoryAddress): GitPackDownload {
    const { usage } = this.#parts
    const name = formatRepositoryAddress(address)
    const isFirst = usage.of(name).hits === 0
    usage.touch(name)
    return { isFirst }
  }

  async #respond(address: RepositoryAddress, request: UploadPackRequest, send: Send): Promise<void> {
    await send(
      (await this.#parts.gitStore.serveUploadPack(address, request)) ??
        (await this.#respondAfterUpdate(address, request)),
    )
  }

  /** The commit may be on no branch, or another mirror behind the same address may have told the client about it. */
  async #respondAfterUpdate(
    address: RepositoryAddress,
    request: UploadPackRequest,
  ): Promise<AsyncIterable<Uint8Array>> {
    const { gitStore, updates, sources, now } = this.#parts
    const name = formatRepositoryAddress(address)
    const missedAt = this.#missed.get(name)
    const isBackingOff = missedAt !== undefined && isFresh(now() - missedAt, FRESH_MS) && (await gitStore.has(address))
    if (!sources.canFetch(address.host)) throw missingObject(address)
    // After an update that failed, no one knows whether the commit exists.
    if (isBackingOff) throw updates.last(address)?.failure ?? missingObject(address)
    for (let tries = 1; ; tries++) {
      const { done, joined } = updates.join(address, request.body && findRequestedCommits(request.body))
      // Even if the origin is down, the commit may have come from the bucket of a fleet.
      await Promise.allSettled([done])
      const response = (await gitStore.has(address)) ? await gitStore.serveUploadPack(address, request) : undefined
      if (response !== undefined) return response
      // An update that was already running may have begun before the commit existed.
      if (joined && tries === 1) continue
      this.#missed.set(name, now())
      await done
      throw missingObject(address)
    }
  }
}

/** Passes a response through, and calls `onPack` when its pack starts. Until then, git sends only progress. */
async function* detectPackStart(response: AsyncIterable<Uint8Array>, onPack: () => void): AsyncGenerator<Uint8Array> {
  let hasBegun = false
  for await (const chunk of response) {
    if (!hasBegun && Buffer.from(chunk.buffer, chunk.byteOffset, chunk.byteLength).includes('PACK')) {
      hasBegun = true
      onPack()
    }
    yield chunk
  }
}

/** The message includes git's own wording, which programs use to distinguish a missing commit from an outage. */
function missingObject(repository: RepositoryAddress): MirrorError<'MODULE_NOT_FOUND'> {
  const address = formatRepositoryAddress(repository)
  const message = `${address} does not have a commit that the client requested (not our ref); check the id, also in submodules. If the commit is on no branch or tag, see git.${repository.host}.commitsById at the mirror that fetches from that host. A sealed mirror has only imported commits`
  return new MirrorError('MODULE_NOT_FOUND', message, { address })
}
