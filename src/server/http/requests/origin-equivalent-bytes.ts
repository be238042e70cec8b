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
