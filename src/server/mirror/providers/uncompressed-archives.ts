import { ConcurrencyLimit } from '../../../base/concurrency/concurrency-limit.ts'
import { ResourceBudget } from '../../../base/concurrency/resource-budget.ts'
import { MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import type { Reloadable } from '../../../base/runtime/reloadable.ts'
import type { Sha256 } from '../../../terraform/protocol/package-hash.ts'
import { planUncompressedZip } from '../../../terraform/verify/uncompressed-zip.ts'
import { formatPackageId, type PackageId } from '../../cache/item-name.ts'
import type { DerivedBlobCache } from '../../cache/space/derived-blob-cache.ts'
import {
  type BlobReader,
  type BlobStore,
  isBlobIntact,
  type OpenBlobHandle,
  readBlobChunks,
} from '../../store/blob-store.ts'
import type { CacheOutcome, RequestContext, ValueWithCacheOutcome } from '../request-context.ts'
import type { CallerAccessView } from '../view.ts'
import type { PackageHashCache } from './package-hash-cache.ts'
import type { ProviderService } from './provider-service.ts'

export interface UncompressedArchiveCacheParts {
  readonly providers: ProviderService
  readonly derived: DerivedBlobCache
  readonly blobs: BlobStore
  readonly hashes: PackageHashCache
  readonly maxArchiveBytes: Reloadable<number>
  readonly shutdown: AbortSignal
  readonly log: Log
}

/** A copy that is derived while it is read, from start to end. Its end can be read only if its `h1:` is right. */
type StreamedCopy = BlobReader & { readonly size: number }

type OpenCopy = ValueWithCacheOutcome<OpenBlobHandle | StreamedCopy> & {
  readonly source: { readonly size: number; readonly outcome: CacheOutcome }
}

/** Each has about 1 MB of buffers. */
const streams = new ResourceBudget({
  name: 'archives being decompressed (32 at a time)',
  total: 32,
  maxWaitMs: 10 * 60_000,
})

/** Uncompressed copies of provider archives, which clients install faster. Every digest here is that of an original. */
export class UncompressedArchiveCache {
  readonly #parts: UncompressedArchiveCacheParts
  readonly #mutex = new ConcurrencyLimit(1)
  readonly #running = new Map<Sha256, Promise<void>>()

  constructor(parts: UncompressedArchiveCacheParts) {
    this.#parts = parts
  }

  /** @throws MirrorError `STORAGE_FAILED` */
  async isReady(digest: Sha256): Promise<boolean> {
    const { derived, hashes, maxArchiveBytes } = this.#parts
    const copy = await derived.find(digest)
    return copy !== undefined && copy.size <= maxArchiveBytes() && (await hashes.find(digest))?.length === 1
  }

  /** Stores the copy of a cached archive, if it can have one and there is room. Never rejects. */
  async prepare(view: CallerAccessView, id: PackageId): Promise<void> {
    const { providers, shutdown, log } = this.#parts
    const name = formatPackageId(id)
    try {
      const { digest } = (await providers.findArchive(view, id)) ?? {}
      if (digest === undefined) return
      const work = this.#running.get(digest) ?? this.#mutex.run(() => this.#store(digest, name))
      this.#running.set(digest, work)
      await work.finally(() => this.#running.delete(digest))
    } catch (err) {
      if (!shutdown.aborted) log.warn({ archive: name, err }, 'could not store an uncompressed copy')
    }
  }

  /**
   * Opens a copy, and rebuilds it if necessary. The caller disposes of it.
   * @throws the same errors as `ProviderService.openArchive`; `ITEM_NOT_FOUND`, `OVERLOADED`
   */
  async open(
    view: CallerAccessView,
    id: PackageId,
    digest: Sha256 | undefined,
    context: RequestContext,
  ): Promise<OpenCopy> {
    if (digest === undefined) throw noCopyError(formatPackageId(id))
    // A purge may remove the original while its copy is rebuilt. The second attempt fetches it again.
    const copy = (await this.#open(view, id, digest, context)) ?? (await this.#open(view, id, digest, context))
    if (copy === undefined) throw noCopyError(formatPackageId(id))
    return copy
  }

  /** Waits until no copy is being stored. */
  async idle(): Promise<void> {
    await Promise.allSettled(this.#running.values())
  }

  async #open(
    view: CallerAccessView,
    id: PackageId,
    digest: Sha256,
    context: RequestContext,
  ): Promise<OpenCopy | undefined> {
    const name = formatPackageId(id)
    await using stack = new AsyncDisposableStack()
    const opened = await this.#parts.providers.openArchive(view, id, context)
    const original = stack.use(opened.value)
    if (original.digest !== digest) throw noCopyError(name)
    const source = { size: original.size, outcome: opened.outcome }
    const stored = await this.#openStored(digest)
    if (stored !== undefined) return { value: stored, outcome: 'hit', source }

    const isNext = (this.#running.keys().next().value ?? digest) === digest
    const preparing = this.prepare(view, id)
    if (isNext) await preparing
    const rebuilt = await this.#openStored(digest)
    if (rebuilt !== undefined) return { value: rebuilt, outcome: 'miss', source }

    stack.use(await streams.acquire(1, this.#parts.shutdown))
    const zip = await this.#plan(digest, name)
    if (zip === undefined) return undefined
    const chunks = stack.use(zip.bytes((start, end) => readBlobChunks(original, start, end)))
    const reader = { size: zip.size, clients: original.clients, read: readInOrder(chunks) }
    return { value: Object.assign(stack.move(), reader), outcome: 'miss', source }
  }

  async #openStored(digest: Sha256): Promise<OpenBlobHandle | undefined> {
    const { derived, blobs } = this.#parts
    derived.touch(digest)
    const copy = await derived.find(digest)
    return copy && (await blobs.open(copy.digest))
  }

  async #store(digest: Sha256, archive: string): Promise<void> {
    const { derived, blobs, shutdown, log } = this.#parts
    if (shutdown.aborted || (await derived.find(digest))) return
    const zip = await this.#plan(digest, archive)
    if (zip === undefined)
      return log.info({ archive }, 'an archive is too large or unsuitable for an uncompressed copy')
    await using original = await blobs.open(digest)
    if (original === undefined) return
    const bytes = zip.bytes((start, end) => readBlobChunks(original, start, end))
    const copy = (await derived.store(digest, zip.size, bytes, shutdown)) && (await derived.find(digest))
    // Otherwise the next client would wait for this check.
    const isStored = copy && (await isBlobIntact(blobs, copy.digest))
    const message = isStored
      ? 'stored an uncompressed copy'
      : 'skipped an uncompressed copy: space is short, or it is no longer needed'
    log.info({ archive, bytes: zip.size }, message)
  }

  async #plan(digest: Sha256, name: string) {
    const { blobs, hashes, maxArchiveBytes } = this.#parts
    // With directory entries, the zip's `h1:` is not the one in lock files, so only the original's `zh:` can match.
    const [h1, second] = await hashes.get(digest, name)
    if (h1 === undefined || second !== undefined) return undefined
    await using file = await blobs.localFile(digest)
    const zip = file && (await planUncompressedZip(file.path, h1))
    return zip && zip.size <= maxArchiveBytes() ? zip : undefined
  }
}

/** Each read may start anywhere within the previous one, or after it. */
function readInOrder(chunks: AsyncIterator<Uint8Array>): BlobReader['read'] {
  let chunk: Uint8Array = new Uint8Array()
  let start = 0
  return async (buffer, position, length) => {
    while (position >= start + chunk.length) {
      const next = await chunks.next()
      if (next.done) return 0
      start += chunk.length
      chunk = next.value
    }
    const bytes = chunk.subarray(position - start, position - start + length)
    buffer.set(bytes)
    return bytes.length
  }
}

function noCopyError(item: string): MirrorError {
  const message = `${item} has no uncompressed copy at this link, because the archive was replaced or cannot have one; run init again`
  return new MirrorError('ITEM_NOT_FOUND', message, { item })
}
