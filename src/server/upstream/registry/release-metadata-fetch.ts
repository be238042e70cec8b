import { isMirrorError, MirrorError } from '../../../base/errors.ts'
import { redactUrl } from '../../../base/redaction.ts'
import { type ProviderDownloadMetadata, parseDownloadMetadata } from '../../../terraform/protocol/download-metadata.ts'
import { formatPlatform, type Platform } from '../../../terraform/protocol/platform.ts'
import type {
  OriginPlatformMetadataResult,
  UnverifiedChecksums,
  UnverifiedRelease,
} from '../../../terraform/protocol/unverified-release.ts'
import { extractOriginErrorMessage } from '../http/origin-error-message.ts'
import { isWebPage, webPageError } from '../http/web-page.ts'
import type { OriginClient, UpstreamMetadataResponse } from '../http-client.ts'
import type { UpstreamProviderReleaseQuery, UpstreamRequestContext } from '../provider-upstream.ts'
import type { ChecksumsUrlPredictor, ChecksumsUrls } from './checksums-url-predictor.ts'
import { getDenialAdvice, parseRegistryJsonResponse, unexpectedStatusError } from './origin-response.ts'

const MAX_METADATA_BYTES = 4_000_000
const MAX_SUMS_BYTES = 4_000_000
const MAX_SIGNATURE_BYTES = 256_000
const MAX_PLATFORMS = 64
/** Kept low, because origins limit the rate of requests. */
const MAX_CONCURRENT_PLATFORMS = 4

/** What the usual release tool builds, and nearly half of all versions have. Used if a list names no platforms. */
const COMMON_PLATFORMS: readonly Platform[] = [
  ...['amd64', 'arm64', '386', 'arm'].map((arch) => ({ os: 'linux', arch })),
  ...['amd64', 'arm64'].map((arch) => ({ os: 'darwin', arch })),
  ...['amd64', 'arm64', '386', 'arm'].map((arch) => ({ os: 'windows', arch })),
  ...['amd64', 'arm64', '386', 'arm'].map((arch) => ({ os: 'freebsd', arch })),
]

/** A line of SHA256SUMS whose file name ends like that of an archive. */
const ARCHIVE_LINE = /_([a-z0-9]{1,32})_([a-z0-9]{1,32})\.zip[ \t\r]*$/gm

interface ReleaseOrigin {
  readonly client: OriginClient
  /** URL of `NAMESPACE/TYPE/` below the origin's service. */
  readonly base: URL
  readonly request: UpstreamRequestContext
  readonly predictor: ChecksumsUrlPredictor
}

/**
 * Requests the platforms of a version, a few at a time. SHA256SUMS and its signature are fetched as soon as a response
 * links to them.
 * With `query.includeUnlistedPlatforms`, platforms that appear only in SHA256SUMS are requested too, because clients
 * can use them. They come last, and are omitted if they return 404.
 * After `query.softDeadline`, one platform with its checksums is enough. Anything still missing then, or when the
 * request's signal fires, is reported as `UPSTREAM_TIMEOUT`.
 */
export async function fetchRegistryReleaseMetadata(
  query: UpstreamProviderReleaseQuery,
  origin: ReleaseOrigin,
): Promise<UnverifiedRelease> {
  using fetch = new ReleaseFetch(query, origin)
  if (query.platforms.length > 0) await fetch.requestPlatforms(query.platforms, { guessed: false })
  else await fetch.requestPlatforms(COMMON_PLATFORMS, { guessed: true })
  return fetch.result()
}

/** The pending requests for SHA256SUMS and its signature. */
interface ChecksumsRequests extends ChecksumsUrls {
  readonly sumsFile: Promise<Buffer | MirrorError>
  readonly signatureFile: Promise<Buffer | MirrorError> | undefined
}

/** The state of one release while its responses arrive. */
class ReleaseFetch implements Disposable {
  readonly #query: UpstreamProviderReleaseQuery
  readonly #origin: ReleaseOrigin
  readonly #signal: AbortSignal
  /** Ends the requests that are still running. */
  readonly #enough = new AbortController()
  /** By `OS_ARCH`, in the order of requests; undefined before the response, and for a 404 that needs no report. */
  readonly #platforms = new Map<string, OriginPlatformMetadataResult | undefined>()
  readonly #checksumsUrls: ChecksumsUrls[] = []
  /** Has the same indexes as `#checksumsUrls`. */
  readonly #checksums: UnverifiedChecksums[] = []
  /** Requested before any metadata arrived. Used only if the metadata has exactly these URLs. */
  #early: ChecksumsRequests | undefined

