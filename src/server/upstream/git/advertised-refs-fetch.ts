import { isMirrorError } from '../../../base/errors.ts'
import type { Log } from '../../../base/log.ts'
import type { OriginClient } from '../http-client.ts'
import { formatGitUserAgent } from './git-environment.ts'
import { parseRefAdvertisement } from './ref-advertisement.ts'

/** Git starts only after this time if a host hangs, so it is a small part of what clients wait for an update. */
const TIMEOUT_MS = 2_000
/** About 30,000 refs. Parsing more would delay other requests. */
const MAX_BYTES = 2_000_000
const MEDIA_TYPE = 'application/x-git-upload-pack-advertisement'

/** The refs of a repository at its host. */
export interface RemoteRefListing {
  /** As `git ls-remote --symref` prints them. */
  readonly listing: string
  /** See `RepositoryUpdateResult.isStale`. */
  readonly isStale: boolean
}

export interface AdvertisedRefsRequest {
  /** The repository's https URL. */
  readonly url: URL
  readonly authorization: string | undefined
  readonly userAgent: string
  /** The most that git may download. */
  readonly maxBytes: number
  readonly signal: AbortSignal
  readonly log: Log
}

/**
 * Lists refs with a single GET, which git's protocol version 0 allows. Undefined after a redirect, an error, or any
 * response that is not a complete list.
 * @throws the reason of the signal
 */
export async function fetchAdvertisedRefs(
  client: Pick<OriginClient, 'fetchMetadata'>,
  { url, authorization, userAgent, maxBytes, signal, log }: AdvertisedRefsRequest,
): Promise<RemoteRefListing | undefined> {
  try {
    const response = await client.fetchMetadata({
      url: `${url.href}/info/refs?service=git-upload-pack`,
      accept: '*/*',
      hostHeaders: {
        'user-agent': formatGitUserAgent(userAgent),
        // As git does, for caching proxies.
        pragma: 'no-cache',
        ...(authorization !== undefined && { authorization }),
      },
      // Otherwise the client would repeat some rejected requests without the login.
      trusted: true,
      isSentOnce: true,
      maxRedirects: 0,
      maxBytes: Math.min(maxBytes, MAX_BYTES),
      hops: [],
      signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]),
    })
    if (response.status !== 200 || response.mediaType !== MEDIA_TYPE) return undefined
    const listing = parseRefAdvertisement(response.body)
    return listing === undefined ? undefined : { listing, isStale: response.isStale === true }
  } catch (error) {
    signal.throwIfAborted()
    if (!isMirrorError(error)) throw error
    // Git may now wait out the limit for minutes, so the log says why at once.
    const level = error.is('UPSTREAM_RATE_LIMITED') ? 'warn' : 'debug'
    log[level]({ host: url.host, code: error.code }, error.message)
    return undefined
  }
}
