import type { UpstreamMetadataRequest } from './http-client.ts'
import type { UpstreamRequestContext } from './provider-upstream.ts'

export type ParentRequestOptions = UpstreamRequestContext & Pick<UpstreamMetadataRequest, 'isProbe' | 'range'>

export type ParentWaitTimes = Readonly<Record<'ageMs' | 'graceMs' | 'maxMs', number>>

/** What a sidecar needs from its parent, besides the protocols of an origin. */
export interface ParentMirror {
  readonly host: string
  /** True for a short time after `waitFor` got no response at all, until the parent sends one. */
  readonly isHanging: boolean
  /**
   * True if a refresh that is `ageMs` old ends in time. A silent parent gets `graceMs`. A parent that responds to a
   * probe meanwhile is only waiting for its origin, and may have a new ban, so its refresh gets `maxMs`.
   */
  waitFor(refresh: Promise<unknown>, times: ParentWaitTimes): Promise<boolean>
  /** True if the parent itself responds, whatever the state of its origins. Concurrent calls share one request. */
  probe(): Promise<boolean>
  /**
   * Repeats `download` after a timeout, for as long as the parent responds to other requests. A parent sends nothing
   * until its own first download is verified. The token is read again before each attempt.
   * @throws MirrorError `UPSTREAM_TIMEOUT` after 15 minutes; any other error from `download`
   */
  awaitDownload<T>(download: (signal: AbortSignal) => Promise<T>, signal: AbortSignal): Promise<T>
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