  constructor(query: UpstreamProviderReleaseQuery, origin: ReleaseOrigin) {
    this.#query = query
    this.#origin = origin
    this.#signal = AbortSignal.any([origin.request.signal, this.#enough.signal])
    query.softDeadline.addEventListener('abort', () => this.#endIfEnough(), { once: true, signal: this.#signal })
    origin.predictor.watch({ provider: origin.base.href, spelling: query.spelling }, this.#enough.signal, (urls) => {
      if (this.#checksumsUrls.length > 0) return
      this.#early = this.#requestChecksums(urls)
      // No one awaits a wrong prediction.
      void Promise.allSettled([this.#early.sumsFile, this.#early.signatureFile])
    })
  }

  [Symbol.dispose](): void {
    this.#enough.abort()
  }

  /** `guessed`: the origin never listed these platforms, so a 404 needs no report. */
  async requestPlatforms(platforms: readonly Platform[], { guessed }: { guessed: boolean }): Promise<void> {
    // Register all platforms first, so that none counts as guessed when SHA256SUMS names it too.
    const waiting = platforms.filter((platform) => this.#register(platform, guessed)).values()
    const requestNext = async (): Promise<void> => {
      for (const platform of waiting) await this.#requestPlatform(platform, guessed)
    }
    await Promise.all(Array.from({ length: MAX_CONCURRENT_PLATFORMS }, requestNext))
  }

  result(): UnverifiedRelease {
    const platforms = [...this.#platforms.values()].filter((entry) => entry !== undefined)
    return { platforms, checksums: this.#checksums }
  }

  /** False if the platform is already registered, or if there are too many. */
  #register(platform: Platform, guessed: boolean): boolean {
    const name = formatPlatform(platform)
    if (this.#platforms.has(name)) return false
    const isTooMany = this.#platforms.size >= MAX_PLATFORMS
    if (!isTooMany) this.#platforms.set(name, undefined)
    else if (!guessed) this.#platforms.set(name, { kind: 'failed', platform, error: this.#tooManyPlatformsError() })
    return !isTooMany
  }

  async #requestPlatform(platform: Platform, guessed: boolean): Promise<void> {
    const name = formatPlatform(platform)
    const response = await this.#fetchPlatform(platform)
    if (response.kind === 'absent' && guessed) return
    if (response.kind !== 'published') {
      this.#platforms.set(name, response)
      return
    }
    const { sumsUrl, signatureUrl, ...published } = response
    if (sumsUrl === undefined) {
      this.#platforms.set(name, { ...published, checksums: undefined })
      this.#endIfEnough()
      return
    }
    const known = this.#checksumsUrls.findIndex((pair) => isSamePair(pair, { sumsUrl, signatureUrl }))
    const checksums = known >= 0 ? known : this.#checksumsUrls.push({ sumsUrl, signatureUrl }) - 1
    this.#platforms.set(name, { ...published, checksums })
    this.#endIfEnough()
    if (known < 0) await this.#fetchChecksums(checksums, { sumsUrl, signatureUrl })
  }

  async #fetchPlatform(
    platform: Platform,
  ): Promise<Exclude<OriginPlatformMetadataResult, { kind: 'published' }> | ProviderDownloadMetadata> {
    const { client, base, request } = this.#origin
    const url = new URL(`${encodeVersion(this.#query.spelling)}/download/${platform.os}/${platform.arch}`, base)
    try {
      const response = await client.fetchMetadata({
        url,
        signal: this.#signal,
        hops: request.hops,
        maxBytes: MAX_METADATA_BYTES,
        trusted: true,
      })
      if (response.status === 404) return absent(platform, response)
      if (response.status !== 200)
        throw unexpectedStatusError(response, `the download metadata of ${formatPlatform(platform)} returned status`)
      return parseDownloadMetadata(parseRegistryJsonResponse(response), { documentUrl: response.url.href, platform })
    } catch (error) {
      return { kind: 'failed', platform, error: this.#toMirrorError(error, url) }
    }
  }

  #requestChecksums({ sumsUrl, signatureUrl }: ChecksumsUrls): ChecksumsRequests {
    const { sums, signature } = this.#query.stored ?? {}
    const sumsFile = this.#fetchFile(sumsUrl, 'checksums', MAX_SUMS_BYTES, sums)
    const signatureFile =
      signatureUrl === undefined
        ? undefined
        : this.#fetchFile(signatureUrl, 'checksums signature', MAX_SIGNATURE_BYTES, signature)
    return { sumsUrl, signatureUrl, sumsFile, signatureFile }
  }

  async #fetchChecksums(index: number, urls: ChecksumsUrls): Promise<void> {
    const { predictor, base } = this.#origin
    predictor.learn({ provider: base.href, spelling: this.#query.spelling }, urls)
    const early = this.#early
    const { sumsFile, signatureFile } =
      early !== undefined && isSamePair(early, urls) ? early : this.#requestChecksums(urls)
    const extended = sumsFile.then((file) =>
      this.#query.includeUnlistedPlatforms && Buffer.isBuffer(file) ? this.#requestPlatformsInSums(file) : undefined,
    )
    const fetched = Promise.all([sumsFile, signatureFile]).then(([sums, signature]) => {
      this.#checksums[index] = { ...urls, sums, signature }
      this.#endIfEnough()
    })
    await Promise.all([fetched, extended])
  }

  #endIfEnough(): void {
    const { softDeadline } = this.#query
    if (!softDeadline.aborted) return
    const isComplete = (entry: OriginPlatformMetadataResult | undefined): boolean =>
      entry?.kind === 'published' && (entry.checksums === undefined || this.#checksums[entry.checksums] !== undefined)
    if ([...this.#platforms.values()].some(isComplete)) this.#enough.abort(softDeadline.reason)
  }

  async #requestPlatformsInSums(sums: Buffer): Promise<void> {
    const named: Platform[] = []
    for (const [, os = '', arch = ''] of sums.toString('latin1').matchAll(ARCHIVE_LINE)) {
      if (!this.#platforms.has(formatPlatform({ os, arch }))) named.push({ os, arch })
      if (named.length === MAX_PLATFORMS) break
    }
    await this.requestPlatforms(named, { guessed: true })
  }

  async #fetchFile(url: string, what: string, maxBytes: number, stored?: Uint8Array): Promise<Buffer | MirrorError> {
    if (stored !== undefined) return Buffer.from(stored)
    const { client, base, request } = this.#origin
    try {
      const response = await client.fetchMetadata({
        url,
        signal: this.#signal,
        hops: request.hops,
        accept: '*/*',
        maxBytes,
      })
      const { status, body, mediaType } = response
      // Checksums are text too, so only their content counts.
      const pageType = what === 'checksums' ? '' : mediaType
      // Object stores report a missing file with 403 and XML.
      const isPage = status === 200 ? isWebPage(body, pageType) : status === 403 && mediaType === 'text/html'
      if (isPage) return webPageError(new URL(url), `the ${what}`, response)
      return status === 200 ? body : unexpectedStatusError(response, what, getDenialAdvice(base, status))
    } catch (error) {
      return this.#toMirrorError(error, url)
    }
  }

  #tooManyPlatformsError(): MirrorError {
    const { base } = this.#origin
    const reason = `it lists more than ${MAX_PLATFORMS} platforms for one version`
    const message = `${base.host} was not queried for all platforms of ${this.#query.spelling}: ${reason}`
    return new MirrorError('UPSTREAM_INVALID', message, { host: base.host, upstreamUrl: redactUrl(base), reason })
  }

  /** When our own time limit ends a request, the error is always a timeout. */
  #toMirrorError(error: unknown, url: string | URL): MirrorError {
    if (isMirrorError(error)) return error
    if (this.#signal.aborted) {
      const upstreamUrl = redactUrl(url)
      const { host } = new URL(url)
      return new MirrorError(
        'UPSTREAM_TIMEOUT',
        `no response in time from ${upstreamUrl}`,
        { host, upstreamUrl },
        error,
      )
    }
    throw error
  }
}

function isSamePair(a: ChecksumsUrls, b: ChecksumsUrls): boolean {
  return a.sumsUrl === b.sumsUrl && a.signatureUrl === b.signatureUrl
}

function absent(
  platform: Platform,
  response: UpstreamMetadataResponse,
): OriginPlatformMetadataResult & { kind: 'absent' } {
  const detail = extractOriginErrorMessage(response.body, 'json')
  return {
    kind: 'absent',
    platform,
    upstreamUrl: redactUrl(response.url),
    ...(detail === undefined ? {} : { detail }),
    ...(response.note !== undefined && { withheldNote: response.note }),
  }
}

/** `+` is sent unescaped, as Terraform does: static file hosts do not decode it. */
function encodeVersion(spelling: string): string {
  return encodeURIComponent(spelling).replaceAll('%2B', '+')
}
