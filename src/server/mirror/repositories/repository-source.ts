import type { MirrorError } from '../../../base/errors.ts'
import { formatRepositoryAddress, type RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import type {
  GitRepositoryStore,
  IncomingGitBundle,
  MovedTag,
  ReleaseTagCommits,
  RepositoryUpdateOptions,
  RepositoryUpdateResult,
} from '../../upstream/git-repository-store.ts'
import { type AllowedUpstreamSources, notCachedError } from '../upstreams.ts'
import type { FrozenTagStore } from './frozen-tags.ts'
import type { RepositoryRenameStore } from './renames.ts'
import type { RepositoryDiskSpaceTracker } from './repository-space.ts'

/** Why a repository is fetched. */
export interface RepositoryFetchRequest {
  /** Operators and jobs wait until the result is stored everywhere; clients do not. */
  readonly by: 'client' | 'operator'
  /** A release tag that may follow its origin. */
  readonly accepted?: string | undefined
  readonly offer?: string | undefined
  readonly wanted?: RepositoryUpdateOptions['wanted']
}

/**
 * Where copies and their frozen tags come from: the origin alone, or also the bucket of a fleet. The caller changes one
 * repository by one call at a time. Errors are those of `GitRepositoryStore`, `NOT_CACHED` and `BUCKET_*`.
 */
export interface RepositorySyncStrategy {
  /** Creates a missing copy without querying the origin, if that is possible. */
  restore?(address: RepositoryAddress, signal: AbortSignal): Promise<void>
  /** Carries out a purge that an operator ordered at another replica. */
  sync?(address: RepositoryAddress): Promise<void>
  /** Waits until this replica knows the pins that were just set at others. */
  syncPins?(): Promise<void>
  /** Gives other replicas the tags and the bundle of a copy, if they lack them. */
  publish?(address: RepositoryAddress, signal: AbortSignal): Promise<void>
  /** True if other replicas may have a copy. */
  isShared?(address: RepositoryAddress): Promise<boolean>
  /**
   * The paths of a host's repositories on any replica. Empty during a bucket outage, unless `isRequired`.
   * @throws MirrorError `BUCKET_*`
   */
  listShared?(host: string, options: { readonly isRequired: boolean }): Promise<string[]>
  /** The frozen tags that the next update here will use. During a bucket outage, those of this replica. */
  readSharedReleases?(address: RepositoryAddress): Promise<ReleaseTagCommits>
  /** The moved and deleted tags that any replica has noticed. Empty during a bucket outage. */
  listSharedMoves?(address: RepositoryAddress): Promise<MovedTag[]>
  /** Replaces the usual lifetime of refs and 404s. */
  readonly freshForMs?: number
  /** Throws unless clients may have the copy. `failure` is that of the last fetch. */
  assertOffered?(address: RepositoryAddress, failure: MirrorError | undefined, isStale: boolean): Promise<void>
  fetch(
    address: RepositoryAddress,
    request: RepositoryFetchRequest,
    signal: AbortSignal,
  ): Promise<RepositoryUpdateResult>
  import(address: RepositoryAddress, bundle: IncomingGitBundle, signal: AbortSignal): Promise<RepositoryUpdateResult>
  /** Deletes the copy, and with `forget` its frozen tags. Returns the freed bytes. */
  purge(address: RepositoryAddress, options: { readonly forget: boolean }): Promise<number>
}

export interface RepositorySyncStrategyParts {
  readonly gitStore: GitRepositoryStore
  readonly space: RepositoryDiskSpaceTracker
  readonly tags: FrozenTagStore
  readonly renames: RepositoryRenameStore
  readonly sources: AllowedUpstreamSources
}

/** The source of a single mirror. */
export function createOriginRepositorySyncStrategy({
  gitStore,
  space,
  tags,
  renames,
  sources,
}: RepositorySyncStrategyParts): RepositorySyncStrategy {
  const optionsFor = async (address: RepositoryAddress, signal: AbortSignal): Promise<RepositoryUpdateOptions> => ({
    releases: await tags.read(address),
    freeze: (releases) => tags.write(address, releases).then(() => releases),
    onListed: (renamedTo) => renames.write(address, renamedTo),
    signal,
  })
  return {
    async fetch(address, { accepted, offer, wanted }, signal) {
      if (sources.isSealed(address.host)) throw notCachedError(formatRepositoryAddress(address))
      return await gitStore.update(address, { ...(await optionsFor(address, signal)), accepted, offer, wanted })
    },
    import: async (address, bundle, signal) =>
      await gitStore.import(address, bundle, await optionsFor(address, signal)),
    async purge(address, { forget }) {
      const bytes = await space.delete(address)
      if (forget) await tags.forget(address)
      return bytes
    },
  }
}
