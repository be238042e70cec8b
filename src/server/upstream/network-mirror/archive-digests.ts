import { createHash } from 'node:crypto'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { z } from 'zod'
import { ConcurrencyLimit } from '../../../base/concurrency/concurrency-limit.ts'
import { writeAll } from '../../../terraform/module-archive/spool.ts'
import { assertSha256, type Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type { DiscoveryStore } from '../discovery-memory.ts'
import type { Workspaces } from '../module-source/workspace.ts'
import type { ArchivePiece, ArchiveStream, UpstreamRequest, WantedArchive } from '../provider-upstream.ts'
import { KeptArchives } from './kept-archives.ts'

const DOWNLOAD_MS = 15 * 60_000
const AT_ONCE = 4
/** Less than a client's first request waits, so that this request gets the other platforms. */
const STALLED_MS = 5_000

/** The hashes of a downloaded archive. `stated` is what the network mirror said about it at the time. */
const Measured = z.object({ stated: z.string(), digest: z.string().regex(/^[0-9a-f]{64}$/), h1: z.array(z.string()) })
type Measured = z.infer<typeof Measured>

export interface ArchiveDigestsParts {
  readonly openArchive: (url: URL, request: UpstreamRequest) => Promise<ArchiveStream>
  /** The `h1:` hashes of the zip at a path. */
  readonly hashPackage: (path: string) => Promise<readonly string[]>
  readonly workspaces: Workspaces
  readonly memory: DiscoveryStore
  /** How many bytes of measured archives may wait on disk for their client. */
  readonly maxKeptBytes: number
}

/**
 * The cache must know the SHA-256 of an archive before it serves a version, and `providers mirror` states only `h1:`. This
 * downloads such an archive once to learn both. A download outlives the request that started it.
 */
export class ArchiveDigests {
  readonly #parts: ArchiveDigestsParts
  readonly #running = new Map<string, Promise<Measured>>()
  /** When each running download started or last received bytes. */
  readonly #progress = new Map<string, number>()
  readonly #limit = new ConcurrencyLimit(AT_ONCE)
  readonly #kept: KeptArchives

  constructor(parts: ArchiveDigestsParts) {
    this.#parts = parts
    this.#kept = new KeptArchives(parts.maxKeptBytes)
  }

  /** Downloads the archive again only if its stated hashes have changed. @throws MirrorError `UPSTREAM_*`, `STORAGE_*` */
  async get(
    archive: WantedArchive,
    hashes: readonly string[],
    hops: readonly string[],
  ): Promise<{ digest: Sha256; h1: string[] }> {
    const key = keyOf(archive)
    const stated = hashes.join(' ')
    const find = async (): Promise<Measured> => {
      const known = Measured.safeParse(await this.#parts.memory.get(key)).data
      if (known?.stated === stated) return known
      const measured = { stated, ...(await this.#limit.run(() => this.#measure(archive, hops))) }
      await this.#parts.memory.set(key, measured)
      return measured
    }
    const running = this.#running.get(key) ?? find().finally(() => this.#running.delete(key))
    this.#running.set(key, running)
    const { digest, h1 } = await running
    return { digest: assertSha256(digest), h1 }
  }

  /** True if the download of an archive has received nothing for a while. */
  isStalled(archive: WantedArchive): boolean {
    return performance.now() - (this.#progress.get(keyOf(archive)) ?? Number.POSITIVE_INFINITY) > STALLED_MS
  }

  /** True if an archive was measured before, or did not have the digest that was expected. */
  async isInDoubt(archive: WantedArchive): Promise<boolean> {
    return (await this.#parts.memory.get(keyOf(archive))) !== undefined
  }

  /** Opens an archive, from disk if it was just measured. If it is not the expected one, it is measured next time. */
  async open(wanted: WantedArchive, request: UpstreamRequest): Promise<ArchiveStream> {
    const download = () => this.#parts.openArchive(new URL(wanted.archiveUrl), request)
    const archive = this.#kept.open(wanted.digest ?? '', download) ?? (await download())
    return {
      get size() {
        return archive.size
      },
      [Symbol.asyncIterator]: () => this.#watch(wanted, archive),
    }
  }

  async *#watch(wanted: WantedArchive, archive: ArchiveStream): AsyncGenerator<ArchivePiece> {
    let hash = createHash('sha256')
    for await (const piece of archive) {
      hash = piece.kind === 'restart' ? createHash('sha256') : hash.update(piece.bytes)
      yield piece
    }
    if (hash.digest('hex') !== wanted.digest) await this.#parts.memory.set(keyOf(wanted), {})
  }

  async #measure(archive: WantedArchive, hops: readonly string[]): Promise<Omit<Measured, 'stated'>> {
    const { hashPackage, workspaces } = this.#parts
    await using resources = new AsyncDisposableStack()
    const workspace = resources.use(await workspaces.create())
    const path = join(workspace.path, 'package.zip')
    const { digest, size } = await workspace.run(() => this.#download(archive, path, hops))
    const h1 = [...(await hashPackage(path))]
    this.#kept.add(digest, { path, size, resources })
    return { digest, h1 }
  }

  async #download(
    archive: WantedArchive,
    path: string,
    hops: readonly string[],
  ): Promise<{ digest: string; size: number }> {
    await using file = await open(path, 'wx', 0o600)
    let hash = createHash('sha256')
    let size = 0
    const [key, url] = [keyOf(archive), new URL(archive.archiveUrl)]
    using running = new DisposableStack()
    running.defer(() => this.#progress.delete(key))
    this.#progress.set(key, performance.now())
    for await (const piece of await this.#parts.openArchive(url, { signal: AbortSignal.timeout(DOWNLOAD_MS), hops })) {
      if (piece.kind === 'restart') {
        await file.truncate(0)
        hash = createHash('sha256')
        size = 0
        continue
      }
      await writeAll(file, piece.bytes, size)
      hash.update(piece.bytes)
      size += piece.bytes.length
      this.#progress.set(key, performance.now())
    }
    return { digest: hash.digest('hex'), size }
  }
}

/** The query may be a signature that changes with every response, or all that tells two archives apart. */
function keyOf({ documentUrl, filename, archiveUrl }: WantedArchive): string {
  const { origin, pathname } = new URL(archiveUrl)
  return `archive-digest ${documentUrl} ${filename} ${origin}${pathname}`
}
