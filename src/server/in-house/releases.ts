import type { UnpublishRemoval } from '../../admin-api/publish.ts'
import type { ItemVersion } from '../../terraform/protocol/item-address.ts'
import type { ModuleAddress } from '../../terraform/protocol/module-address.ts'
import type { Sha256 } from '../../terraform/protocol/package-hash.ts'
import type { Platform } from '../../terraform/protocol/platform.ts'
import type { ProviderAddress } from '../../terraform/protocol/provider-address.ts'
import type { Version } from '../../terraform/protocol/versions/version.ts'
import type { ModuleFileTree } from '../upstream/module-upstream.ts'

/** The zip of one platform. */
export interface InHouseProviderPackage {
  readonly platform: Platform
  readonly filename: string
  readonly size: number
  /** As the release's SHA256SUMS states it, or computed if there is none. */
  digest(): Promise<Sha256>
  read(): AsyncIterable<Buffer>
  /** Why the zip cannot be unpacked. Slow. Only for a file that no SHA256SUMS lists. */
  findDamage?(): Promise<string | undefined>
}

/** One version of an in-house provider. Its signature and digests are not verified. */
export interface InHouseProviderRelease {
  readonly version: Version
  /** Milliseconds since 1970. */
  readonly publishedAt: number
  /** The time in the mirror's signature, if the store has fixed it for all replicas. */
  readonly signedAt?: number
  readonly protocols: readonly string[]
  /** Empty if the version has files, but none that can be served. */
  readonly packages: readonly InHouseProviderPackage[]
  readonly sums: Buffer | undefined
  readonly signature: Buffer | undefined
  /**
   * The error if the mirror is denied access, so that it has no packages. The version stays listed, or clients would
   * install an older version.
   */
  readonly denied?: Error
}

/** One version of an in-house module. */
export interface InHouseModuleRelease {
  readonly version: Version
  /** Milliseconds since 1970. */
  readonly publishedAt: number
  /** False while it is being copied, or if it is damaged. */
  readonly isComplete: boolean
  /** The size of its files or its archive, in bytes. Missing if finding it would take another request. */
  readonly size?: number | undefined
  /** The error if the mirror is denied access. `isComplete` is then false, but the version stays listed. */
  readonly denied?: Error | undefined
  /**
   * The caller disposes of the tree.
   * @throws MirrorError `MODULE_INVALID`, `STORAGE_*`
   */
  open(signal: AbortSignal): Promise<ModuleFileTree>
}

/** The releases of one origin, each version once. Methods throw `MirrorError` or system errors. */
export interface InHouseReleaseSource {
  providers(address: ProviderAddress): Promise<InHouseProviderRelease[]>
  modules(address: ModuleAddress): Promise<InHouseModuleRelease[]>
}

/** A source that can be published to. Adding is atomic and durable, and returns false if someone else was first. */
export interface InHouseReleaseStore extends InHouseReleaseSource {
  /** `files` are the paths of all files of the release. */
  addProvider(address: ProviderAddress, release: InHouseProviderRelease, files: readonly string[]): Promise<boolean>
  /** `archive` is the path of a `.tar.gz`. */
  addModule(address: ModuleAddress, version: Version, archive: string): Promise<boolean>
}

/** Which files of a version to delete. */
export interface InHouseReleaseRemovalScope {
  /** Files that were added later stay. Milliseconds since 1970; infinite for an operator's command. */
  readonly before: number
  /** The digests of its archives, including those that `find` returned before an interrupted removal. */
  readonly digests: readonly Sha256[]
}

/** Deletes the files of versions from a store. Removal is idempotent. Methods throw `MirrorError` or system errors. */
export interface InHouseReleaseRemover {
  /** `places` are human-readable locations. */
  find(item: ItemVersion): Promise<{ places: string[]; digests: Sha256[] }>
  remove(item: ItemVersion, scope: InHouseReleaseRemovalScope): Promise<UnpublishRemoval>
}

/** Something wrong with a file of an origin. */
export interface InHouseFileProblem {
  /** Relative to the origin's directory. */
  readonly path: string
  /**
   * - `rejected`: the file is not served.
   * - `partial`: its version is served with a part missing.
   * - `unusable`: it is served, but fails in clients.
   * - `advice`: everything is served.
   */
  readonly level: 'rejected' | 'partial' | 'unusable' | 'advice'
  /** Continues a sentence that begins with the path. */
  readonly text: string
  /** A complete sentence. */
  readonly remedy: string
  /** True if the mirror is denied access to the path. */
  readonly isDenied?: boolean
}

/** Receives a problem each time it is found. */
export type InHouseFileProblemReporter = (problem: InHouseFileProblem) => void

/** The problem with its remedy, as one line. */
export function formatInHouseFileProblem({ path, text, remedy }: InHouseFileProblem): string {
  return `${path} ${text}. ${remedy}`
}
