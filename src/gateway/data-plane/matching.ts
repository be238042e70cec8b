import type { IncomingMessage } from 'node:http'
import { listMatchingGatewayHostPatterns } from '../hostnames.ts'
import type {
  GatewayPortRouting,
  GatewayRouteBackend,
  GatewayRouteMatchCriteria,
  GatewayRouteRuleAction,
  GatewayVirtualHost,
} from '../routing-table.ts'

const HOST = /^([\w.-]{1,254}|\[[\da-f:.]{2,45}\])(?::\d{0,5})?$/i
/** A backend may resolve `/public/../private` to a path that no route publishes, also if it is percent-encoded. */
const DOT_SEGMENT = /(?:[/\\]|%2f|%5c)(?:\.|%2e){1,2}(?:$|[/\\;#]|%2f|%5c)/i
const GOLDEN_RATIO = (Math.sqrt(5) - 1) / 2

/** The parts of a request that routing uses. */
export interface GatewayRequestUrlParts {
  /** In lower case, without a port. */
  readonly host: string
  /** As it was sent. */
  readonly path: string
  /** With its `?`, or empty. */
  readonly query: string
}

/** Undefined for a request that the gateway and a backend could understand differently. */
export function parseGatewayRequestUrl({
  url = '',
  headersDistinct,
}: IncomingMessage): GatewayRequestUrlParts | undefined {
  const host = HOST.exec(headersDistinct.host?.join() ?? '')?.[1]
  const [path = ''] = url.split('?', 1)
  if (host === undefined || !path.startsWith('/') || DOT_SEGMENT.test(path)) return undefined
  return { host: canonicalHost(host), path, query: url.slice(path.length) }
}

/** The most specific listener for a host or a TLS server name. */
export function findGatewayListenerForHost(
  { listeners }: GatewayPortRouting,
  host: string,
): GatewayVirtualHost | undefined {
  return listMatchingGatewayHostPatterns(canonicalHost(host))
    .map((pattern) => listeners.get(pattern))
    .find(Boolean)
}

/** The match with the highest precedence among the routes of one listener. */
export function findGatewayRouteMatch(
  listener: GatewayVirtualHost,
  request: IncomingMessage,
  target: GatewayRequestUrlParts,
): GatewayRouteMatchCriteria | undefined {
  const query = new URLSearchParams(target.query)
  const applies = (match: GatewayRouteMatchCriteria): boolean =>
    matchesPath(match, target.path) &&
    (match.method === undefined || match.method === request.method) &&
    match.headers.every(({ name, value }) => request.headersDistinct[name]?.join() === value) &&
    match.queryParams.every(({ name, value }) => query.get(name) === value)
  for (const pattern of listMatchingGatewayHostPatterns(target.host)) {
    const match = listener.matches.get(pattern)?.find(applies)
    if (match !== undefined) return match
  }
  return undefined
}

const positions = new WeakMap<GatewayRouteRuleAction, number>()

/** Steps of the golden ratio spread even a few requests evenly, which random draws do not. */
export function pickWeightedBackend(rule: GatewayRouteRuleAction): GatewayRouteBackend | undefined {
  const position = ((positions.get(rule) ?? Math.random()) + GOLDEN_RATIO) % 1
  positions.set(rule, position)
  let rest = position * rule.backends.reduce((sum, { weight }) => sum + weight, 0)
  for (const { weight, backend } of rule.backends) {
    if (rest < weight) return backend
    rest -= weight
  }
  return undefined
}

function matchesPath(match: GatewayRouteMatchCriteria, path: string): boolean {
  return path === match.path || (!match.isExact && path[match.path.length] === '/' && path.startsWith(match.path))
}

function canonicalHost(host: string): string {
  return host.toLowerCase().replace(/\.$/, '')
}
