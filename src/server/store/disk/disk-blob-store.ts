import { randomUUID } from 'node:crypto'
import type { BigIntStats } from 'node:fs'
import { type FileHandle, open, readdir, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { LRUCache } from 'lru-cache'
import { KeyedMutex } from '../../../base/concurrency/keyed-mutex.ts'
import { MirrorError } from '../../../base/errors.ts'
import { deleteOpenFile, fsyncDirectory } from '../../../base/files/replace-file.ts'
import {
  fallbackIfFileMissing,
  getErrnoCode,
  toStorageError,
  withStorageErrors,
} from '../../../base/files/storage-error.ts'
import { maxEntries } from '../../../base/max-entries.ts'
import { STAT_BLOCK_BYTES } from '../../../base/runtime/disk-usage.ts'
import type { BlobStat, BlobStore, IncomingBlob, OpenBlobHandle } from '../blob-store.ts'
import { isSha256Hex, sha256Hex } from '../digest.ts'
import { moveFileDurably } from './atomic-write.ts'
import { DiskIncomingBlob } from './disk-incoming-blob.ts'
import type { DurableDirectoryTree } from './durable-directories.ts'
import type { GrowingFile } from './growing-file.ts'
import { pruneQuarantine } from './quarantine.ts'

/** On a busy machine, this lists blobs five times as fast as one after another. */
const CONCURRENT_STATS = 8

/**
 * Blobs as read-only files of a data directory:
 *
 *     blobs/sha256/ab/abcd…   mode 0444, named after their digest
 *     tmp/                    new blobs that are being written
 *     quarantine/abcd…        damaged blobs
 *
 * A blob becomes visible when it is complete and durable. Verification is left to `VerifyingBlobStore`.
 */
export class DiskBlobStore implements BlobStore {
  readonly #directories: DurableDirectoryTree
  readonly #root: string
  /** Blobs whose names this process has synced. Saves a sync when many releases store the same keys. */
  readonly #durable = new LRUCache<string, true>(maxEntries(10_000))
  /** By digest, so that a blob never replaces its equal, which may be open. */
  readonly #commits = new KeyedMutex()

  constructor(directories: DurableDirectoryTree) {
    this.#directories = directories
    this.#root = join(directories.root, 'blobs', 'sha256')
  }

  async create(): Promise<IncomingBlob> {
    return withStorageErrors('create a file in', this.#directories.tmp, () =>
      DiskIncomingBlob.create(this.#directories, (file, digest, size) => this.#commitFile(file, digest, size)),
    )
  }

  async put(bytes: Uint8Array): Promise<BlobStat> {
    const existing = await this.#findComplete(sha256Hex(bytes), bytes.length)
    if (existing !== undefined) return existing
    await using incoming = await this.create()
    await incoming.append(bytes)
    return await incoming.commit()
  }

  async stat(digest: string): Promise<BlobStat | undefined> {
    if (!isSha256Hex(digest)) return undefined
    const path = this.#path(digest)
    const stats = await withStorageErrors('read', path, () =>
      fallbackIfFileMissing(stat(path, { bigint: true }), undefined),
    )
    return stats?.isFile() ? blobStat(digest, stats) : undefined
  }

  async open(digest: string): Promise<OpenBlobHandle | undefined> {
    if (!isSha256Hex(digest)) return undefined
    const path = this.#path(digest)
    return withStorageErrors('open', path, async () => {
      const handle = await fallbackIfFileMissing(open(path, 'r'), undefined)
      if (handle === undefined) return undefined
      try {
        const stats = await handle.stat({ bigint: true })
        if (stats.isFile()) return new DiskOpenBlob(blobStat(digest, stats), { path, handle })
      } catch (error) {
        await handle.close()
        throw error
      }
      await handle.close()
      return undefined
    })
  }

  async read(digest: string): Promise<Buffer | undefined> {
    await using blob = await this.open(digest)
    if (blob === undefined) return undefined
    const bytes = Buffer.alloc(blob.size)
    let size = 0
    while (size < bytes.length) {
      const count = await blob.read(bytes.subarray(size), size, bytes.length - size)
      if (count === 0) return undefined
      size += count
    }
    return sha256Hex(bytes) === digest ? bytes : undefined
  }

  async localFile(digest: string): Promise<(AsyncDisposable & { readonly path: string }) | undefined> {
    if ((await this.stat(digest)) === undefined) return undefined
    return { path: this.#path(digest), [Symbol.asyncDispose]: async () => undefined }
  }

  async quarantine(digest: string): Promise<void> {
    if (!isSha256Hex(digest)) return
    const path = this.#path(digest)
    await withStorageErrors('set aside', path, () =>
      fallbackIfFileMissing(
        moveFileDurably(this.#directories, path, join(this.#directories.quarantine, digest)),
        undefined,
      ),
    )
    await pruneQuarantine(this.#directories.quarantine)
  }

  /** Not synced: if a power failure undoes the deletion, the blob is still valid. */
  async delete(digest: string): Promise<void> {
    if (!isSha256Hex(digest)) return
    const path = this.#path(digest)
    const trash = join(this.#directories.tmp, randomUUID())
    await withStorageErrors('delete', path, () => fallbackIfFileMissing(deleteOpenFile(path, trash), undefined))
  }

  async *list(prefix = ''): AsyncIterable<BlobStat> {
    const shards = prefix.length < 2 ? await this.#names(this.#root) : [prefix.slice(0, 2)]
    for (const shard of shards) {
      const names = await this.#names(join(this.#root, shard))
      // Other files, such as a copy in progress, are not blobs.
      const digests = names.filter((name) => name.startsWith(shard) && name.startsWith(prefix))
      for (let at = 0; at < digests.length; at += CONCURRENT_STATS) {
        const found = await Promise.all(digests.slice(at, at + CONCURRENT_STATS).map((digest) => this.stat(digest)))
        yield* found.filter((stat) => stat !== undefined)
      }
    }
  }

  async #names(directory: string): Promise<string[]> {
    return withStorageErrors('list', directory, () => fallbackIfFileMissing(readdir(directory), []))
  }

  async #commitFile(file: GrowingFile, digest: string, size: number): Promise<BlobStat> {
    using _lock = await this.#commits.lock(digest)
    const existing = await this.#findComplete(digest, size)
    if (existing !== undefined) return existing
    const hasDamagedCopy = (await this.stat(digest)) !== undefined
    if (hasDamagedCopy) await this.delete(digest)
    const path = this.#path(digest)
    await file.publish(path, 0o444)
    this.#durable.set(digest, true)
    return blobStat(digest, await stat(path, { bigint: true }))
  }

  /** The existing blob, if its size is right. Syncs its directory, in case its writer was killed before doing so. */
  async #findComplete(digest: string, size: number): Promise<BlobStat | undefined> {
    const existing = await this.stat(digest)
    if (existing?.size !== size) return undefined
    if (!this.#durable.has(digest)) {
      const directory = dirname(this.#path(digest))
      await withStorageErrors('sync', directory, () => fsyncDirectory(directory))
      this.#durable.set(digest, true)
    }
    return existing
  }

  #path(digest: string): string {
    return join(this.#root, digest.slice(0, 2), digest)
  }
}

function blobStat(digest: string, stats: BigIntStats): BlobStat {
  return {
    digest,
    size: Number(stats.size),
    diskBytes: Number(stats.blocks) * STAT_BLOCK_BYTES,
    modifiedAt: Number(stats.mtimeMs),
    // `cp -p` and `touch -r` restore the modification time, but no program can set the change time.
    fingerprint: `${stats.size}-${stats.mtimeNs}-${stats.ctimeNs}-${stats.ino}`,
  }
}

class DiskOpenBlob implements OpenBlobHandle {
  readonly digest: string
  readonly size: number
  readonly fileId: string
  readonly #path: string
  #handle: FileHandle | undefined

  constructor({ digest, size, fingerprint }: BlobStat, file: { path: string; handle: FileHandle }) {
    this.digest = digest
    this.size = size
    this.fileId = `${digest} ${fingerprint}`
    this.#path = file.path
    this.#handle = file.handle
  }

  async read(buffer: Uint8Array, position: number, length: number): Promise<number> {
    if (this.#handle === undefined) {
      throw new MirrorError('STORAGE_FAILED', `Cannot read ${this.#path}: it is closed.`, { operation: 'read' })
    }
    try {
      const { bytesRead } = await this.#handle.read(buffer, 0, Math.min(length, buffer.length), position)
      return bytesRead
    } catch (error) {
      throw toStorageError('read', this.#path, error)
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const handle = this.#handle
    this.#handle = undefined
    try {
      await handle?.close()
    } catch (error) {
      if (getErrnoCode(error) !== 'EBADF') throw toStorageError('close', this.#path, error)
    }
  }
}
