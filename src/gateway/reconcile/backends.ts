import type { KubeClusterSnapshot } from '../kubernetes/cluster.ts'
import { type KubeHttpRoute, type KubeObjectReference, refersToKubeCoreKind } from '../kubernetes/gateway-api.ts'
import type { KubeEndpointSlice, KubeServicePort } from '../kubernetes/objects.ts'
import type { GatewayBackendEndpoint, GatewayRouteBackend } from '../routing-table.ts'
import type { BackendTlsPolicyResolver } from './backend-tls.ts'
import { findMissingReferenceGrant, getReferencedKubeNamespace } from './grants.ts'
import type { KubeStatusProblem } from './status.ts'

const UNSUPPORTED_PROTOCOLS = ['kubernetes.io/h2c', 'kubernetes.io/ws', 'kubernetes.io/wss']

/** A valid reference to a Service. `backend` is undefined if its BackendTLSPolicy is invalid. */
export interface ResolvedKubeBackendRef {
  /** `NAMESPACE/NAME`. */
  readonly service: string
  readonly backend: GatewayRouteBackend | undefined
}

export type KubeBackendRefResolver = (
  route: KubeHttpRoute,
  reference: KubeObjectReference,
) => ResolvedKubeBackendRef | KubeStatusProblem

/** A resolver for one reconciliation. Routes to the same port of a Service share one list of endpoints. */
export function createKubeBackendRefResolver(
  cluster: KubeClusterSnapshot,
  policies: BackendTlsPolicyResolver,
): KubeBackendRefResolver {
  const endpointsByPort = new Map<KubeServicePort, GatewayBackendEndpoint[]>()
  return (route, reference) => {
    const { kind, name } = reference
    if (!refersToKubeCoreKind(reference, 'Service'))
      return { reason: 'InvalidKind', message: `${kind} ${name} is not a Service` }
    const missingGrant = findMissingReferenceGrant(cluster, 'HTTPRoute', route, reference)
    if (missingGrant) return missingGrant

    const key = `${getReferencedKubeNamespace(reference, route)}/${name}`
    const problem = (reason: string, text: string) => ({ reason, message: `Service ${key} ${text}` })
    const service = cluster.services.get(key)
    if (service === undefined) return problem('BackendNotFound', 'does not exist')
    // An external name could lead into any namespace without a grant.
    if (service.spec.type === 'ExternalName') return problem('InvalidKind', 'has the unsupported type ExternalName')
    const port = service.spec.ports?.find((each) => each.port === reference.port && each.protocol === 'TCP')
    if (port === undefined) return problem('BackendNotFound', `has no TCP port ${reference.port}`)
    if (UNSUPPORTED_PROTOCOLS.includes(port.appProtocol ?? '')) {
      return problem('UnsupportedProtocol', `requires ${port.appProtocol}, but only HTTP/1.1 is supported`)
    }

    const endpoints = endpointsByPort.get(port) ?? listReadyEndpoints(cluster.endpointSlices.get(key) ?? [], port)
    endpointsByPort.set(port, endpoints)
    const tls = policies.resolveTls(service, port)
    return { service: key, backend: tls === 'invalid' ? undefined : { endpoints, tls } }
  }
}

/** A slice has the pods' port numbers, so only the port name links it to the Service's port. */
function listReadyEndpoints(
  slices: readonly KubeEndpointSlice[],
  servicePort: KubeServicePort,
): GatewayBackendEndpoint[] {
  return slices.flatMap(({ addressType, ports, endpoints }) => {
    const port = ports?.find(({ name = '' }) => name === (servicePort.name ?? ''))?.port
    if (port === undefined || addressType === 'FQDN') return []
    const ready = (endpoints ?? []).filter(({ conditions }) => conditions?.ready !== false)
    return ready.flatMap(({ addresses: [host] }) => (host === undefined ? [] : { host, port }))
  })
}
