import { open } from 'node:fs/promises'
import { LRUCache } from 'lru-cache'
import type { ArchiveDownloadChunk, ArchiveDownloadStream } from '../provider-upstream.ts'

const TTL_MS = 120_000
const MAX_FILES = 64

interface CachedFile {
  readonly path: string
  readonly size: number
  /** Disposing of them deletes the file. */
  readonly resources: AsyncDisposableStack
}

/** Archives that were just downloaded for hashing. A client is about to request one, so this saves a download. */
export class RecentlyHashedArchiveCache {
  readonly #files: LRUCache<string, CachedFile>
  readonly #maxBytes: number

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes
    this.#files = new LRUCache<string, CachedFile>({
      max: MAX_FILES,
      maxSize: maxBytes,
      ttl: TTL_MS,
      ttlAutopurge: true,
      // The next start deletes what is left.
      dispose: ({ resources }) => void resources.disposeAsync().catch(() => undefined),
    })
  }

  /** Takes the file's `resources` from the caller, unless the file is empty or too large. */
  add(digest: string, file: CachedFile): void {
    const { size, resources } = file
    if (size > 0 && size <= this.#maxBytes) this.#files.set(digest, { ...file, resources: resources.move() }, { size })
  }

  /** Undefined if the archive is not cached. It can be read once. If it is deleted first, `download` is used. */
  open(digest: string, download: () => Promise<ArchiveDownloadStream>): ArchiveDownloadStream | undefined {
    const cached = this.#files.get(digest)
    return cached && { size: cached.size, [Symbol.asyncIterator]: () => this.#read(digest, cached, download) }
  }

  async *#read(
    digest: string,
    { path }: CachedFile,
    download: () => Promise<ArchiveDownloadStream>,
  ): AsyncGenerator<ArchiveDownloadChunk> {
    await using file = await open(path).catch(() => undefined)
    this.#files.delete(digest)
    if (file === undefined) return yield* await download()
    for await (const bytes of file.createReadStream({ autoClose: false })) yield { kind: 'bytes', bytes }
  }
}
