import { GATEWAY_ANY_HOST_PATTERN, gatewayHostPatternsOverlap } from '../hostnames.ts'
import { GATEWAY_API_GROUP, type GatewayListener, type KubeGateway } from '../kubernetes/gateway-api.ts'
import type { KubeStatusCondition } from '../kubernetes/objects.ts'
import type { GatewayListenerCertificate } from '../listener-certificate.ts'
import { GATEWAY_INVALID_TLS_CONFIG_REASON, resolveGatewayListenerCertificate } from './certificates.ts'
import type { GatewayReconcileInput } from './reconcile-input.ts'
import {
  buildKubeStatusCondition,
  buildKubeWarningCondition,
  isKubeStatusProblem,
  type KubeStatusProblem,
} from './status.ts'

const PROTOCOLS = ['HTTP', 'HTTPS']
const HTTP_ROUTE = { group: GATEWAY_API_GROUP, kind: 'HTTPRoute' }

export interface ValidatedGatewayListener {
  readonly spec: GatewayListener
  /** Its hostname pattern. */
  readonly hostname: string
  /** An accepted listener gets a port. Only a programmed one serves routes. */
  readonly isAccepted: boolean
  readonly isProgrammed: boolean
  readonly certificate: GatewayListenerCertificate | undefined
  readonly supportedKinds: readonly (typeof HTTP_ROUTE)[]
  readonly conditions: readonly KubeStatusCondition[]
}

/** `gatewayProblem` is set if the listener's whole Gateway is rejected. */
export function validateGatewayListener(
  input: GatewayReconcileInput,
  gateway: KubeGateway,
  spec: GatewayListener,
  gatewayProblem: KubeStatusProblem | undefined,
): ValidatedGatewayListener {
  const isSupported = PROTOCOLS.includes(spec.protocol)
  const conflict = isSupported ? findConflict(gateway, spec) : undefined
  const rejection = isSupported ? conflict : { reason: 'UnsupportedProtocol', message: 'Use HTTP or HTTPS' }

  const kinds = spec.allowedRoutes.kinds?.length ? spec.allowedRoutes.kinds : [HTTP_ROUTE]
  const kindProblem = kinds.every(isHttpRoute)
    ? undefined
    : { reason: 'InvalidRouteKinds', message: 'Only HTTPRoute is supported' }
  const supportedKinds = isSupported && kinds.some(isHttpRoute) ? [HTTP_ROUTE] : []

  const certificate = spec.protocol === 'HTTPS' ? resolveGatewayListenerCertificate(input, gateway, spec) : undefined
  const tlsProblem = isKubeStatusProblem(certificate) ? certificate : undefined
  const configProblem = tlsProblem?.reason === GATEWAY_INVALID_TLS_CONFIG_REASON ? tlsProblem : undefined
  const blocker = gatewayProblem ?? rejection ?? tlsProblem ?? (supportedKinds.length === 0 ? kindProblem : undefined)
  return {
    spec,
    hostname: spec.hostname ?? GATEWAY_ANY_HOST_PATTERN,
    isAccepted: !gatewayProblem && !rejection,
    isProgrammed: !blocker,
    certificate: isKubeStatusProblem(certificate) ? undefined : certificate,
    supportedKinds,
    conditions: [
      buildKubeStatusCondition('Accepted', rejection),
      buildKubeStatusCondition('ResolvedRefs', configProblem ? kindProblem : (tlsProblem ?? kindProblem)),
      buildKubeStatusCondition(
        'Programmed',
        configProblem ?? (blocker && { reason: 'Invalid', message: blocker.message }),
      ),
      ...buildKubeWarningCondition('Conflicted', conflict),
      ...buildKubeWarningCondition('OverlappingTLSConfig', rejection ? undefined : findOverlap(gateway, spec)),
    ],
  }
}

function isHttpRoute({ group, kind }: typeof HTTP_ROUTE): boolean {
  return group === HTTP_ROUTE.group && kind === HTTP_ROUTE.kind
}

/** The specification forbids picking a winner, so all listeners on the port are rejected. */
function findConflict(gateway: KubeGateway, listener: GatewayListener): KubeStatusProblem | undefined {
  if (othersOnPort(gateway, listener).every(({ protocol }) => protocol === listener.protocol)) return undefined
  return { reason: 'ProtocolConflict', message: `Port ${listener.port} has both HTTP and HTTPS listeners` }
}

function findOverlap(gateway: KubeGateway, listener: GatewayListener): KubeStatusProblem | undefined {
  if (listener.protocol !== 'HTTPS') return undefined
  const own = listener.hostname ?? GATEWAY_ANY_HOST_PATTERN
  const other = othersOnPort(gateway, listener).find(({ hostname = GATEWAY_ANY_HOST_PATTERN }) =>
    gatewayHostPatternsOverlap(hostname, own),
  )
  return other && { reason: 'OverlappingHostnames', message: `The hostname overlaps with listener ${other.name}` }
}

function othersOnPort({ spec }: KubeGateway, listener: GatewayListener): GatewayListener[] {
  return spec.listeners.filter(
    (each) => each !== listener && each.port === listener.port && PROTOCOLS.includes(each.protocol),
  )
}
