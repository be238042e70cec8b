import { createHash } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { ConcurrencyLimit } from '../../base/concurrency/concurrency-limit.ts'
import { SingleFlight } from '../../base/concurrency/single-flight.ts'
import { MirrorError } from '../../base/errors.ts'
import { isFresh } from '../../base/runtime/age.ts'
import type { Reloadable } from '../../base/runtime/reloadable.ts'
import type { BlobStat, BlobStore, IncomingBlob, OpenBlobHandle } from './blob-store.ts'
import { sha256Hex } from './digest.ts'
import { IncomingBlobDecorator } from './incoming-blob-decorator.ts'

const EMPTY_DIGEST = sha256Hex(new Uint8Array())
const SLICE_BYTES = 1024 * 1024
/** Hashing this much takes a fraction of a millisecond, so requests are not delayed. */
const SMALL_SLICE_BYTES = 128 * 1024
const MAX_CHECKS = 2
const MAX_TRIES = 3
/** A failing disk does not change a fingerprint, so `read` returns to the file after this time. */
const RECENT_READ_MS = 1_000
const MAX_RECENT_READ_BYTES = 2 * 1024 * 1024

export interface VerifyingBlobStoreOptions {
  /** After this time, a blob is hashed again before its next use. */
  readonly recheckAfterMs: Reloadable<number>
  /** A monotonic clock, in milliseconds. */
  readonly now: () => number
  /** Called after a damaged blob has moved to the quarantine. */
  readonly onDamaged: (digest: string) => void
}

/** The result of hashing a blob again. */
export type BlobRecheckResult =
  | { readonly verdict: 'sound'; readonly size: number }
  | { readonly verdict: 'missing' }
  /** `actual` is the digest of the damaged bytes. */
  | { readonly verdict: 'damaged'; readonly actual: string; readonly size: number }

interface Check {
  readonly fingerprint: string
  readonly size: number
  readonly atMs: number
}

interface RecentRead extends Check {
  readonly bytes: Buffer
}

/**
 * Verifies each blob before it is read: on first use after startup, when the file has changed, and when the last check
 * is too old. A blob that does not match its digest is quarantined, and counts as missing.
 * Blobs written through this store were hashed during the write, and count as checked. An I/O error does not prove
 * damage, so it is thrown and the blob stays.
 */
