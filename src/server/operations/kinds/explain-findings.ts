import type { ExplainFinding } from '../../../admin-api/explain.ts'
import { settledWithin } from '../../../base/concurrency/deadline.ts'
import { isMirrorError, type MirrorError } from '../../../base/errors.ts'
import type { AllowedUpstreamSources } from '../../mirror/upstreams.ts'

const BUCKET_WAIT_MS = 1_500

type FindingLabel = Pick<ExplainFinding, 'about' | 'part'>

/** The label of a finding about one of several parts, such as the archive for `linux_amd64`. */
export function createExplainFindingLabel(kind: 'platform' | 'archive' | 'tag', name: string): FindingLabel {
  return { about: `${kind} ${name}`, part: { kind, name } }
}

/** `at` is in milliseconds since 1970. */
export function errorToExplainFinding(topic: FindingLabel, error: MirrorError, at?: number): ExplainFinding {
  const { upstreamUrl } = error.fields as { upstreamUrl?: unknown }
  return {
    ...topic,
    verdict: verdictOf(error),
    text: error.message,
    code: error.code,
    ...(typeof upstreamUrl === 'string' && upstreamUrl !== '' ? { upstreamUrl } : {}),
    ...(at === undefined ? {} : { at: new Date(at).toISOString() }),
  }
}

/** An outage hides nothing: it only makes the response stale. */
function verdictOf(error: MirrorError): ExplainFinding['verdict'] {
  if (error.code.endsWith('_NOT_FOUND') || error.is('NO_PROVIDER_SERVICE', 'NO_MODULE_SERVICE', 'NOT_CACHED')) {
    return 'missing'
  }
  if (error.is('RELEASE_CHANGED')) return 'changed'
  if (error.is('ORIGIN_NOT_ALLOWED')) return 'hidden'
  if (/^(?:UPSTREAM|STORAGE)_/.test(error.code) && !error.is('UPSTREAM_REFUSED')) return 'stale'
  return 'refused'
}

/** Where a mirror gets what it has not cached. A sealed replica still has its fleet's bucket. */
export type FetchSource = 'origin' | 'bucket' | 'none'

export function getFetchSource(
  sources: Pick<AllowedUpstreamSources, 'isSealed' | 'canFetch'>,
  host: string,
): FetchSource {
  if (!sources.isSealed(host)) return 'origin'
  return sources.canFetch(host) ? 'bucket' : 'none'
}

const NOT_CACHED: Readonly<Record<FetchSource, string>> = {
  origin: 'Not cached: the mirror fetches it when the first client requests it.',
  bucket: 'Not cached at this replica: clients get it if the bucket has it.',
  none: 'Not cached: clients cannot install it. Import it, or warm it while online.',
}

/** Reports that an archive is not cached, and what happens when a client requests it. */
export function createNotCachedFinding(topic: FindingLabel, source: FetchSource): ExplainFinding {
  return { ...topic, verdict: 'missing', text: NOT_CACHED[source] }
}

/** Finds the versions that an operator has removed from an in-house origin. */
export interface UnpublishedVersionLookup {
  /** Takes `ADDRESS VERSION`. */
  isUnpublished(name: string): Promise<boolean>
}

export const UNPUBLISHED_VERSION_FINDING: ExplainFinding = {
  about: 'archive',
  verdict: 'missing',
  text: 'It was unpublished, so clients cannot install it. Its version number stays reserved: publish a new version instead.',
}

/** Says how a damaged or lost file is replaced. */
export function getDamagedCacheFileRemedy(source: FetchSource): string {
  return source === 'none'
    ? 'import it again from an export without --after, because a sealed mirror fetches nothing'
    : 'it is fetched again on the next request'
}

/** The result of `lookup`, or false if a fleet's bucket does not give it soon. Items are explained in an outage too. */
export async function isKnownAsRepublished(lookup: Promise<boolean>): Promise<boolean> {
  if (!(await settledWithin(lookup, BUCKET_WAIT_MS))) return false
  return await lookup.catch((error: unknown) => {
    if (isMirrorError(error) && error.code.startsWith('BUCKET_')) return false
    throw error
  })
}

const MAX_NAMED_VERSIONS = 10

/** Lists the newest versions, and counts the rest. `versions` must be in ascending order. */
export function formatNewestVersions(versions: readonly string[]): string {
  const older = versions.length - MAX_NAMED_VERSIONS
  return `${versions.slice(-MAX_NAMED_VERSIONS).join(', ')}${older > 0 ? ` and ${older} older` : ''}`
}
