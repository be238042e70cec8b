import { open } from 'node:fs/promises'
import { LRUCache } from 'lru-cache'
import type { ArchivePiece, ArchiveStream } from '../provider-upstream.ts'

const KEEP_MS = 120_000
const MAX_FILES = 64

interface KeptFile {
  readonly path: string
  readonly size: number
  /** Disposing of them deletes the file. */
  readonly resources: AsyncDisposableStack
}

/** Archives that were just downloaded for their hashes. A client is about to request one of them, which needs no second download. */
export class KeptArchives {
  readonly #files: LRUCache<string, KeptFile>
  readonly #maxBytes: number

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes
    this.#files = new LRUCache<string, KeptFile>({
      max: MAX_FILES,
      maxSize: maxBytes,
      ttl: KEEP_MS,
      ttlAutopurge: true,
      // The next start deletes what is left.
      dispose: ({ resources }) => void resources.disposeAsync().catch(() => undefined),
    })
  }

  /** Takes the file's `resources` from the caller, unless the file is empty or too large. */
  add(digest: string, file: KeptFile): void {
    const { size, resources } = file
    if (size > 0 && size <= this.#maxBytes) this.#files.set(digest, { ...file, resources: resources.move() }, { size })
  }

  /** Undefined if the archive is not kept. It can be read once. If it is deleted before that, `download` takes its place. */
  open(digest: string, download: () => Promise<ArchiveStream>): ArchiveStream | undefined {
    const kept = this.#files.get(digest)
    return kept && { size: kept.size, [Symbol.asyncIterator]: () => this.#read(digest, kept, download) }
  }

  async *#read(
    digest: string,
    { path }: KeptFile,
    download: () => Promise<ArchiveStream>,
  ): AsyncGenerator<ArchivePiece> {
    await using file = await open(path).catch(() => undefined)
    this.#files.delete(digest)
    if (file === undefined) return yield* await download()
    for await (const bytes of file.createReadStream({ autoClose: false })) yield { kind: 'bytes', bytes }
  }
}
