import { isMirrorError } from '../../base/errors.ts'
import type { ModuleFileTreeEntry } from '../../terraform/module-archive/module-tree.ts'
import type { DirectoryLinks } from '../../terraform/protocol/directory-links.ts'
import type { Sha256 } from '../../terraform/protocol/package-hash.ts'
import type { RepositoryAddress } from '../../terraform/protocol/repository-address.ts'

/** Starts the names of the tags with which a copy keeps commits reachable. The origin does not have them. */
export const RETENTION_TAG_PREFIX = 'terramirror-kept/'

/** What Gitea and GitLab say over ssh about a repository that is missing, or that the key may not read. */
const HIDDEN_OVER_SSH = /cannot find repository|not authorized to read|could not be found or you don't have permission/i

/** True if a host has deleted a repository or denies access, which look alike. Git's 403 is reported as a 401. */
export function isDeniedByGitHost(error: unknown): boolean {
  if (!isMirrorError(error)) return false
  if (error.is('UPSTREAM_STATUS')) return [401, 404].includes(error.fields.upstreamStatus)
  if (error.is('UPSTREAM_INVALID')) return HIDDEN_OVER_SSH.test(error.fields.reason)
  return error.is('MODULE_NOT_FOUND')
}

/** The release tags of a repository with their commits. A release tag never moves once it was seen. */
export type ReleaseTagCommits = ReadonlyMap<string, string>

/** A release tag that the origin has moved or deleted. */
export interface MovedTag {
  readonly tag: string
  /** The commit that clients get. Undefined if neither the origin nor the mirror has it anymore. */
  readonly cached: string | undefined
  /** Undefined if the origin deleted the tag. */
  readonly offered: string | undefined
}

export interface RepositoryUpdateOptions {
  /** The release tags that were seen before. */
  readonly releases: ReleaseTagCommits
  /** A release tag that may follow its origin this time. */
  readonly accepted?: string | undefined
  /** Limits that to one commit. See `ReplaceOptions`. */
  readonly offer?: string | undefined
  /** Also fetched, if the origin has them: full ids of commits on no branch, and refs like `refs/pull/7/head`. */
  readonly wanted?: readonly string[] | undefined
  /** Gets the address that the origin redirects to, even if it is not followed; undefined if there is no redirect. */
  readonly onListed?: (renamedTo: RepositoryAddress | undefined) => Promise<void>
  /** Records release tags after their commits are fetched, and before clients see them. Returns the tags in effect. */
  readonly freeze: (releases: ReleaseTagCommits) => Promise<ReleaseTagCommits>
  readonly signal: AbortSignal
}

export interface RepositoryUpdateResult {
  /** False if every ref stayed as it was. */
  readonly isChanged: boolean
  readonly releases: ReleaseTagCommits
  readonly moved: readonly MovedTag[]
  /** The release tags that the copy has and the remote lacks. Unlike `moved`, they raise no alert. */
  readonly deleted?: readonly MovedTag[]
  /** True if the copy has a release tag that the remote has moved or deleted. */
  readonly hasChangedRelease?: boolean
  /** The full names of refs that do not follow the origin, because their names conflict with release tags. */
  readonly overruled: readonly string[]
  /** Tags that followed a move at the origin, such as `v1` and `latest`. */
  readonly followed: readonly MovedTag[]
  /** For an import: the branches and tags that stay, because the bundle has them in an older state. */
  readonly ahead?: readonly string[]
  /** True if neither the copy nor its remote has a pinned commit. */
  readonly lacksPinned?: boolean
  /** True if the remote is another mirror, which marked its refs as stale. */
  readonly isStale?: boolean
}

/** All branches and tags of a repository as one file. Unlike a directory, it cannot carry configuration or hooks. */
export interface GitBundleInfo {
  readonly digest: Sha256
  /** Bytes. */
  readonly size: number
  /** The default branch, such as `refs/heads/main`. The file itself does not name it. */
  readonly head?: string | undefined
  /** When the origin was seen with these refs, in milliseconds since 1970. Bundles of older releases have no date. */
  readonly seenAt?: number | undefined
  /** Replaces `seenAt` for single refs, by their full names. `HEAD` dates the choice of the default branch. */
  readonly refDates?: Readonly<Record<string, number>> | undefined
}

