import type { BasicAuthLogin } from '../../base/net/basic-auth.ts'
import type { ArchiveDownloadStream } from './provider-upstream.ts'

/** Headers by lowercase name, for one host only. They replace its configured credentials, and errors hide them. */
export type HostHeaders = Readonly<Record<string, string>>

export interface UpstreamMetadataRequest {
  /** Absolute URL, https (or http where the origin allows it). */
  readonly url: string | URL
  /** Ends the work, all retries and redirects included. */
  readonly signal: AbortSignal
  readonly hops: readonly string[]
  /** `Accept` header; default `application/json`. */
  readonly accept?: string
  /** Limit of the decoded body in bytes. */
  readonly maxBytes: number
  /** Keeps only this many levels of a large JSON body. See `JsonDepthPruner`. */
  readonly outlineDepth?: number | undefined
  /** As in `UpstreamRequestContext`. */
  readonly memory?: DisposableStack | undefined
  /** How many redirects are followed. Default: 10. */
  readonly maxRedirects?: number
  /**
   * Send the origin's own token to this URL's host even if it is not the origin's host. Clients do so for services that
   * the origin's discovery document names. The token never follows a redirect to another host.
   */
  readonly trusted?: boolean
  /** Sent to this URL's host instead of its configured credentials. */
  readonly login?: BasicAuthLogin | undefined
  /** For this URL's host. */
  readonly hostHeaders?: HostHeaders | undefined
  /** Makes the request a POST that changes nothing, and so is retried like a GET. Its media type is `accept`. */
  readonly query?: string
  /** URL-encoded fields. They make the request a POST, which is sent only once. */
  readonly form?: string
  /** No retry, no second request beside a slow one, and no wait for the end of a rate limit. */
  readonly isSentOnce?: boolean
  /** Tells another mirror that no client needs the item. */
  readonly isProbe?: boolean
  /** The `Range` header. */
  readonly range?: string
}

/** A complete response of any status. */
export interface UpstreamMetadataResponse {
  /** After redirects. May carry a secret query. */
  readonly url: URL
  readonly status: number
  /** Lowercase media type without parameters; empty if none was sent. */
  readonly mediaType: string
  /** The header `X-Terraform-Get`, which says where the files of a module are. */
  readonly terraformGet: string | undefined
  /** See `FOLLOWS_BRANCH_HEADER`. */
  readonly followsBranch?: boolean | undefined
  /** The error code that another mirror sends in a header of its git responses. */
  readonly errorCode?: string | undefined
  /** Another mirror has sent a cached response that its origin did not confirm. */
  readonly isStale?: boolean
  /** See `StreamingOriginResponse` for both notes. */
  readonly note?: string | undefined
  readonly redirectNote?: string | undefined
  readonly body: Buffer
}

export interface UpstreamArchiveRequest {
  readonly url: string | URL
  readonly signal: AbortSignal
  readonly hops: readonly string[]
  readonly maxBytes: number
  /** Sends the origin's own token to this URL's host. See `UpstreamMetadataRequest.trusted`. */
  readonly trusted?: boolean
  /** Sent to this URL's host instead of its configured credentials. */
  readonly login?: BasicAuthLogin | undefined
  /** For this URL's host. */
  readonly hostHeaders?: HostHeaders | undefined
  /** The file may be of any type, even a web page. The caller must check its digest. */
  readonly mayBeText?: boolean
}

/**
 * The HTTP client for one origin and the hosts that its metadata points to. It applies that origin's rules: address
 * guard, proxy, extra CAs, time and size limits, retries with backoff, and credentials that never cross hosts.
 * `http/origin-client.ts` implements it.
 */
export interface OriginClient {
  /**
   * Fetches a small response into memory. Returns every status except those for an outage or a rate limit (408, 429,
   * 5xx, and a 403 with rate limit headers), which are retried and finally thrown. Waits out a rate limit that ends
   * within seconds.
   * @throws MirrorError `UPSTREAM_UNREACHABLE`, `UPSTREAM_TLS`, `UPSTREAM_TIMEOUT`, `UPSTREAM_STATUS` (5xx, 408),
   *   `UPSTREAM_RATE_LIMITED`, `UPSTREAM_TOO_LARGE`, `UPSTREAM_REFUSED`, `UPSTREAM_INVALID` (broken encoding, bad
   *   redirect), `OVERLOADED`
   */
  fetchMetadata(request: UpstreamMetadataRequest): Promise<UpstreamMetadataResponse>

  /**
   * Opens an archive, and resolves when the headers of a 200 have arrived. A download that is interrupted, stalled or
   * too slow is resumed with `Range` if the upstream supports that, and restarted otherwise. Attempts are limited.
   * Waits out a rate limit that ends within minutes.
   * @throws the same errors as `fetchMetadata`, also while iterating; `UPSTREAM_STATUS` for any status but 200;
   *   `UPSTREAM_INVALID` at the end of a body that is a web page
   */
  openArchive(request: UpstreamArchiveRequest): Promise<ArchiveDownloadStream>

  /** Closes all connections, including active ones. */
  close(): Promise<void>
}
