import { ANY_HOST, intersects } from '../hostnames.ts'
import { GATEWAY_GROUP, type Gateway, type Listener } from '../kubernetes/gateway-api.ts'
import type { Condition } from '../kubernetes/objects.ts'
import type { ListenerCertificate } from '../listener-certificate.ts'
import { INVALID_TLS_CONFIG, resolveCertificate } from './certificates.ts'
import type { Round } from './round.ts'
import { condition, isProblem, type Problem, warning } from './status.ts'

const PROTOCOLS = ['HTTP', 'HTTPS']
const HTTP_ROUTE = { group: GATEWAY_GROUP, kind: 'HTTPRoute' }

export interface ResolvedListener {
  readonly spec: Listener
  /** Its hostname pattern. */
  readonly hostname: string
  /** An accepted listener gets a port. Only a programmed one serves routes. */
  readonly isAccepted: boolean
  readonly isProgrammed: boolean
  readonly certificate: ListenerCertificate | undefined
  readonly supportedKinds: readonly (typeof HTTP_ROUTE)[]
  readonly conditions: readonly Condition[]
}

/** Validates a listener. `gatewayProblem` is set if its whole Gateway is rejected. */
export function resolveListener(
  input: Round,
  gateway: Gateway,
  spec: Listener,
  gatewayProblem: Problem | undefined,
): ResolvedListener {
  const isSupported = PROTOCOLS.includes(spec.protocol)
  const conflict = isSupported ? findConflict(gateway, spec) : undefined
  const rejection = isSupported ? conflict : { reason: 'UnsupportedProtocol', message: 'Use HTTP or HTTPS' }

  const kinds = spec.allowedRoutes.kinds?.length ? spec.allowedRoutes.kinds : [HTTP_ROUTE]
  const kindProblem = kinds.every(isHttpRoute)
    ? undefined
    : { reason: 'InvalidRouteKinds', message: 'Only HTTPRoute is supported' }
  const supportedKinds = isSupported && kinds.some(isHttpRoute) ? [HTTP_ROUTE] : []

  const certificate = spec.protocol === 'HTTPS' ? resolveCertificate(input, gateway, spec) : undefined
  const tlsProblem = isProblem(certificate) ? certificate : undefined
  const configProblem = tlsProblem?.reason === INVALID_TLS_CONFIG ? tlsProblem : undefined
  const blocker = gatewayProblem ?? rejection ?? tlsProblem ?? (supportedKinds.length === 0 ? kindProblem : undefined)
  return {
    spec,
    hostname: spec.hostname ?? ANY_HOST,
    isAccepted: !gatewayProblem && !rejection,
    isProgrammed: !blocker,
    certificate: isProblem(certificate) ? undefined : certificate,
    supportedKinds,
    conditions: [
      condition('Accepted', rejection),
      condition('ResolvedRefs', configProblem ? kindProblem : (tlsProblem ?? kindProblem)),
      condition('Programmed', configProblem ?? (blocker && { reason: 'Invalid', message: blocker.message })),
      ...warning('Conflicted', conflict),
      ...warning('OverlappingTLSConfig', rejection ? undefined : findOverlap(gateway, spec)),
    ],
  }
}

function isHttpRoute({ group, kind }: typeof HTTP_ROUTE): boolean {
  return group === HTTP_ROUTE.group && kind === HTTP_ROUTE.kind
}

/** The specification forbids picking a winner, so all listeners on the port are rejected. */
function findConflict(gateway: Gateway, listener: Listener): Problem | undefined {
  if (othersOnPort(gateway, listener).every(({ protocol }) => protocol === listener.protocol)) return undefined
  return { reason: 'ProtocolConflict', message: `Port ${listener.port} has both HTTP and HTTPS listeners` }
}

function findOverlap(gateway: Gateway, listener: Listener): Problem | undefined {
  if (listener.protocol !== 'HTTPS') return undefined
  const own = listener.hostname ?? ANY_HOST
  const other = othersOnPort(gateway, listener).find(({ hostname = ANY_HOST }) => intersects(hostname, own))
  return other && { reason: 'OverlappingHostnames', message: `The hostname overlaps with listener ${other.name}` }
}

function othersOnPort({ spec }: Gateway, listener: Listener): Listener[] {
  return spec.listeners.filter(
    (each) => each !== listener && each.port === listener.port && PROTOCOLS.includes(each.protocol),
  )
}
