import { setTimeout as sleep } from 'node:timers/promises'
import type { Deadline } from '../../../base/concurrency/deadline.ts'
import { MirrorError } from '../../../base/errors.ts'
import { formatPlatform, type Platform } from '../../../terraform/protocol/platform.ts'
import type { ProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import type { ListedVersion } from '../../../terraform/protocol/provider-versions.ts'
import type { PlatformClaim, ReleaseClaim } from '../../../terraform/protocol/release-claim.ts'
import type { AuthenticatedRelease } from '../../../terraform/verify/authenticate-release.ts'
import { formatPackageName, type PackageId } from '../../cache/item-name.ts'
import type { ProviderUpstream, ReleaseQuery } from '../../upstream/provider-upstream.ts'

/** If the origin publishes a release while it is being fetched, all of it is fetched again, up to this many times. */
const MAX_ATTEMPTS = 3
const PAUSE_MS = 200

/** What fetching all documents again needs at least. */
const RESERVE_MS = 2_000
/** If one document takes longer than this, another one is requested too. */
const HEDGE_MS = 2_500
const MAX_HEDGES = 3

/** Where the documents of one version are fetched from. */
export interface DocumentsRequest {
  readonly upstream: ProviderUpstream
  readonly address: ProviderAddress
  readonly listed: ListedVersion
  /** From when this fires, one complete platform is enough. */
  readonly patience: AbortSignal
  readonly deadline: Deadline
  readonly signal: AbortSignal
  readonly hops: readonly string[]
  readonly authenticate: (claim: ReleaseClaim) => Promise<AuthenticatedRelease>
}

/**
 * Fetches one document that is enough to know all platforms with their digests; undefined if none is. If the origin does not
 * respond soon, other documents are requested too, because a single one may hang.
 */
export async function fetchAnyDocument(
  request: DocumentsRequest,
  platforms: readonly Platform[],
): Promise<AuthenticatedRelease | undefined> {
  const finished = new AbortController()
  const signal = AbortSignal.any([request.signal, finished.signal])
  const responses: Promise<AuthenticatedRelease | undefined>[] = []
  try {
    for (const platform of byPopularity(platforms).slice(0, MAX_HEDGES)) {
      const deferred = platforms.filter((other) => !isSamePlatform(other, platform))
      responses.push(fetchDocuments({ ...request, signal }, [platform], { deferred }))
      const late = sleep(HEDGE_MS, 'late' as const, { signal, ref: false })
      const first = await Promise.race([...responses, late.catch(() => undefined)])
      if (first !== 'late') return first && knowsAll(first, platforms) ? first : undefined
    }
    const first = await Promise.race(responses)
    return first && knowsAll(first, platforms) ? first : undefined
  } finally {
    finished.abort()
    for (const response of responses) response.catch(() => undefined)
  }
}

/** Most clients run on Linux, so the document for it is needed anyway. */
function byPopularity(platforms: readonly Platform[]): Platform[] {
  const isUsual = ({ os, arch }: Platform): boolean => os === 'linux' && arch === 'amd64'
  return [...platforms.filter(isUsual), ...platforms.filter((platform) => !isUsual(platform))]
}

/** True if every platform is known, and SHA256SUMS names no others, whose documents would have to be fetched. */
function knowsAll({ packages, unanswered, filenames }: AuthenticatedRelease, platforms: readonly Platform[]): boolean {
  const known = new Set(platforms.map(formatPlatform))
  const named = [...filenames.keys()].map((filename) => ARCHIVE_NAME.exec(filename)?.[1])
  const hasOthers = named.some((name) => name !== undefined && !known.has(name))
  return packages.length > 0 && !hasOthers && unanswered.every(({ inferred }) => inferred !== undefined)
}

const ARCHIVE_NAME = /_([a-z0-9]+_[a-z0-9]+)\.zip$/

/**
 * Fetches the documents of `platforms`. The release is authenticated as if the origin had not responded for `deferred`.
 * Documents, SHA256SUMS and signature belong together: if they seem to come from two releases, all are fetched again,
 * unless the checksums are `stored` ones.
 */
export async function fetchDocuments(
  { upstream, address, listed, patience, deadline, signal, hops, authenticate }: DocumentsRequest,
  platforms: readonly Platform[],
  {
    extend = false,
    deferred = [],
    stored,
  }: Partial<Pick<ReleaseQuery, 'extend' | 'stored'>> & { deferred?: readonly Platform[] } = {},
): Promise<AuthenticatedRelease> {
  const { spelling } = listed
  const later = deferred.map((platform) => deferredClaim({ address, version: listed.version, platform }))
  for (let attempt = 1; ; attempt++) {
    const claim = await upstream.release({ address, spelling, platforms, extend, stored, patience }, { signal, hops })
    const authenticated = await authenticate({ ...claim, platforms: [...claim.platforms, ...later] })
    if (stored !== undefined) return authenticated
    const hasTimeForMore = deadline.remainingMs() > RESERVE_MS && !signal.aborted
    if (!authenticated.mayBeMixed || attempt === MAX_ATTEMPTS || !hasTimeForMore) return authenticated
    await sleep(PAUSE_MS * attempt)
  }
}

function deferredClaim(id: PackageId): PlatformClaim {
  const { hostname: host } = id.address
  const message = `${formatPackageName(id)}: its metadata was not fetched yet`
  const error = new MirrorError('UPSTREAM_TIMEOUT', message, { host })
  return { kind: 'failed', platform: id.platform, error, isDeferred: true }
}

/** True if both are the same. */
export function isSamePlatform(a: Platform, b: Platform): boolean {
  return a.os === b.os && a.arch === b.arch
}