/** What a ref of a module source stands for in a copy. */
export interface ResolvedGitRef {
  /** The full name of a branch or tag, or else the ID of the commit. */
  readonly ref: string
  readonly commit: string
  /** When the origin was last seen with it, in ISO 8601. */
  readonly seenAt?: string | undefined
  /** True if it was requested as the default branch. */
  readonly isDefault?: boolean | undefined
}

/** The refs that pin sets record for a repository, oldest first. Those of the exported sets win. */
export interface PinnedRefsForExport {
  readonly own: readonly ResolvedGitRef[]
  readonly all: readonly ResolvedGitRef[]
}

/** `isInClone` is false if a new clone cannot check it out, such as a pull request's ref or a commit on no branch. */
export type GitRefLookupResult = ResolvedGitRef & { readonly isInClone: boolean }

/** The refs of a bundle. */
export interface GitBundleRefs extends Pick<GitBundleInfo, 'head' | 'seenAt' | 'refDates'> {
  /** The commits of `HEAD` and of all refs, by their full names. */
  readonly refs: Readonly<Record<string, string>>
  /** Identifies the refs and the default branch. The bytes of two bundles can differ even so. */
  readonly refsDigest: string
}

/** A bundle in a temporary file. Disposing deletes the file. */
export interface TemporaryGitBundle extends GitBundleInfo, GitBundleRefs, AsyncDisposable {
  read(): AsyncIterable<Uint8Array>
}

/** A bundle from elsewhere. Its digest is not checked yet. */
export interface IncomingGitBundle extends GitBundleInfo {
  /** As in `GitBundleRefs`. Exports of 1.0 do not record it. */
  readonly refsDigest?: string | undefined
  /** True if it stays in a seed file, where bytes that are not needed are not checked. */
  readonly isInPlace?: boolean | undefined
  /**
   * Gets its branches, moving tags and `HEAD` with their commits, if the copy keeps a newer state of them. The copy
   * then has those commits too, as if the bundle had arrived first.
   */
  readonly onOutranked?: ((refs: [name: string, commit: string][]) => void) | undefined
  /** Passes its bytes to `save`. */
  receive(save: (bytes: Iterable<Uint8Array> | AsyncIterable<Uint8Array>) => Promise<void>): Promise<void>
}

/** A directory that stands for a commit of another repository. */
export interface GitSubmodule {
  readonly path: string
  /** As in `.gitmodules`, so it may be relative. */
  readonly url: string
  readonly commit: string
}

/** The files of a commit by path, with links replaced by their targets. The caller disposes of it. */
export interface CommitTree extends AsyncDisposable {
  readonly files: ReadonlyMap<string, ModuleFileTreeEntry>
  readonly directoryLinks: DirectoryLinks
  /** Those that clients fetch, which excludes any with `update = none`. */
  readonly submodules: readonly GitSubmodule[]
}

export interface RepositoryIntegrityCheckOptions {
  readonly signal: AbortSignal
  /** Awaited after each chunk that was read. */
  readonly onBytes?: (count: number) => Promise<void>
}

/** A request of git's smart protocol for reading. */
export interface UploadPackRequest {
  /** Undefined requests the list of refs. */
  readonly body: Uint8Array | undefined
  /** The header `Git-Protocol`, such as `version=2`. */
  readonly protocol: string | undefined
  /** Ends git. */
  readonly signal: AbortSignal
}

/** A complete copy, as it is on the disk. */
export interface StoredGitRepository {
  readonly address: RepositoryAddress
  /** Disk blocks. */
  readonly bytes: number
  /** Milliseconds since 1970. */
  readonly usedAt: number
  /** When a branch or tag last changed here. */
  readonly changedAt: number
}

/** Tracks the health of git hosts. Methods never throw. */
export interface RepositoryHealthRecorder {
  repositoryFetched(address: RepositoryAddress): void
  repositoryFailed(address: RepositoryAddress, error: unknown, isCached: boolean): void
  repositoryRemoved(address: RepositoryAddress): void
}

/** Bare copies of git repositories on the disk. */
export interface GitRepositoryStore {
  /** Lists every complete copy, and deletes the remains of incomplete copies. */
  list(): AsyncIterable<StoredGitRepository>

  /** Marks a copy as used now, and measures its size. Undefined if there is no copy. */
  touch(address: RepositoryAddress): Promise<StoredGitRepository | undefined>

  /** Deletes a copy. Responses that are being sent from it may fail. */
  delete(address: RepositoryAddress): Promise<void>

