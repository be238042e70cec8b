import type { JsonObject } from '../../base/json.ts'
import type { ModuleFileTree } from '../../terraform/module-archive/module-tree.ts'
import type { ModuleAddress } from '../../terraform/protocol/module-address.ts'
import type { ModuleDownloadLocation } from '../../terraform/protocol/module-location.ts'
import type { ModuleVersionList } from '../../terraform/protocol/module-versions.ts'
import type { UpstreamRequestContext } from './provider-upstream.ts'

export type {
  ModuleCommitOrDigest,
  ModuleFileTree,
  ModuleFileTreeEntry,
  ModuleSizeLimits,
} from '../../terraform/module-archive/module-tree.ts'

/**
 * A source of modules. The registry says where a version's files are, and they are fetched from there. An error counts
 * as "not found" only if the registry itself says that something does not exist.
 */
export interface ModuleUpstream {
  /**
   * All versions that the registry lists. Unreadable ones are omitted and reported.
   * @throws MirrorError `MODULE_NOT_FOUND`, `NO_MODULE_SERVICE`, `UPSTREAM_*`
   */
  versions(address: ModuleAddress, request: UpstreamRequestContext): Promise<ModuleVersionList>

  /**
   * Descriptive details of a version, such as its date. Installation needs none of them.
   * @throws MirrorError `VERSION_NOT_FOUND` (also if the registry serves no details), `NO_MODULE_SERVICE`, `UPSTREAM_*`
   */
  details(address: ModuleAddress, spelling: string, request: UpstreamRequestContext): Promise<JsonObject>

  /**
   * Where the files of a version are. `spelling` is the version as the registry lists it.
   * @throws MirrorError `VERSION_NOT_FOUND`, `NO_MODULE_SERVICE`, `MODULE_SOURCE_REFUSED`, `UPSTREAM_*`
   */
  locate(address: ModuleAddress, spelling: string, request: UpstreamRequestContext): Promise<ModuleDownloadLocation>

  /**
   * Fetches the files. The caller disposes of the tree. The signal is the only time limit.
   * @throws MirrorError `MODULE_SOURCE_REFUSED`, `MODULE_INVALID`, `CHECKSUM_MISMATCH`, `UPSTREAM_*`, `STORAGE_*`
   */
  open(location: ModuleDownloadLocation, request: UpstreamRequestContext): Promise<ModuleFileTree>

  /**
   * The commit that a git source points to now, without fetching files; undefined for sources that cannot move
   * (archives, fixed commits).
   * @throws MirrorError `UPSTREAM_*`
   */
  currentCommit(location: ModuleDownloadLocation, request: UpstreamRequestContext): Promise<string | undefined>
}
