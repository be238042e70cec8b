import type { ModuleLimits, ModuleTree } from '../../../terraform/module-archive/module-tree.ts'
import type { ModuleLocation } from '../../../terraform/protocol/module-location.ts'
import type { RemoteModuleSource } from '../../../terraform/protocol/module-source.ts'
import type { GitRepositories } from '../git/git-repositories.ts'
import type { OriginClient } from '../http-client.ts'
import type { UpstreamRequest } from '../provider-upstream.ts'
import { openHttpArchive } from './http-archive.ts'
import { followLocation } from './location-pages.ts'
import type { Workspaces } from './workspace.ts'

/** The caller closes all of these. */
export interface ModuleSourcesParts {
  readonly client: OriginClient
  readonly git: GitRepositories
  readonly workspaces: Workspaces
  readonly limits: ModuleLimits
}

/** Fetches the files of modules from where an origin says they are: git repositories and archives. */
export class ModuleSources {
  readonly #parts: ModuleSourcesParts

  constructor(parts: ModuleSourcesParts) {
    this.#parts = parts
  }

  /**
   * Follows a location that names a page instead of the files.
   * @throws MirrorError `UPSTREAM_*`, `MODULE_SOURCE_REFUSED`
   */
  follow(location: ModuleLocation, request: UpstreamRequest): Promise<ModuleLocation> {
    return followLocation(location, this.#parts.client, request)
  }

  /** Implements `ModuleUpstream.open`. */
  open({ source, withOriginToken }: ModuleLocation, request: UpstreamRequest): Promise<ModuleTree> {
    if (source.kind === 'git') return this.#parts.git.open(source, request.signal)
    return openHttpArchive(source, this.#parts, { ...request, trusted: withOriginToken })
  }

  /** Implements `ModuleUpstream.currentCommit`. */
  async currentCommit(source: RemoteModuleSource, { signal }: UpstreamRequest): Promise<string | undefined> {
    return source.kind === 'git' ? await this.#parts.git.currentCommit(source, signal) : undefined
  }
}
