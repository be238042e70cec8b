import type {
  GatewayNameValuePair,
  KubeHttpRoute,
  KubeHttpRouteMatch,
  KubeHttpRouteRule,
} from '../kubernetes/gateway-api.ts'
import { getNamespacedName } from '../kubernetes/objects.ts'
import type { GatewayRouteMatchCriteria, GatewayRouteRuleAction } from '../routing-table.ts'
import type { KubeBackendRefResolver } from './backends.ts'
import { isKubeStatusProblem, type KubeStatusProblem } from './status.ts'

const FILTERS = ['RequestHeaderModifier', 'RequestRedirect']
const FIELDS = ['name', 'matches', 'filters', 'backendRefs', 'timeouts']
const UNIT_MS: Readonly<Record<string, number>> = { h: 3_600_000, m: 60_000, s: 1000, ms: 1 }
const EVERY_REQUEST: KubeHttpRouteMatch = { path: { type: 'PathPrefix', value: '/' } }

/** A rule of a route, in the form of the routing table. */
export interface CompiledGatewayRouteRule {
  readonly matches: readonly GatewayRouteMatchCriteria[]
  /** `NAMESPACE/NAME` of its Services. */
  readonly services: readonly string[]
  readonly unsupported: KubeStatusProblem | undefined
  readonly referenceProblem: KubeStatusProblem | undefined
}

/**
 * A rule that needs an unsupported feature is dropped, so that it takes no requests from other routes. If it has a
 * filter, it returns 500 instead, because skipping a filter could skip authentication.
 */
export function compileGatewayRouteRule(
  route: KubeHttpRoute,
  spec: KubeHttpRouteRule,
  resolveBackend: KubeBackendRefResolver,
): CompiledGatewayRouteRule {
  const { filters = [], backendRefs = [], timeouts } = spec
  const unsupported = findUnsupported(spec)
  const references = backendRefs.map((each) => ({ weight: each.weight, target: resolveBackend(route, each) }))
  const targets = references.map(({ target }) => target)
  const rule: GatewayRouteRuleAction = unsupported
    ? { route: getNamespacedName(route), backends: [] }
    : {
        route: getNamespacedName(route),
        redirect: filters.find((each) => each.requestRedirect)?.requestRedirect,
        headerModifier: filters.find((each) => each.requestHeaderModifier)?.requestHeaderModifier,
        timeouts: timeouts && {
          requestMs: parseTimeout(timeouts.request),
          backendRequestMs: parseTimeout(timeouts.backendRequest),
        },
        backends: references.map(({ weight, target }) => ({
          weight,
          backend: isKubeStatusProblem(target) ? undefined : target.backend,
        })),
      }
  const matches = spec.matches.length === 0 ? [EVERY_REQUEST] : spec.matches.filter(isSupportedMatch)
  const isDropped = unsupported?.reason === 'UnsupportedValue' && filters.length === 0
  const extension = filters.some(({ type }) => type === 'ExtensionRef')
    ? { reason: 'InvalidKind', message: 'No kind of ExtensionRef is supported' }
    : undefined
  return {
    matches: isDropped ? [] : matches.map((match) => toMatch(match, rule)),
    services: targets.flatMap((target) => (isKubeStatusProblem(target) ? [] : target.service)),
    unsupported,
    referenceProblem: targets.find(isKubeStatusProblem) ?? extension,
  }
}

function findUnsupported(spec: KubeHttpRouteRule): KubeStatusProblem | undefined {
  const problem = (reason: string, what: string) => ({ reason, message: `${what} is not supported` })
  const filter = spec.filters?.find(({ type }) => !FILTERS.includes(type))
  if (filter) return problem('IncompatibleFilters', `The filter ${filter.type}`)
  if (spec.backendRefs?.some((each) => each.filters?.length)) return problem('IncompatibleFilters', 'A backend filter')
  if (!spec.matches.every(isSupportedMatch)) return problem('UnsupportedValue', 'Matching by regular expression')
  if (/[^ -~\x80-\xff]/.test(JSON.stringify(spec.filters ?? []))) {
    return problem('UnsupportedValue', 'A character that HTTP headers cannot carry')
  }
  const field = Object.keys(spec).find((key) => !FIELDS.includes(key))
  return field === undefined ? undefined : problem('UnsupportedValue', `The field ${field}`)
}

/** The CRD has validated the format. Zero disables the timeout. */
function parseTimeout(duration = ''): number {
  const parts = [...duration.matchAll(/(\d+)(ms|h|m|s)/g)]
  return parts.reduce((sum, [, count, unit = '']) => sum + Number(count) * (UNIT_MS[unit] ?? 0), 0) || Infinity
}

function isSupportedMatch({ path, headers = [], queryParams = [] }: KubeHttpRouteMatch): boolean {
  return [path, ...headers, ...queryParams].every(({ type }) => type === 'Exact' || type === 'PathPrefix')
}

function toMatch(
  { path, method, headers = [], queryParams = [] }: KubeHttpRouteMatch,
  rule: GatewayRouteRuleAction,
): GatewayRouteMatchCriteria {
  const isExact = path.type === 'Exact'
  return {
    isExact,
    path: isExact ? path.value : path.value.replace(/\/$/, ''),
    method,
    headers: headers.map(({ name, value }) => ({ name: name.toLowerCase(), value })).filter(isFirstOfName),
    queryParams,
    rule,
  }
}

function isFirstOfName({ name }: GatewayNameValuePair, index: number, all: readonly GatewayNameValuePair[]): boolean {
  return all.findIndex((each) => each.name === name) === index
}