export class VerifyingBlobStore implements BlobStore {
  readonly #inner: BlobStore
  readonly #options: VerifyingBlobStoreOptions
  readonly #checks = new Map<string, Check>()
  /** Each request for download metadata reads three blobs, which costs several times as much as their `stat`. */
  readonly #recentReads = new LRUCache<string, RecentRead>({
    maxSize: MAX_RECENT_READ_BYTES,
    // Small blobs must not add up to an unlimited number of entries.
    sizeCalculation: ({ size }) => Math.max(size, 1_024),
  })
  readonly #running = new SingleFlight<BlobStat | undefined>()
  readonly #limit = new ConcurrencyLimit(MAX_CHECKS)

  constructor(inner: BlobStore, options: VerifyingBlobStoreOptions) {
    this.#inner = inner
    this.#options = options
  }

  async create(): Promise<IncomingBlob> {
    const incoming = await this.#inner.create()
    return new CheckedIncomingBlob(incoming, () => this.#commit(incoming.digest(), () => incoming.commit()))
  }

  async put(bytes: Uint8Array): Promise<BlobStat> {
    return this.#commit(sha256Hex(bytes), () => this.#inner.put(bytes))
  }

  /** Undefined also if the size shows that the blob is damaged. */
  async stat(digest: string): Promise<BlobStat | undefined> {
    const stat = await this.#inner.stat(digest)
    if (stat === undefined || (stat.size === 0 && digest !== EMPTY_DIGEST)) return undefined
    const check = this.#checks.get(digest)
    return check === undefined || check.size === stat.size ? stat : undefined
  }

  async open(digest: string): Promise<OpenBlobHandle | undefined> {
    const intact = await this.#findIntact(digest)
    if (intact === undefined) return undefined
    const blob = await this.#inner.open(digest)
    if (blob === undefined || blob.size === intact.size) return blob
    await blob[Symbol.asyncDispose]()
    return undefined
  }

  async read(digest: string): Promise<Buffer | undefined> {
    // First, so that a write during the read leaves a fingerprint that no longer matches.
    const stat = await this.#inner.stat(digest)
    const bytes = stat && (this.#findRecentRead(stat) ?? (await this.#readAndRemember(stat)))
    // The caller gets a copy, which it may change.
    if (bytes !== undefined) return Buffer.from(bytes)
    // Missing or damaged. If it is damaged, this check moves it to the quarantine.
    this.#checks.delete(digest)
    await this.#findIntact(digest)
    return undefined
  }

  async localFile(digest: string): Promise<(AsyncDisposable & { readonly path: string }) | undefined> {
    return (await this.#findIntact(digest)) && this.#inner.localFile(digest)
  }

  /** When a blob last passed its check, according to `options.now`. Undefined if it has not since startup. */
  checkedAt(digest: string): number | undefined {
    return this.#checks.get(digest)?.atMs
  }

  /**
   * Hashes a blob again, and quarantines it if it is damaged. `onBytes` is awaited after each chunk, so it can throttle
   * the check. Clients that need the blob meanwhile do not wait.
   * @throws MirrorError `STORAGE_FAILED`; the errors of `onBytes`
   */
  async recheck(digest: string, onBytes: (count: number) => Promise<void>): Promise<BlobRecheckResult> {
    const found = await this.#verifyOrQuarantine(digest, onBytes)
    if (found === undefined) return { verdict: 'missing' }
    if ('actual' in found) return { verdict: 'damaged', ...found }
    return { verdict: 'sound', size: found.size }
  }

  async quarantine(digest: string): Promise<void> {
    this.#checks.delete(digest)
    await this.#inner.quarantine(digest)
  }

  async delete(digest: string): Promise<void> {
    this.#checks.delete(digest)
    await this.#inner.delete(digest)
  }

  list(prefix?: string): AsyncIterable<BlobStat> {
    return this.#inner.list(prefix)
  }

  /** An existing copy of the right size is kept and has not been hashed, so it is checked at its next use. */
  async #commit(digest: string, commit: () => Promise<BlobStat>): Promise<BlobStat> {
    const before = await this.#inner.stat(digest)
    const stat = await commit()
    if (before?.size !== stat.size) this.#markChecked(stat)
    return stat
  }

  #findRecentRead({ digest, fingerprint }: BlobStat): Buffer | undefined {
    const recent = this.#recentReads.get(digest)
    if (recent?.fingerprint !== fingerprint) return undefined
    const lifetimeMs = Math.min(RECENT_READ_MS, this.#options.recheckAfterMs())
    return isFresh(this.#options.now() - recent.atMs, lifetimeMs) ? recent.bytes : undefined
  }

  async #readAndRemember({ digest, fingerprint, size }: BlobStat): Promise<Buffer | undefined> {
    const atMs = this.#options.now()
    const bytes = await this.#inner.read(digest)
    this.#recentReads.set(digest, bytes && { fingerprint, size, atMs, bytes })
    return bytes
  }

  async #findIntact(digest: string): Promise<BlobStat | undefined> {
    const stat = await this.#inner.stat(digest)
    if (stat === undefined) {
      this.#checks.delete(digest)
      return undefined
    }
    if (this.#isChecked(stat)) return stat
    return this.#running.run(digest, () => this.#limit.run(() => this.#check(digest))).done
  }

  #isChecked(stat: BlobStat): boolean {
    const check = this.#checks.get(stat.digest)
    if (check === undefined || check.fingerprint !== stat.fingerprint) return false
    return isFresh(this.#options.now() - check.atMs, this.#options.recheckAfterMs())
  }

  #markChecked(stat: BlobStat): void {
    this.#checks.set(stat.digest, { fingerprint: stat.fingerprint, size: stat.size, atMs: this.#options.now() })
  }

  async #check(digest: string): Promise<BlobStat | undefined> {
    const found = await this.#verifyOrQuarantine(digest)
    return found !== undefined && 'actual' in found ? undefined : found
  }

  /**
   * Returns the stat of an intact blob, or undefined for a missing blob. Quarantines a damaged blob, and returns its
   * actual digest and size.
   */
  async #verifyOrQuarantine(
    digest: string,
    onBytes?: (count: number) => Promise<void>,
  ): Promise<BlobStat | { actual: string; size: number } | undefined> {
    for (let tries = 1; tries <= MAX_TRIES; tries += 1) {
      const before = await this.#inner.stat(digest)
      const actual = await this.#hash(digest, onBytes)
      const after = await this.#inner.stat(digest)
      if (before === undefined || after === undefined) return undefined
      const wasWritten = before.size !== after.size || before.modifiedAt !== after.modifiedAt
      // The last try ignores a new owner or link, so that a series of them fails no download.
      const isOutdated = tries < MAX_TRIES ? before.fingerprint !== after.fingerprint : wasWritten
      if (isOutdated || actual === undefined) continue
      if (actual === digest) {
        // If the fingerprint has changed since, the next use checks the blob again.
        this.#markChecked(before)
        return after
      }
      await this.quarantine(digest)
      this.#options.onDamaged(digest)
      return { actual, size: after.size }
    }
    throw new MirrorError('STORAGE_FAILED', `Cannot check blob ${digest}: it keeps changing during the check.`, {
      operation: 'check',
    })
  }

  async #hash(digest: string, onBytes?: (count: number) => Promise<void>): Promise<string | undefined> {
    await using blob = await this.#inner.open(digest)
    if (blob === undefined) return undefined
    const hash = createHash('sha256')
    const slice = Buffer.allocUnsafeSlow(onBytes === undefined ? SLICE_BYTES : SMALL_SLICE_BYTES)
    for (let position = 0; ; ) {
      const count = await blob.read(slice, position, slice.length)
      if (count === 0) return hash.digest('hex')
      hash.update(slice.subarray(0, count))
      position += count
      await onBytes?.(count)
    }
  }
}

class CheckedIncomingBlob extends IncomingBlobDecorator {
  readonly #commit: () => Promise<BlobStat>

  constructor(inner: IncomingBlob, commit: () => Promise<BlobStat>) {
    super(inner)
    this.#commit = commit
  }

  override commit(): Promise<BlobStat> {
    return this.#commit()
  }
}
