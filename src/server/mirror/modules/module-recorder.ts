import { SerialByKey } from '../../../base/concurrency/serial-by-key.ts'
import { MirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import { formatModuleAddress } from '../../../terraform/protocol/module-address.ts'
import { escapeSubfolder } from '../../../terraform/protocol/module-source.ts'
import { assertSha256 } from '../../../terraform/protocol/package-hash.ts'
import type { PendingBlobs } from '../../cache/inventory/pending-blobs.ts'
import { formatModuleName, type ModuleId } from '../../cache/item-name.ts'
import type { BlobStore } from '../../store/blob-store.ts'
import type { ModuleTree } from '../../upstream/module-upstream.ts'
import type { CachedModules } from './cached-modules.ts'
import type { Judge } from './module-change.ts'
import type { FleetModules } from './module-fleet.ts'
import type { ModuleRecord, ModuleState } from './module-record.ts'

const MAX_EARLIER_STATES = 5
/** By how much `withEscapedCopy` may multiply the files of a module. */
const MAX_COPIES = 5

export interface ModuleRecorderParts {
  readonly cachedModules: CachedModules
  readonly pending: PendingBlobs
  readonly blobs: BlobStore
  /** Undefined without other replicas. */
  readonly fleet?: FleetModules | undefined
  readonly now: () => number
  readonly log: Log
}

/** The files of a module version, and what its record says about them. */
export interface ModuleFiles extends Pick<ModuleState, 'source' | 'subfolder'> {
  readonly open: () => Promise<ModuleTree>
}

/** How files are packed. */
export interface Packing {
  /** Throws if these files must not be cached. */
  readonly judge: Judge
  /** Keeps the blob of the archive from being deleted. The caller disposes of it after writing the record. */
  readonly kept: DisposableStack
  readonly signal: AbortSignal
}

/** What a new record is made from. */
export interface RecordedChange {
  readonly spelling: string
  /** By default, that of `before`. */
  readonly tieOrder?: ModuleRecord['tieOrder']
  readonly state: ModuleState
  /** The record at the time when `state` was checked. */
  readonly before: ModuleRecord | undefined
  /** States that clients may still request, the newest first. */
  readonly earlier: readonly ModuleState[]
}

/** Stores modules: one archive with all files, then the record. */
export class ModuleRecorder {
  readonly #parts: ModuleRecorderParts
  readonly #keeping = new SerialByKey()

  constructor(parts: ModuleRecorderParts) {
    this.#parts = parts
  }

  /** Packs the files into a blob. @throws MirrorError `MODULE_INVALID`, `STORAGE_*`; what `open` and `judge` throw */
  async pack(
    id: ModuleId,
    { open, source, subfolder }: ModuleFiles,
    { judge, kept, signal }: Packing,
  ): Promise<ModuleState> {
    const { blobs, pending, now, log } = this.#parts
    // Before the tree is opened: if the disk is full, nothing is downloaded for it.
    await using incoming = await blobs.create()
    await using tree = await open()
    if (tree.notes.length > 0)
      log.warn({ module: formatModuleName(id), notes: tree.notes }, 'skipped an entry in a module')
    assertDirectory(id, tree, subfolder)
    // Loaded when it is first needed.
    const { packModule } = await import('./module-archive.ts')
    const { revision } = tree
    const files = withEscapedCopy(tree.files, subfolder)
    const { tarDigest, unpackedBytes } = await packModule({ files }, incoming, signal)
    judge({ tarDigest, digest: incoming.digest(), revision })
    kept.use(await pending.keep([incoming.digest()]))
    const { digest, size } = await incoming.commit()
    return {
      digest: assertSha256(digest),
      size,
      tarDigest: assertSha256(tarDigest),
      unpackedBytes,
      files: files.size,
      source,
      revision,
      subfolder,
      cachedAt: new Date(now()).toISOString(),
    }
  }

  /**
   * Writes the record. If the record has changed since `before`, an operator has replaced it meanwhile, and it stays.
   * @throws MirrorError `STORAGE_*`
   */
  keep(
    id: ModuleId,
    { spelling, state, before, earlier, tieOrder = before?.tieOrder }: RecordedChange,
  ): Promise<ModuleRecord> {
    const { cachedModules, fleet } = this.#parts
    return this.#keeping.run(formatModuleName(id), async () => {
      const record: ModuleRecord = {
        format: 1,
        address: formatModuleAddress(id.address),
        version: id.version,
        spelling,
        ...(tieOrder && { tieOrder }),
        state,
        earlier: earlier.filter(({ digest }) => digest !== state.digest).slice(0, MAX_EARLIER_STATES),
      }
      if (fleet !== undefined) return await fleet.keep(id, record, before)
      const current = await cachedModules.find(id)
      if (current !== undefined && current.state.digest !== before?.state.digest) return current
      await cachedModules.save(id, record)
      return record
    })
  }
}

/** The first copy wins, so it must be one that clients can use: the registry may still correct its location. */
function assertDirectory(id: ModuleId, { files }: ModuleTree, subfolder: string): void {
  const paths = [...files.keys()]
  if (subfolder === '' || paths.some((path) => path.startsWith(`${subfolder}/`))) return
  const reason = `its location names the directory ${JSON.stringify(subfolder)}, which is not in it`
  throw new MirrorError('MODULE_INVALID', `${formatModuleName(id)}: ${reason}`, { reason })
}

/**
 * Adds a copy of the module's directory under the name that clients look for, if that differs: `my%20dir` beside `my dir`.
 * Parent directories with such names are copied whole, so that relative paths in the module keep working. The result is
 * sorted, and applying this twice changes nothing: an import packs the files again.
 */
function withEscapedCopy(files: ModuleTree['files'], subfolder: string): ModuleTree['files'] {
  const names = subfolder.split('/')
  const escaped = names.map(escapeSubfolder)
  let all = [...files]
  for (const [depth, name] of names.entries()) {
    if (name === escaped[depth]) continue
    const from = [...escaped.slice(0, depth), name, ''].join('/')
    const to = [...escaped.slice(0, depth + 1), ''].join('/')
    all = all.filter(([path]) => !`${path}/`.startsWith(to))
    for (const [path, file] of all.filter(([path]) => path.startsWith(from)))
      all.push([to + path.slice(from.length), file])
    if (all.length > MAX_COPIES * files.size) {
      const reason = 'too many directories in its subdirectory have spaces or other special characters in their names'
      throw new MirrorError('MODULE_INVALID', `the module's files are rejected: ${reason}`, { reason })
    }
  }
  return new Map(all.sort(([a], [b]) => (a < b ? -1 : 1)))
}
