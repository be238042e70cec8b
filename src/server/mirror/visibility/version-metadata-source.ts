import type { JsonObject } from '../../../base/json.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import type { UpstreamRequestContext } from '../../upstream/provider-upstream.ts'
import type { ProviderReleaseRecord } from '../providers/release-record.ts'
import type { RequestContext } from '../request-context.ts'
import type { CachedVersionListState, OriginVersionList } from '../version-list-cache.ts'

/** What the origin and the cache know about the versions of one address. Policies do not apply here. */
export interface VersionMetadataSource {
  peekList(): Promise<CachedVersionListState<OriginVersionList>>
  /** See `VersionListCache.getVersion`. */
  getListed(version: Version, context: RequestContext): Promise<{ readonly spelling: string }>
  /** True if the files of this version can no longer change, because a copy was cached. */
  isCached(version: Version): Promise<boolean>
  /** The registry's description of a version; undefined if the origin is sealed. */
  fetchDetails(spelling: string, request: UpstreamRequestContext): Promise<JsonObject> | undefined
  /** Only for unsigned kinds: when the first copy of a version was cached, as an ISO date. */
  findFirstCachedAt?(version: Version): Promise<string | undefined>
  /** Only for signed kinds: the recorded releases among these versions. */
  findReleases?(versions: readonly Version[]): Promise<Map<Version, ProviderReleaseRecord | undefined>>
  /** Only for signed kinds. See `ProviderReleaseCache.get`. */
  getRelease?(version: Version, context: RequestContext): Promise<ProviderReleaseRecord>
}
