import { createHash } from 'node:crypto'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { z } from 'zod'
import { ConcurrencyLimit } from '../../../base/concurrency/concurrency-limit.ts'
import { writeAllBytes } from '../../../terraform/module-archive/spool.ts'
import { parseSha256OrThrow, type Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type {
  ArchiveDownloadChunk,
  ArchiveDownloadStream,
  UpstreamArchiveLocation,
  UpstreamRequestContext,
} from '../provider-upstream.ts'
import type { UpstreamKeyValueStore } from '../registry/discovery-cache.ts'
import type { TempWorkspaceFactory } from '../workspace.ts'
import { RecentlyHashedArchiveCache } from './recently-hashed-archive-cache.ts'

const DOWNLOAD_TIMEOUT_MS = 15 * 60_000
const MAX_CONCURRENT_DOWNLOADS = 4
/** Less than a client's first request waits, so that this request gets the other platforms. */
const STALLED_MS = 5_000

/** The hashes of a downloaded archive. `stated` has the hashes that the network mirror declared at the time. */
const ComputedHashes = z.object({
  stated: z.string(),
  digest: z.string().regex(/^[0-9a-f]{64}$/),
  h1: z.array(z.string()),
})
type ComputedHashes = z.infer<typeof ComputedHashes>

export interface NetworkMirrorDigestResolverParts {
  readonly openArchive: (url: URL, request: UpstreamRequestContext) => Promise<ArchiveDownloadStream>
  /** The `h1:` hashes of the zip at a path. */
  readonly hashPackage: (path: string) => Promise<readonly string[]>
  readonly workspaces: TempWorkspaceFactory
  readonly store: UpstreamKeyValueStore
  /** How many bytes of hashed archives may wait on disk for their client. */
  readonly maxKeptBytes: number
}

/**
 * The cache must know an archive's SHA-256 before it serves a version, but `providers mirror` writes only `h1:`. This
 * class downloads such an archive once to compute both. A download outlives the request that started it.
 */
export class NetworkMirrorDigestResolver {
  readonly #parts: NetworkMirrorDigestResolverParts
  readonly #running = new Map<string, Promise<ComputedHashes>>()
  /** When each running download started or last received bytes. */
  readonly #progress = new Map<string, number>()
  readonly #limit = new ConcurrencyLimit(MAX_CONCURRENT_DOWNLOADS)
  readonly #recentlyHashed: RecentlyHashedArchiveCache

  constructor(parts: NetworkMirrorDigestResolverParts) {
    this.#parts = parts
    this.#recentlyHashed = new RecentlyHashedArchiveCache(parts.maxKeptBytes)
  }

  /**
   * Downloads the archive again only if its declared hashes have changed.
   * @throws MirrorError `UPSTREAM_*`, `STORAGE_*`
   */
  async get(
    archive: UpstreamArchiveLocation,
    hashes: readonly string[],
    hops: readonly string[],
  ): Promise<{ digest: Sha256; h1: string[] }> {
    const key = getStoreKey(archive)
    const stated = hashes.join(' ')
    const find = async (): Promise<ComputedHashes> => {
      const known = ComputedHashes.safeParse(await this.#parts.store.get(key)).data
      if (known?.stated === stated) return known
      const computed = { stated, ...(await this.#limit.run(() => this.#downloadAndHash(archive, hops))) }
      await this.#parts.store.set(key, computed)
      return computed
    }
    const running = this.#running.get(key) ?? find().finally(() => this.#running.delete(key))
    this.#running.set(key, running)
    const { digest, h1 } = await running
    return { digest: parseSha256OrThrow(digest), h1 }
  }

  /** True if the download of an archive has received nothing for a while. */
  isStalled(archive: UpstreamArchiveLocation): boolean {
    return performance.now() - (this.#progress.get(getStoreKey(archive)) ?? Number.POSITIVE_INFINITY) > STALLED_MS
  }

  /** True if the archive was hashed before, or did not have the expected digest. */
  async needsComputedDigest(archive: UpstreamArchiveLocation): Promise<boolean> {
    return (await this.#parts.store.get(getStoreKey(archive))) !== undefined
  }

  /** Opens an archive, from disk if it was just hashed. After a digest mismatch, the next `get` hashes it again. */
  async open(requested: UpstreamArchiveLocation, request: UpstreamRequestContext): Promise<ArchiveDownloadStream> {
    const download = () => this.#parts.openArchive(new URL(requested.archiveUrl), request)
    const archive = this.#recentlyHashed.open(requested.digest ?? '', download) ?? (await download())
    return {
      get size() {
        return archive.size
      },
      [Symbol.asyncIterator]: () => this.#streamAndCheck(requested, archive),
    }
  }

  async *#streamAndCheck(
    requested: UpstreamArchiveLocation,
    archive: ArchiveDownloadStream,
  ): AsyncGenerator<ArchiveDownloadChunk> {
    let hash = createHash('sha256')
    for await (const chunk of archive) {
      hash = chunk.kind === 'restart' ? createHash('sha256') : hash.update(chunk.bytes)
      yield chunk
    }
    if (hash.digest('hex') !== requested.digest) await this.#parts.store.set(getStoreKey(requested), {})
  }

  async #downloadAndHash(
    archive: UpstreamArchiveLocation,
    hops: readonly string[],
  ): Promise<Omit<ComputedHashes, 'stated'>> {
    const { hashPackage, workspaces } = this.#parts
    await using resources = new AsyncDisposableStack()
    const workspace = resources.use(await workspaces.create())
    const path = join(workspace.path, 'package.zip')
    const { digest, size } = await workspace.run(() => this.#download(archive, path, hops))
    const h1 = [...(await hashPackage(path))]
    this.#recentlyHashed.add(digest, { path, size, resources })
    return { digest, h1 }
  }

  async #download(
    archive: UpstreamArchiveLocation,
    path: string,
    hops: readonly string[],
  ): Promise<{ digest: string; size: number }> {
    await using file = await open(path, 'wx', 0o600)
    let hash = createHash('sha256')
    let size = 0
    const [key, url] = [getStoreKey(archive), new URL(archive.archiveUrl)]
    using running = new DisposableStack()
    running.defer(() => this.#progress.delete(key))
    this.#progress.set(key, performance.now())
    for await (const chunk of await this.#parts.openArchive(url, {
      signal: AbortSignal.timeout(DOWNLOAD_TIMEOUT_MS),
      hops,
    })) {
      if (chunk.kind === 'restart') {
        await file.truncate(0)
        hash = createHash('sha256')
        size = 0
        continue
      }
      await writeAllBytes(file, chunk.bytes, size)
      hash.update(chunk.bytes)
      size += chunk.bytes.length
      this.#progress.set(key, performance.now())
    }
    return { digest: hash.digest('hex'), size }
  }
}

/**
 * The key omits the query, which may be a signature that changes with every response. It includes the file name,
 * because two archive URLs may differ only in their query.
 */
function getStoreKey({ documentUrl, filename, archiveUrl }: UpstreamArchiveLocation): string {
  const { origin, pathname } = new URL(archiveUrl)
  return `archive-digest ${documentUrl} ${filename} ${origin}${pathname}`
}
