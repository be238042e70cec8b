import type { RequestLogContext } from './request-log-context.ts'

type SentResponse = Pick<RequestLogContext, 'route' | 'fields' | 'outcome' | 'error' | 'originSizeRatio'> & {
  readonly status: number
  readonly bytes: number
}

/** The bytes that an origin would have sent in place of a response. Only an origin's items have any. */
export function countOriginEquivalentBytes(response: SentResponse, isInHouse: (host: string) => boolean): number {
  const { route, fields, status, outcome, error, bytes, originSizeRatio = 1 } = response
  const address = fields.provider ?? fields.module ?? fields.program
  const hasOrigin = address === undefined ? fields.repository !== undefined : !isInHouse(address.split('/', 1)[0] ?? '')
  // An empty `VERSION.json` and git's error packet have the status 200.
  const isError = status >= 400 || outcome === 'negative' || (outcome === undefined && error !== undefined)
  // These routes are about items too, but no origin has them.
  const isOwnRoute = route.endsWith('/hashes/:platform') || route.startsWith('/v1/client/')
  return hasOrigin && !isError && !isOwnRoute ? Math.round(bytes * originSizeRatio) : 0
}

/**
 * True if a response is a download of an item, but not the first. The first saves nothing, whether the origin sent the
 * item for this request or for a warm. `countDownloads` includes this download.
 */
export function isRepeatedDownload(
  { route, fields, outcome, gitPack }: Pick<RequestLogContext, 'route' | 'fields' | 'outcome' | 'gitPack'>,
  countDownloads: (item: string) => number,
): boolean {
  // Other clients may have joined the fetch that this request started.
  if (outcome === 'miss') return false
  // This is metadata, although it names a platform.
  if (route.endsWith('/download/:os/:arch')) return false
  const { provider, module, program, repository, version, platform } = fields
  if (repository !== undefined) return gitPack?.isFirst === false
  if (module !== undefined) return countDownloads(`${module} ${version}`) > 1
  return platform !== undefined && countDownloads(`${provider ?? program} ${version} ${platform}`) > 1
}
