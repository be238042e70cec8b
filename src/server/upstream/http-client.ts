import type { BasicLogin } from '../../base/net/basic-login.ts'
import type { ArchiveStream } from './provider-upstream.ts'

export interface DocumentRequest {
  /** Absolute URL, https (or http where the origin allows it). */
  readonly url: string | URL
  /** Ends the work, all retries and redirects included. */
  readonly signal: AbortSignal
  readonly hops: readonly string[]
  /** `Accept` header; default `application/json`. */
  readonly accept?: string
  /** Limit of the decoded body in bytes. */
  readonly maxBytes: number
  /** For large JSON of which only the top levels matter: the body keeps this many levels, as `JsonOutline` describes. */
  readonly outlineDepth?: number | undefined
  /** As in `UpstreamRequest`. */
  readonly memory?: DisposableStack | undefined
  /** How many redirects are followed; default 5. */
  readonly maxRedirects?: number
  /**
   * Send the origin's own token to this URL's host even if it is not the origin's host. Clients do so for services that
   * the origin's discovery document names. The token never follows a redirect to another host.
   */
  readonly trusted?: boolean
  /** Sent to this URL's host instead of its configured credentials. */
  readonly login?: BasicLogin | undefined
  /** URL-encoded fields. They make the request a POST, which is sent only once. */
  readonly form?: string
  /** Tells another mirror that no client needs the item. */
  readonly isProbe?: boolean
}

/** A complete response of any status. */
export interface DocumentResponse {
  /** After redirects. May carry a secret query. */
  readonly url: URL
  readonly status: number
  /** Lowercase media type without parameters; empty if none was sent. */
  readonly mediaType: string
  /** The header `X-Terraform-Get`, which says where the files of a module are. */
  readonly terraformGet: string | undefined
  /** As another mirror states it for git. */
  readonly errorCode?: string | undefined
  readonly body: Buffer
}

export interface ArchiveRequest {
  readonly url: string | URL
  readonly signal: AbortSignal
  readonly hops: readonly string[]
  readonly maxBytes: number
  /** As for documents: send the origin's own token to this URL's host. */
  readonly trusted?: boolean
  /** As for documents. */
  readonly login?: BasicLogin | undefined
}

/**
 * Talks to one origin and to the hosts that its documents point to, under that origin's rules: guarded connections,
 * proxy, extra CAs, time and byte limits, retries with back-off, credentials that never cross hosts.
 */
export interface OriginClient {
  /**
   * Fetches a small document. Returns responses of every status except those that mean an outage or a rate limit (408,
   * 429, 5xx, and a 403 that states a rate limit): these are retried and finally thrown. A rate limit is waited for if it
   * ends within seconds.
   * @throws MirrorError `UPSTREAM_UNREACHABLE`, `UPSTREAM_TLS`, `UPSTREAM_TIMEOUT`, `UPSTREAM_STATUS` (5xx, 408),
   *   `UPSTREAM_RATE_LIMITED`, `UPSTREAM_TOO_LARGE`, `UPSTREAM_REFUSED`, `UPSTREAM_INVALID` (broken encoding, bad
   *   redirect), `OVERLOADED`
   */
  fetchDocument(request: DocumentRequest): Promise<DocumentResponse>

  /**
   * Opens an archive: resolves after the headers of a 200 have arrived. If the body breaks off, stalls or is slower
   * than the minimum, it is resumed by Range if the upstream supports that, else restarted; the number of attempts is
   * limited. A rate limit is waited for if it ends within minutes.
   * @throws MirrorError as above, `UPSTREAM_STATUS` for every status but 200; also while iterating
   */
  openArchive(request: ArchiveRequest): Promise<ArchiveStream>

  /** Closes all connections, including active ones. */
  close(): Promise<void>
}
