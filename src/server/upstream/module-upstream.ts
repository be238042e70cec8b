import type { JsonObject } from '../../base/json.ts'
import type { ModuleTree } from '../../terraform/module-archive/module-tree.ts'
import type { ModuleAddress } from '../../terraform/protocol/module-address.ts'
import type { ModuleLocation } from '../../terraform/protocol/module-location.ts'
import type { ModuleVersions } from '../../terraform/protocol/module-versions.ts'
import type { UpstreamRequest } from './provider-upstream.ts'

export type {
  ModuleFile,
  ModuleLimits,
  ModuleRevision,
  ModuleTree,
} from '../../terraform/module-archive/module-tree.ts'

/**
 * Where modules come from: the registry says where the files of a version are, and they are fetched from there. Only if
 * the registry itself says that something does not exist, the error is one that `isNotFound` recognizes.
 */
export interface ModuleUpstream {
  /**
   * All versions that the registry lists. Unreadable ones are omitted and reported.
   * @throws MirrorError `MODULE_NOT_FOUND`, `NO_MODULE_SERVICE`, `UPSTREAM_*`
   */
  versions(address: ModuleAddress, request: UpstreamRequest): Promise<ModuleVersions>

  /**
   * What the registry tells people about a version, such as its date. Installing needs none of it.
   * @throws MirrorError `VERSION_NOT_FOUND`, also if the registry has no such documents; `NO_MODULE_SERVICE`, `UPSTREAM_*`
   */
  details(address: ModuleAddress, spelling: string, request: UpstreamRequest): Promise<JsonObject>

  /**
   * Where the files of a version are, in the spelling that the registry lists.
   * @throws MirrorError `VERSION_NOT_FOUND`, `NO_MODULE_SERVICE`, `MODULE_SOURCE_REFUSED`, `UPSTREAM_*`
   */
  locate(address: ModuleAddress, spelling: string, request: UpstreamRequest): Promise<ModuleLocation>

  /**
   * Fetches the files. The caller disposes of the tree. The signal is the only time limit.
   * @throws MirrorError `MODULE_SOURCE_REFUSED`, `MODULE_INVALID`, `CHECKSUM_MISMATCH`, `UPSTREAM_*`, `STORAGE_*`
   */
  open(location: ModuleLocation, request: UpstreamRequest): Promise<ModuleTree>

  /**
   * The commit that a git source points to now, without fetching files; undefined for sources that cannot move
   * (archives, fixed commits).
   * @throws MirrorError `UPSTREAM_*`
   */
  currentCommit(location: ModuleLocation, request: UpstreamRequest): Promise<string | undefined>
}
