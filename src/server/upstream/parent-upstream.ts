import type { UpstreamMetadataRequest } from './http-client.ts'
import type { UpstreamRequestContext } from './provider-upstream.ts'

export type ParentRequestOptions = UpstreamRequestContext & Pick<UpstreamMetadataRequest, 'isProbe' | 'range'>

/** What a sidecar needs from its parent, besides the protocols of an origin. */
export interface ParentMirror {
  readonly host: string
  /** True for a short time after `responds` has failed, until the parent sends any response. */
  readonly isHanging: boolean
  /** Tells a parent that waits for its origin from one that hangs. Takes up to 2 s, or no time if `isHanging`. */
  responds(): Promise<boolean>
  /**
   * Repeats `download` after a timeout, for as long as the parent responds to other requests. A parent sends nothing
   * until its own first download is verified. The token is read again before each attempt.
   * @throws MirrorError `UPSTREAM_TIMEOUT` after 15 minutes; any other error from `download`
   */
  awaitDownload<T>(download: () => Promise<T>, signal: AbortSignal): Promise<T>
  /**
   * Fetches a path below the parent's URL.
   * @throws MirrorError for any status but 200 and 206
   */
  get(path: string, request: ParentRequestOptions): Promise<Buffer>
  /**
   * Like `get`, but only to learn why something is missing. Resolves during an outage too.
   * @throws only a MirrorError for which `isRejectedByParent` is true
   */
  assertHas(path: string, request: ParentRequestOptions): Promise<void>
}
