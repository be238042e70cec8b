import type { UpstreamRequestContext } from './provider-upstream.ts'

/** What a sidecar needs from its parent, besides the protocols of an origin. */
export interface ParentMirror {
  readonly host: string
  /**
   * Fetches a path below the parent's URL.
   * @throws MirrorError for any status but 200
   */
  get(path: string, request: UpstreamRequestContext): Promise<Buffer>
  /**
   * Like `get`, but only to learn why something is missing. Resolves during an outage too.
   * @throws only a MirrorError for which `isRejectedByParent` is true
   */
  assertHas(path: string, request: UpstreamRequestContext & { isProbe?: boolean }): Promise<void>
  /** Call it before git connects to the parent. */
  refreshToken(): Promise<void>
}
