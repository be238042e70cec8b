import { createHash } from 'node:crypto'
import { ConcurrencyLimit } from '../../base/concurrency/concurrency-limit.ts'
import { SingleFlight } from '../../base/concurrency/single-flight.ts'
import { getErrorMessage, isMirrorError, MirrorError } from '../../base/errors.ts'
import type { Log } from '../../base/log.ts'
import { dispatchByItemKind } from '../../terraform/protocol/item-address.ts'
import { parseSha256OrThrow } from '../../terraform/protocol/package-hash.ts'
import type { CachedItem } from '../cache/inventory/cached-item.ts'
import type { CacheInventory } from '../cache/inventory/inventory.ts'
import { parseItemName } from '../cache/item-name.ts'
import type { PinSetStore } from '../cache/pins/pin-set-store.ts'
import type { AllowedUpstreamSources } from '../mirror/upstreams.ts'
import type { OperationsByItemKind } from '../operations/kinds/kind.ts'
import type { BlobHoldTracker } from '../store/blob-holds.ts'
import type { BlobStat, OpenBlobHandle } from '../store/blob-store.ts'
import { EvictionSafeBlobStore } from '../store/eviction-safe-blob-store.ts'
import type { SeedArchives } from '../store/seed-archives.ts'
import type { BlobRecheckResult, VerifyingBlobStore } from '../store/verifying-blob-store.ts'
import { type ExportIndex, indexExport } from './export-index.ts'
import { type FileRange, listSeedFiles, type SeedFile, SeedFileReader, statSeedFile } from './files.ts'

const MAX_COPIES = 4

export interface SeedBlobStoreParts {
  /** The setting `seed`. */
  readonly path: string
  readonly checked: VerifyingBlobStore
  readonly holds: BlobHoldTracker
  readonly inventory: CacheInventory
  readonly pins: Pick<PinSetStore, 'isPinned'>
  readonly shutdown: AbortSignal
  readonly log: Log
}

/**
 * The blob store with `seedInPlace`. An archive that is in a seed file counts as stored, and is copied when it is first
 * opened. The files are not trusted: only the cache's records say which archives exist, and what their bytes are.
 */
export class SeedBlobStore extends EvictionSafeBlobStore implements SeedArchives {
  /** Set once the use cases exist, which are built on this store. */
  mirror: { readonly kinds: OperationsByItemKind; readonly sources: AllowedUpstreamSources } | undefined
  readonly #parts: SeedBlobStoreParts
  readonly #copies = new SingleFlight<void>()
  readonly #copyLimit = new ConcurrencyLimit(MAX_COPIES)
  readonly #scanLimit = new ConcurrencyLimit(1)
  #files: readonly (SeedFile & Pick<ExportIndex, 'sha256' | 'archives'>)[] = []

  constructor(parts: SeedBlobStoreParts) {
    super(parts.checked, parts.holds)
    this.#parts = parts
  }

