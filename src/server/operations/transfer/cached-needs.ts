import { posix } from 'node:path'
import { LRUCache } from 'lru-cache'
import { each } from '../../../base/concurrency/each.ts'
import type { Log } from '../../../base/log.ts'
import { once } from '../../../base/once.ts'
import { kindOfFile } from '../../../terraform/hcl/file-names.ts'
import { startReading } from '../../../terraform/hcl/needs.ts'
import { joinPath, parentOf } from '../../../terraform/hcl/source-tree.ts'
import type { Client } from '../../../terraform/protocol/client-configuration.ts'
import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import { formatModuleAddress } from '../../../terraform/protocol/module-address.ts'
import { formatProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import {
  findRepositoryCall,
  formatRepositoryAddress,
  type RepositoryAddress,
} from '../../../terraform/protocol/repository-address.ts'
import { DEFAULT_REF } from '../../../terraform/protocol/warm-source.ts'
import type { ModuleId } from '../../cache/item-name.ts'
import { originCall } from '../../mirror/call.ts'
import type { ModuleFiles } from '../../mirror/modules/module-calls-reader.ts'
import type { ModuleRecord } from '../../mirror/modules/module-record.ts'
import type { Modules } from '../../mirror/modules/modules.ts'
import type { CommitFiles } from '../../mirror/repositories/commit-files.ts'
import { notCached } from '../../mirror/upstreams.ts'
import type { View } from '../../mirror/view.ts'
import { repositoryNotServed } from '../../mirror/view.ts'
import type { FoundRef } from '../../upstream/repository-copies.ts'
import type { RepositoryOperations } from '../repositories/repository-operations.ts'
import type { Want } from '../wanted/want.ts'
import { Coverage } from '../warm/coverage.ts'
import { ModuleWalk, type ModuleWalkParts } from '../warm/module-walk.ts'
import type { Refusal } from '../warm/outcomes.ts'
import type { WantedModule, WantedRepository } from '../warm/wanted-items.ts'
import { type WantedVersion, wantedByAll } from '../warm/wanted-version.ts'
import type { WarmWork } from '../warm/warm-work.ts'
import { WarmedRefs } from '../warm/warmed-refs.ts'
import type { AvailableVersions } from './available-versions.ts'

/** How many modules and commits keep their parsed files in memory. */
const MAX_OPEN = 50

/** Something that another transfer can bring. `version` is a constraint or a ref. */
export type Missing = Pick<Want, 'address' | 'version' | 'platform' | 'directory'>

/** What `init` needs for one module call, with all that it calls. */
export interface CallNeeds {
  /** By full address. */
  readonly providers: ReadonlyMap<string, WantedVersion>
  /** The modules and git refs that are not available. */
  readonly missing: readonly Missing[]
  /** Other failures, such as a source that is not mirrored, by the item that failed. */
  readonly failures: ReadonlyMap<string, Refusal>
  /** Sentences about what could not be followed. */
  readonly problems: readonly string[]
}

/** What clients got before an import, by address: each ref with its commit, or each version. */
export type EarlierChoices = ReadonlyMap<string, ReadonlyMap<string, string>>

interface ReadOptions {
  readonly client: Client
  /** The commit of the repository, or the digest of a module that follows a branch. */
  readonly state: string
  /** Nested calls prefer these. */
  readonly earlier?: EarlierChoices | undefined
}

export interface CachedNeedsParts extends Pick<ModuleWalkParts, 'calls'> {
  readonly modules: Pick<Modules, 'find' | 'get'>
  /** Undefined if no git repositories are served. */
  readonly repositories?: RepositoryOperations | undefined
  readonly defaultOrigin: Hostname
  readonly view: View
  readonly log: Log
}

/** Walks modules like `warm` on a sealed mirror: it picks among the available versions, and updates no repository. */
export class CachedNeeds {
  readonly #parts: CachedNeedsParts
  readonly #available: AvailableVersions
  readonly #signal: AbortSignal
  readonly #modules = new LRUCache<string, Promise<ModuleFiles | null | undefined>>({ max: MAX_OPEN })
  readonly #commits = new LRUCache<string, Promise<CommitFiles>>({ max: MAX_OPEN })
  readonly #refs = new Map<string, Promise<FoundRef | undefined>>()

  constructor(parts: CachedNeedsParts, available: AvailableVersions, signal: AbortSignal) {
    this.#parts = parts
    this.#available = available
    this.#signal = signal
  }

  /**
   * Lists a module's directories that have configuration files.
   * @throws the same errors as `ModuleService.get`
   */
  async listDirectories(id: ModuleId, digest: string): Promise<readonly string[]> {
    const record = await this.#findRecord(id, digest)
    return (record && (await this.#open(record)))?.directories ?? []
  }

  /**
   * Lists the directories whose configuration files differ between two commits, including in submodules.
   * @throws GitFailed, MirrorError
   */
  async listChangedDirectories(address: RepositoryAddress, commits: readonly [string, string]): Promise<string[]> {
    const paths = (await this.#parts.repositories?.diff(address, commits, this.#signal)) ?? []
    const directories = [
      ...new Set(paths.filter((path) => kindOfFile(posix.basename(path)) === 'module').map(parentOf)),
    ]
    const sides = await Promise.all(commits.map((commit) => this.#openCommit(address, commit)))
    for (const files of sides) await files.preload(directories)
    for (const path of paths) {
      const [from, to] = sides.map(({ tree }) => findRepositoryCall(tree.files.submoduleSource?.(path) ?? ''))
      if (from?.ref === undefined) continue
      // The walk reports a submodule or a commit that is missing.
      const inner = await this.listChangedDirectories(from.address, [from.ref, to?.ref ?? from.ref]).catch(() => [])
      directories.push(path, ...inner.map((directory) => joinPath(path, directory)))
    }
    return [...new Set(directories)]
  }

  /** @throws the reason of the signal */
  async read(module: WantedModule | WantedRepository, options: ReadOptions): Promise<CallNeeds> {
    const { client, state } = options
    const { defaultOrigin, log } = this.#parts
    const signal = this.#signal
    const missing: Missing[] = []
    const failures = new Map<string, Refusal>()
    const work: WarmWork = {
      signal,
      log,
      coverage: new Coverage({ trees: [], notCovered: [] }),
      refs: new WarmedRefs(),
      each: (items, visit) => each(items, { concurrency: 1, signal }, visit),
      recordFailure: (item, failure) => void (failure.code === 'NOT_CACHED' || failures.set(item, failure)),
      repository: async () => true,
      module: (id) => this.#findRecord(id, state),
      packages: async () => undefined,
    }
    const parts = this.#walkParts(module, options, missing)
    const trees = await new ModuleWalk(parts, { work, follows: true, needsLfs: true }).walk([
      { module, reading: startReading({ client, defaultOrigin, signal }) },
    ])
    const required = trees.flatMap((tree) => tree.unlocked())
    return {
      providers: new Map(required.map(({ address, wanted }) => [formatProviderAddress(address), wantedByAll(wanted)])),
      missing,
      failures,
      problems: work.coverage.report(new Map()).notCovered.map(({ reason }) => reason),
    }
  }

  #walkParts(top: object, { state, earlier }: ReadOptions, missing: Missing[]): ModuleWalkParts {
    const { repositories } = this.#parts
    const failAsMissing = (item: Missing): never => {
      missing.push(item)
      throw notCached(item.address)
    }
    return {
      calls: { open: (record) => this.#open(record) },
      versionResolver: {
        module: async ({ address: parsed, wanted, subfolder }) => {
          const address = formatModuleAddress(parsed)
          const matching = this.#available.versionsOf(address, wanted.constraint)
          const newest = matching.findLast((version) => earlier?.get(address)?.has(version)) ?? matching.at(-1)
          return newest ?? failAsMissing({ address, version: wanted.text, directory: subfolder })
        },
      },
      repositories: repositories && {
        ...repositories,
        findOutage: async () => undefined,
        findCommit: async (address, call, signal) => {
          const repository = formatRepositoryAddress(address)
          const { ref = DEFAULT_REF, subfolder } = call
          const commit = call === top ? state : earlier?.get(repository)?.get(ref)
          const found = commit
            ? { ref, commit, isInClone: true }
            : await once(this.#refs, `${repository} ${ref}`, () => repositories.findCachedCommit(address, ref, signal))
          return found
            ? { ...found, repository }
            : failAsMissing({ address: repository, version: ref, directory: subfolder })
        },
        openFiles: (address, { commit }) => this.#openCommit(address, commit),
      },
    }
  }

  /** The module may be only in a fleet's bucket, or in an in-house directory. */
  async #findRecord(id: ModuleId, digest: string | undefined): Promise<ModuleRecord | undefined> {
    const { modules, view } = this.#parts
    if ((await modules.find(view, id)) === undefined) await modules.get(view, id, originCall(this.#signal))
    const record = await modules.find(view, id)
    return record && { ...record, state: record.earlier.find((state) => state.digest === digest) ?? record.state }
  }

  #openCommit(address: RepositoryAddress, commit: string): Promise<CommitFiles> {
    const open = () =>
      this.#parts.repositories?.openFiles(address, { ref: commit, commit }, this.#signal) ??
      Promise.reject(repositoryNotServed(address))
    return once(this.#commits, `${formatRepositoryAddress(address)} ${commit}`, open)
  }

  #open(record: ModuleRecord): Promise<ModuleFiles | null | undefined> {
    return once(this.#modules, `${record.address} ${record.version} ${record.state.digest}`, () =>
      this.#parts.calls.open(record),
    )
  }
}
