import { createHash } from 'node:crypto'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { MirrorError } from '../../../../src/base/errors.ts'
import type {
  BlobReader,
  BlobStat,
  BlobStore,
  IncomingBlob,
  OpenBlobHandle,
} from '../../../../src/server/store/blob-store.ts'
import { sha256Hex } from '../../../../src/server/store/digest.ts'

interface StoredBlob {
  readonly bytes: Buffer
  readonly storedAt: number
  readonly fingerprint: string
}

/** Blobs in memory, for tests. */
export class MemoryBlobStore implements BlobStore {
  readonly #blobs = new Map<string, StoredBlob>()
  readonly #quarantined = new Map<string, StoredBlob>()
  #writes = 0

  async create(): Promise<IncomingBlob> {
    return new MemoryIncomingBlob((bytes) => this.put(bytes))
  }

  async put(bytes: Uint8Array): Promise<BlobStat> {
    const digest = sha256Hex(bytes)
    if (!this.#blobs.has(digest)) {
      this.#writes += 1
      const fingerprint = `${bytes.length}-${this.#writes}`
      this.#blobs.set(digest, { bytes: Buffer.from(bytes), storedAt: Date.now(), fingerprint })
    }
    return statOf(
      digest,
      this.#blobs.get(digest) ?? { bytes: Buffer.from(bytes), storedAt: Date.now(), fingerprint: '' },
    )
  }

  async stat(digest: string): Promise<BlobStat | undefined> {
    const stored = this.#blobs.get(digest)
    return stored && statOf(digest, stored)
  }

  async open(digest: string): Promise<OpenBlobHandle | undefined> {
    const stored = this.#blobs.get(digest)
    return stored && new MemoryOpenBlob(statOf(digest, stored), stored.bytes)
  }

  async read(digest: string): Promise<Buffer | undefined> {
    const stored = this.#blobs.get(digest)
    return stored && Buffer.from(stored.bytes)
  }

  async localFile(digest: string): Promise<(AsyncDisposable & { readonly path: string }) | undefined> {
    const stored = this.#blobs.get(digest)
    if (stored === undefined) return undefined
    const directory = await mkdtemp(join(tmpdir(), 'blob-'))
    const path = join(directory, digest)
    const remove = () => rm(directory, { recursive: true, force: true })
    try {
      await writeFile(path, stored.bytes)
    } catch (error) {
      await remove()
      throw new MirrorError('STORAGE_FAILED', `Cannot write ${path}.`, { operation: 'write' }, error)
    }
    return { path, [Symbol.asyncDispose]: remove }
  }

  async quarantine(digest: string): Promise<void> {
    const stored = this.#blobs.get(digest)
    if (stored !== undefined) this.#quarantined.set(digest, stored)
    this.#blobs.delete(digest)
  }

  async delete(digest: string): Promise<void> {
    this.#blobs.delete(digest)
  }

  async *list(prefix = ''): AsyncIterable<BlobStat> {
    for (const [digest, stored] of [...this.#blobs]) if (digest.startsWith(prefix)) yield statOf(digest, stored)
  }
}

function statOf(digest: string, { bytes, storedAt, fingerprint }: StoredBlob): BlobStat {
  return { digest, size: bytes.length, diskBytes: bytes.length, modifiedAt: storedAt, fingerprint }
}

class MemoryOpenBlob implements OpenBlobHandle {
  readonly digest: string
  readonly size: number
  readonly fileId: string
  #bytes: Buffer | undefined

  constructor({ digest, fingerprint }: BlobStat, bytes: Buffer) {
    this.fileId = `${digest} ${fingerprint}`
    this.digest = digest
    this.size = bytes.length
    this.#bytes = bytes
  }

  async read(buffer: Uint8Array, position: number, length: number): Promise<number> {
    if (this.#bytes === undefined) throw closedError('read')
    const part = this.#bytes.subarray(position, position + Math.min(length, buffer.length))
    buffer.set(part)
    return part.length
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#bytes = undefined
  }
}

class MemoryIncomingBlob implements IncomingBlob {
  readonly #save: (bytes: Buffer) => Promise<BlobStat>
  #parts: Buffer[] = []
  #size = 0
  #hash = createHash('sha256')
  #digest: string | undefined
  #committed: BlobStat | undefined
  #disposed = false

  constructor(save: (bytes: Buffer) => Promise<BlobStat>) {
    this.#save = save
  }

  get size(): number {
    return this.#size
  }

  /** Memory has no limit here. */
  async expect(): Promise<void> {}

  async append(bytes: Uint8Array): Promise<void> {
    if (this.#digest !== undefined || this.#disposed) throw closedError('write')
    this.#hash.update(bytes)
    this.#parts.push(Buffer.from(bytes))
    this.#size += bytes.length
  }

  async restart(): Promise<void> {
    if (this.#committed !== undefined || this.#disposed) throw closedError('restart')
    this.#hash = createHash('sha256')
    this.#digest = undefined
    this.#parts = []
    this.#size = 0
  }

  follow(): BlobReader {
    if (this.#committed !== undefined || this.#disposed) throw closedError('follow')
    return new MemoryFollower(this.#parts)
  }

  digest(): string {
    this.#digest ??= this.#hash.digest('hex')
    return this.#digest
  }

  async commit(): Promise<BlobStat> {
    if (this.#committed !== undefined) return this.#committed
    if (this.#disposed) throw closedError('commit')
    this.digest()
    this.#committed = await this.#save(Buffer.concat(this.#parts))
    this.#parts = []
    return this.#committed
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#disposed = true
    this.#parts = []
  }
}

/** Reads the chunks of one attempt. A restart gives the blob a new list, which this reader does not see. */
class MemoryFollower implements BlobReader {
  #parts: readonly Buffer[] | undefined

  constructor(parts: readonly Buffer[]) {
    this.#parts = parts
  }

  async read(buffer: Uint8Array, position: number, length: number): Promise<number> {
    if (this.#parts === undefined) throw closedError('read')
    let start = 0
    for (const part of this.#parts) {
      if (position < start + part.length) {
        const from = position - start
        const found = part.subarray(from, from + Math.min(length, buffer.length))
        buffer.set(found)
        return found.length
      }
      start += part.length
    }
    return 0
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#parts = undefined
  }
}

function closedError(operation: string): MirrorError {
  return new MirrorError('STORAGE_FAILED', `Cannot ${operation} this blob: it is closed.`, { operation })
}
