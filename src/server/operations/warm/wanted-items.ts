import type { LockedProvider } from '../../../terraform/hcl/lock-file.ts'
import type { Origin, Reading } from '../../../terraform/hcl/needs.ts'
import type { ModuleAddress } from '../../../terraform/protocol/module-address.ts'
import type { Platform } from '../../../terraform/protocol/platform.ts'
import type { ProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import type { RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import type { NotCovered } from '../jobs/job.ts'
import type { WantedVersion } from './wanted-version.ts'

/** The platforms to fetch; `all` means every published one. */
export type Platforms = readonly Platform[] | 'all'

/** One version of a provider or program, to be chosen by its constraint. */
export interface WantedProvider {
  readonly address: ProviderAddress
  readonly wanted: WantedVersion
  readonly platforms: Platforms
  /** Missing if the request names it. */
  readonly origin?: Origin
}

/** A provider version in a lock file. */
export type Lock = LockedProvider & Origin

export interface WantedModule {
  readonly address: ModuleAddress
  readonly wanted: WantedVersion
  /** The called directory of the module; undefined means its root and every published submodule. */
  readonly subfolder: string | undefined
}

export interface WantedRepository {
  /** For messages, without secrets. */
  readonly source: string
  readonly address: RepositoryAddress
  /** Undefined for the default branch. */
  readonly ref?: string | undefined
  /** True if the source sets `depth`. */
  readonly isShallow?: boolean
  /** Undefined for a git submodule, which clients fetch even if none of its directories is called. */
  readonly subfolder: string | undefined
}

/** A root configuration or single module, for one client. The whole tree uses one version of each provider. */
export type CallTree =
  /** `reading` has the requirements of the root and its local modules. */
  | { readonly reading: Reading; readonly root: string }
  | { readonly reading: Reading; readonly module: WantedModule | WantedRepository }

/** A parsed warm request. Nothing has been looked up yet. */
export interface WantedItems {
  readonly providers: readonly WantedProvider[]
  /** From the lock files that were given on their own. */
  readonly locked: readonly Lock[]
  readonly trees: readonly CallTree[]
  /** True if the request names its clients, so that no other needs to be served. */
  readonly namesClients: boolean
  /** What the sender of the request could not read. */
  readonly notCovered: readonly Gap[]
  /** Applies to everything except `providers`, which have their own. */
  readonly platforms: Platforms
  readonly followModules: boolean
  /** False if the clients leave Git LFS files as pointers. */
  readonly needsLfs: boolean
}

/** `isExtra` has the same meaning as in `RequirementLocation`. */
export type Gap = NotCovered & { readonly isExtra?: boolean | undefined }
