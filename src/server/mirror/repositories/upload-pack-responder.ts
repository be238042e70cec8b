import { LRUCache } from 'lru-cache'
import { ConcurrencyLimit } from '../../../base/concurrency/concurrency-limit.ts'
import { ResourceBudget } from '../../../base/concurrency/resource-budget.ts'
import { MirrorError } from '../../../base/errors.ts'
import { maxEntries } from '../../../base/max-entries.ts'
import { isFresh } from '../../../base/runtime/age.ts'
import { formatRepositoryAddress, type RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import { findRequestedCommits, requestsPackfile } from '../../../terraform/protocol/upload-pack-request.ts'
import type { UploadPackRequest } from '../../upstream/git-repository-store.ts'
import type { RepositoryParts } from './repository-parts.ts'

/** Packs that are made at the same time. */
const MAX_PACKS = 8
/** Packs that are sent at the same time. Each keeps two git processes until its client has read it. */
const MAX_DOWNLOADS = 32
const MAX_REF_LISTS = 16
/** Git does not repeat a request after a 503, so waiting is better, up to the usual idle timeout of reverse proxies. */
const MAX_WAIT_MS = 50_000
/** How long a commit that an update did not bring causes no further update. */
const MISSED_PAUSE_MS = 10_000

/** Reads a response to its end. */
type Send = (response: AsyncIterable<Uint8Array>) => Promise<void>

/** A response with a pack, which counts as one download of its repository. */
export interface GitPackDownload {
  /** True if this mirror has sent no other pack since it cached the repository. */
  readonly isFirst: boolean
}

export interface ClientUploadPackRequest extends UploadPackRequest {
  /** Called when the response turns out to have a pack. */
  readonly onPack?: (pack: GitPackDownload) => void
}

/** Responds to git from the cached copy of a repository, within the limits on git processes. */
export class UploadPackResponder {
  readonly #parts: RepositoryParts
  readonly #packs = new ConcurrencyLimit(MAX_PACKS)
  readonly #downloads = new ResourceBudget({ name: 'git downloads', total: MAX_DOWNLOADS, maxWaitMs: MAX_WAIT_MS })
  readonly #refLists = new ResourceBudget({ name: 'lists of git refs', total: MAX_REF_LISTS, maxWaitMs: MAX_WAIT_MS })
  /** When a repository was last updated in vain for a commit that a client wanted. */
  readonly #missed = new LRUCache<string, number>(maxEntries(10_000))

  constructor(parts: RepositoryParts) {
    this.#parts = parts
  }

  /**
   * The caller must keep the copy from being evicted.
   * @throws MirrorError `MODULE_NOT_FOUND` for a missing commit; `OVERLOADED`; any error from an update or from `send`
   */
  async respond(address: RepositoryAddress, request: ClientUploadPackRequest, send: Send): Promise<void> {
    const { body, signal } = request
    // Refs are quick, and do not wait for packs.
    const isPack = body !== undefined && requestsPackfile(body)
    using _slot = await (isPack ? this.#downloads : this.#refLists).acquire(1, signal)
    await (isPack ? this.#sendPack(address, request, send) : this.#send(address, request, send))
  }

  /** Holds a slot only until the pack starts. After that the client sets the pace, and must not block others. */
  async #sendPack(address: RepositoryAddress, request: ClientUploadPackRequest, send: Send): Promise<void> {
    const { sent } = await this.#packs.run(async () => {
      const begun = Promise.withResolvers<void>()
      const onPack = (): void => {
        begun.resolve()
        const pack = this.#countDownload(address)
        request.onPack?.(pack)
      }
      const sent = this.#send(address, request, (response) => send(detectPackStart(response, onPack)))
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

  async #send(address: RepositoryAddress, request: UploadPackRequest, send: Send): Promise<void> {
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
    const isBackingOff =
      missedAt !== undefined && isFresh(now() - missedAt, MISSED_PAUSE_MS) && (await gitStore.has(address))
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