  /** Makes the archives of a file available, so that `scan` need not index it again. */
  add(file: SeedFile, { sha256, archives }: ExportIndex): Promise<void> {
    return this.#scanLimit.run(async () => {
      this.#files = [...this.#files.filter(({ path }) => path !== file.path), { ...file, sha256, archives }]
    })
  }

  /**
   * Finds the archives in new and changed files, and returns the `sha256` of each index. A file that cannot be read has
   * no archives; its import reports why.
   */
  scan(): Promise<{ indexed: string[]; hasFailed: boolean }> {
    return this.#scanLimit.run(async () => {
      let hasFailed = false
      const fail = (): undefined => {
        hasFailed = true
      }
      const files = []
      for (const path of (await listSeedFiles(this.#parts.path).catch(fail))?.paths ?? []) {
        const file = await statSeedFile(path).catch(fail)
        if (file === undefined) continue
        const known = this.#files.find((each) => each.path === path && each.version === file.version)
        const index = known ?? (await indexExport(file, this.#parts.shutdown).catch(fail))
        if (index !== undefined) files.push({ ...file, sha256: index.sha256, archives: index.archives })
      }
      this.#files = files
      return { indexed: files.map(({ sha256 }) => sha256), hasFailed }
    })
  }

  override async stat(digest: string): Promise<BlobStat | undefined> {
    const stored = await super.stat(digest)
    const [found] = stored === undefined && this.#parts.holds.isUsed(digest) ? this.#locate(digest) : []
    return found
      ? { digest, size: found.size, diskBytes: 0, modifiedAt: 0, fingerprint: '', seedFile: found.file.path }
      : stored
  }

  override async open(digest: string): Promise<OpenBlobHandle | undefined> {
    return (await super.open(digest)) ?? (await this.#tryCopy(digest).then(() => super.open(digest)))
  }

  override async localFile(digest: string): Promise<(AsyncDisposable & { readonly path: string }) | undefined> {
    return (await super.localFile(digest)) ?? (await this.#tryCopy(digest).then(() => super.localFile(digest)))
  }

  async copy(digest: string): Promise<void> {
    if (await super.stat(digest)) return
    const { shutdown, log } = this.#parts
    await this.#copies.run(digest, async () => {
      // Another copy may have ended since.
      if (await super.stat(digest)) return
      await this.#withArchive(digest, async (item, { file, size }, bytes) => {
        const id = parseItemName(item.name)
        if (id === undefined || this.mirror === undefined) return
        const operations = dispatchByItemKind(this.mirror.kinds, id)
        await this.#copyLimit.run(() => operations.copyFromSeed(id, { size, bytes }, shutdown))
        log.info({ item: item.name, file: file.path }, 'copied an archive from the seed')
      })
    }).done
  }

  /**
   * Like `VerifyingBlobStore.recheck`, but hashes an archive in its seed file if it has not been copied.
   * @throws the same errors as `copy`
   */
  async recheck(digest: string, onBytes: (count: number) => Promise<void>): Promise<BlobRecheckResult> {
    let result = await this.#parts.checked.recheck(digest, onBytes)
    if (result.verdict !== 'missing') return result
    await this.#withArchive(digest, async (_item, { size }, bytes) => {
      for await (const chunk of bytes) await onBytes(chunk.length)
      result = { verdict: 'sound', size }
    })
    return result
  }

  /** A pinned item must outlive its seed file. Logs each archive that cannot be copied. */
  async copyPinned(): Promise<void> {
    const { inventory, pins, shutdown } = this.#parts
    await inventory.whenComplete(shutdown)
    for (const { name, digest } of inventory.all()) if (pins.isPinned(name)) await this.#tryCopy(digest)
  }

  idle(): Promise<void> {
    return this.#copies.idle()
  }

  /** To the readers of a store, a damaged archive is a missing one. */
  async #tryCopy(digest: string): Promise<void> {
    if (this.#locate(digest).length === 0) return
    await this.copy(digest).catch((err: unknown) => {
      this.#parts.shutdown.throwIfAborted()
      this.#parts.log.error({ err }, 'could not copy an archive from the seed')
    })
  }

  #locate(digest: string): (FileRange & { readonly file: SeedFile })[] {
    return this.#files.flatMap((file) => {
      const range = file.archives.get(digest)
      return range === undefined ? [] : { ...range, file }
    })
  }

  /** Tries each file that has the archive. `bytes` throws instead of ending if the archive is damaged. */
  async #withArchive(
    digest: string,
    use: (item: CachedItem, found: FileRange & { file: SeedFile }, bytes: AsyncIterable<Buffer>) => Promise<void>,
  ): Promise<void> {
    const { path, inventory, shutdown } = this.#parts
    await inventory.whenComplete(shutdown)
    const item = inventory.ownersOf(parseSha256OrThrow(digest)).find((each) => each.digest === digest)
    if (item === undefined) return
    await this.scan()
    let failure: unknown
    for (const found of this.#locate(digest).filter(({ size }) => size === item.size)) {
      try {
        await using reader = new SeedFileReader(found.file, shutdown)
        return await use(item, found, verified(reader.read(found), digest, item.name))
      } catch (error) {
        shutdown.throwIfAborted()
        if (!isMirrorError(error)) throw error
        const message = `${found.file.path}: cannot copy ${item.name}: ${getErrorMessage(error)}`
        failure ??= error.is('REQUEST_INVALID', 'CONFIGURATION')
          ? unreadable(message)
          : Object.assign(error, { message })
      }
    }
    if (failure !== undefined) throw failure
    if (this.mirror?.sources.canFetch(item.name.replace(/\/.*/, ''))) return
    throw unreadable(`${path}: no complete export in the seed has ${item.name} anymore; restore the file that had it`)
  }
}

async function* verified(bytes: AsyncIterable<Buffer>, expected: string, filename: string): AsyncGenerator<Buffer> {
  const hash = createHash('sha256')
  for await (const chunk of bytes) {
    hash.update(chunk)
    yield chunk
  }
  const actual = hash.digest('hex')
  if (actual === expected) return
  const message = `it is damaged; copy the export again. Its SHA-256 is ${actual} instead of ${expected}`
  throw new MirrorError('CHECKSUM_MISMATCH', message, { filename, expected, actual })
}

function unreadable(message: string): MirrorError {
  return new MirrorError('STORAGE_FAILED', message, { operation: 'read' })
}
