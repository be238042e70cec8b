import { posix } from 'node:path'
import { LRUCache } from 'lru-cache'
import { ConcurrencyLimit } from '../../../base/concurrency/concurrency-limit.ts'
import { SingleFlight } from '../../../base/concurrency/single-flight.ts'
import type { Log } from '../../../base/log.ts'
import { type LfsPointer, LfsPointerFinder } from '../../../terraform/hcl/lfs-pointers.ts'
import { listPublishedDirectories } from '../../../terraform/hcl/module-configuration.ts'
import { scanModuleOrLibrary } from '../../../terraform/hcl/module-requirements.ts'
import { createRequirementScan, type InitRequirements } from '../../../terraform/hcl/requirement-scan.ts'
import {
  createInMemorySourceFileSystem,
  getSourceTreeParentPath,
  joinSourceTreePath,
  type SourceDirectory,
  SourceTree,
} from '../../../terraform/hcl/source-tree.ts'
import { DEFAULT_REGISTRIES } from '../../../terraform/protocol/default-registry.ts'
import type { Sha256 } from '../../../terraform/protocol/package-hash.ts'
import { formatModuleVersionId, type ModuleVersionId } from '../../cache/item-name.ts'
import type { BlobStore } from '../../store/blob-store.ts'
import type { RecordStore } from '../../store/record-store.ts'
import { readHclFilesFromModuleArchive, UnreadableArchive } from './configuration-files.ts'
import {
  currentCachedModuleCallsSchema,
  MODULE_READER_STAMP,
  type ModuleDependencySummary,
  ModuleWalksRecord,
  summarizeModuleDependencies,
} from './module-calls.ts'
import type { ModuleRecord } from './module-record.ts'

export interface ModuleCallsReaderParts {
  readonly records: RecordStore
  readonly blobs: BlobStore
  readonly shutdown: AbortSignal
  readonly log: Log
}

/** The configuration files of a cached module. `path` is the directory of its root. */
export interface CachedModuleHclFiles extends SourceDirectory {
  /** The directories that the module publishes: its root, and each directory in `modules/`. */
  readonly published: readonly string[]
  /** All directories with configuration files, relative to its root. */
  readonly directories: readonly string[]
  /** Of all configuration files, in characters. */
  readonly length: number
  readonly pointers?: readonly LfsPointer[]
}

/** The part of a record that leads to a module's files. */
export type ReadableModule = Pick<ModuleRecord, 'address' | 'version' | 'state'>

/** Reads the configuration files of cached modules. A summary for listings is recorded as `calls/DIGEST`. */
export class ModuleCallsReader {
  readonly #parts: ModuleCallsReaderParts
  readonly #known = new LRUCache<
    string,
    { readonly subfolder: string; readonly calls: ModuleDependencySummary | null }
  >({
    max: 1_000,
  })
  readonly #reading = new SingleFlight<ModuleDependencySummary | null>()
  /** One archive at a time, because unpacking keeps the CPU busy, and clients come first. */
  readonly #limit = new ConcurrencyLimit(1)

  constructor(parts: ModuleCallsReaderParts) {
    this.#parts = parts
  }

  /**
   * Unpacks a module's configuration files into memory. Null if the archive is unreadable, undefined if not cached.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async open({ address, version, state }: ReadableModule): Promise<CachedModuleHclFiles | null | undefined> {
    const { blobs, shutdown, log } = this.#parts
    await using blob = await blobs.open(state.digest)
    if (blob === undefined) return undefined
    try {
      const lfs = new LfsPointerFinder()
      const texts = await this.#limit.run(() =>
        readHclFilesFromModuleArchive(blob, shutdown, { onOther: (file) => lfs.add(file) }),
      )
      return {
        ...toModuleFiles(texts, `${address} ${version}`, state.subfolder),
        pointers: await lfs.list(texts.values()),
      }
    } catch (error) {
      if (!(error instanceof UnreadableArchive)) throw error
      log.warn({ digest: state.digest, reason: error.message }, 'could not read what a module calls')
      return null
    }
  }

  /**
   * What Terraform installs for the published directories of a cached module. Null if the files cannot be read.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async read(record: ModuleRecord): Promise<ModuleDependencySummary | null> {
    const { digest, subfolder } = record.state
    const known = this.#known.get(digest)
    if (known?.subfolder === subfolder) return known.calls
    return await this.#reading.run(`${digest} ${subfolder}`, () => this.#load(record)).done
  }

  /** Like `read`, for the configuration files of a version that is not cached. Records nothing. */
  summarize(texts: ReadonlyMap<string, string | undefined>, id: ModuleVersionId): Promise<ModuleDependencySummary> {
    return this.#summarize(toModuleFiles(texts, formatModuleVersionId(id), ''))
  }

  /** @throws MirrorError `STORAGE_FAILED` */
  async readWalks(digest: Sha256): Promise<ModuleWalksRecord> {
    const stored = await this.#parts.records.get(['walks', digest])
    return ModuleWalksRecord.safeParse(stored).data ?? { ...MODULE_READER_STAMP, directories: {}, walks: {} }
  }

  /** Never rejects, because the record only saves time. */
  async writeWalks(digest: Sha256, record: ModuleWalksRecord): Promise<void> {
    const { records, log } = this.#parts
    await records
      .put(['walks', digest], record)
      .catch((err) => log.warn({ digest, err }, 'could not record what a module calls'))
  }

  /**
   * Deletes the records for an archive. Earlier versions also wrote `tofu-calls`.
   * @throws MirrorError `STORAGE_FAILED`
   */
  async forget(digest: Sha256): Promise<void> {
    this.#known.delete(digest)
    for (const kind of ['calls', 'tofu-calls', 'walks']) await this.#parts.records.delete([kind, digest])
  }

  async #load(record: ModuleRecord): Promise<ModuleDependencySummary | null> {
    const { records } = this.#parts
    const { digest, subfolder } = record.state
    let stored = currentCachedModuleCallsSchema.safeParse(await records.get(['calls', digest])).data
    if (stored?.subfolder !== subfolder) {
      const files = await this.open(record)
      if (files === undefined) return null
      stored = { ...MODULE_READER_STAMP, subfolder, calls: files && (await this.#summarize(files)) }
      await records.put(['calls', digest], stored)
    }
    this.#known.set(digest, stored)
    return stored.calls
  }

  async #summarize({ tree, published }: CachedModuleHclFiles): Promise<ModuleDependencySummary> {
    const { shutdown: signal } = this.#parts
    const entries: InitRequirements[] = []
    for (const path of published) {
      const scan = createRequirementScan({ client: 'terraform', defaultOrigin: DEFAULT_REGISTRIES.terraform, signal })
      await scanModuleOrLibrary({ tree, path }, scan)
      entries.push(scan.requirements)
    }
    return summarizeModuleDependencies(entries)
  }
}

function toModuleFiles(
  texts: ReadonlyMap<string, string | undefined>,
  name: string,
  subfolder: string,
): CachedModuleHclFiles {
  const path = joinSourceTreePath('', subfolder)
  const tree = new SourceTree({ ...createInMemorySourceFileSystem(texts), describe: (file) => `${name} //${file}` })
  const all = [...new Set([...texts.keys()].map(getSourceTreeParentPath))]
  const directories = all.map((each) => posix.relative(`/${path}`, `/${each}`)).filter((each) => !each.startsWith('..'))
  const length = [...texts.values()].reduce<number>((sum, text = '') => sum + text.length, 0)
  return { tree, path, published: listPublishedDirectories(path, texts.keys()), directories, length }
}