  /** True if there is a complete copy. */
  has(address: RepositoryAddress): Promise<boolean>

  /**
   * Fetches what the copy lacks, or clones the repository if there is no copy. Release tags stay at their commits, and
   * all other refs follow the origin. A pinned commit that loses its branch gets a tag. Only one update or import of a
   * copy may run at a time.
   * @throws MirrorError `MODULE_NOT_FOUND`, `UPSTREAM_*`, `STORAGE_*`, errors of `freeze`, or the reason of the signal
   */
  update(address: RepositoryAddress, options: RepositoryUpdateOptions): Promise<RepositoryUpdateResult>

  /**
   * Like `update`, but from a bundle. The bundle may be older than the copy, so refs are not deleted, and move only if
   * the bundle is newer. Every commit that loses its branch gets a tag.
   * @throws MirrorError `CHECKSUM_MISMATCH`, `MODULE_INVALID`, `UPSTREAM_TOO_LARGE`, `STORAGE_*`, or the reason of the
   *   signal
   */
  import(
    address: RepositoryAddress,
    bundle: IncomingGitBundle,
    options: RepositoryUpdateOptions,
  ): Promise<RepositoryUpdateResult>

  /**
   * Does what `import` would, without running git, if the copy is intact and has exactly what the last import of the
   * same refs left. Only its date changes. Otherwise returns false, and does not read the bundle.
   * @throws MirrorError `CHECKSUM_MISMATCH`, or the reason of the signal
   */
  repeatImport(address: RepositoryAddress, bundle: IncomingGitBundle, signal: AbortSignal): Promise<boolean>

  /**
   * Bundles a copy, with branches and moving tags at their `pinned` commits. Undefined if it has no commits. The caller
   * disposes of the bundle.
   * @throws MirrorError `STORAGE_*`
   */
  export(
    address: RepositoryAddress,
    signal: AbortSignal,
    pinned?: PinnedRefsForExport,
  ): Promise<TemporaryGitBundle | undefined>
  /** The refs that `export` would bundle. */
  readExportRefs(
    address: RepositoryAddress,
    signal: AbortSignal,
    pinned?: PinnedRefsForExport,
  ): Promise<GitBundleRefs | undefined>
  /** The subset of `commits` that the copy has, even if no ref leads to them. */
  findCommits(address: RepositoryAddress, commits: readonly string[], signal: AbortSignal): Promise<Set<string>>
  /** The paths of the files and submodules that differ between two commits. */
  diff(address: RepositoryAddress, commits: readonly [string, string], signal: AbortSignal): Promise<string[]>
  /** The commits that a bundle of a copy would name, by the full names of their refs. */
  commits(address: RepositoryAddress, signal: AbortSignal): Promise<ReadonlyMap<string, string>>
  /** The default branch, such as `refs/heads/main`. */
  head(address: RepositoryAddress, signal: AbortSignal): Promise<string | undefined>

  /** The commit of a tag, a branch or a short id; without `ref`, of the default branch. Undefined if there is none. */
  resolve(
    address: RepositoryAddress,
    ref: string | undefined,
    signal: AbortSignal,
  ): Promise<GitRefLookupResult | undefined>

  /**
   * Opens the files of a commit.
   * @throws MirrorError `MODULE_INVALID`
   */
  open(address: RepositoryAddress, commit: string, signal: AbortSignal): Promise<CommitTree>

  /** True if all packs match their checksums, and no object of a branch or tag is missing. */
  isIntact(address: RepositoryAddress, options: RepositoryIntegrityCheckOptions): Promise<boolean>

  /**
   * Repacks a copy with many packs, because each fetch adds one and many are slow. Drops a copy with a damaged pack, so
   * that the next update clones it again. Clients are served meanwhile.
   */
  runMaintenance(address: RepositoryAddress, signal: AbortSignal): Promise<void>

  /**
   * Serves a request from the copy. The response ends with an error if git fails. Returns undefined if the client
   * requests an object that the copy lacks. If git finds the copy damaged, it is dropped, so that the next update
   * clones it again.
   * @throws MirrorError `REQUEST_INVALID`, `GIT_UNAVAILABLE`
   */
  serveUploadPack(
    address: RepositoryAddress,
    request: UploadPackRequest,
  ): Promise<AsyncIterable<Uint8Array> | undefined>
}
