import type { KubeClusterSnapshot } from '../../src/gateway/kubernetes/cluster.ts'
import { GATEWAY_API_GROUP } from '../../src/gateway/kubernetes/gateway-api.ts'
import { getNamespacedName } from '../../src/gateway/kubernetes/objects.ts'
import { type GatewayReconcilePlan, planGatewayReconciliation } from '../../src/gateway/reconcile/reconcile.ts'
import type { GatewayControllerSettings } from '../../src/gateway/settings.ts'
import type { KubernetesResource } from '../deploy/kubernetes.ts'

/** Objects with their defaults, as the API server returns them, for tests without a cluster. All share a namespace. */

export const TEST_GATEWAY_SETTINGS: GatewayControllerSettings = {
  controllerName: 'terramirror.dev/gateway',
  namespace: 'ns',
  watchNamespaces: [],
  serviceType: 'ClusterIP',
  podLabels: { app: 'gateway' },
  authoritySecret: 'authority',
  certificateDomains: ['example.com'],
}
export const RECONCILE_TIMESTAMP = '2030-01-01T00:00:00Z'

let created = 0

/** Each object is newer than the previous one. */
export function buildKubeResource(kind: string, name: string, fields: object = {}): KubernetesResource {
  const creationTimestamp = new Date(++created * 1000).toISOString()
  return {
    kind,
    metadata: { namespace: 'ns', name, uid: `${kind} ${name}`, resourceVersion: '1', generation: 1, creationTimestamp },
    ...fields,
  }
}

export function buildGateway(listeners: object[] = [{}], spec: object = {}, name = 'main'): KubernetesResource {
  const defaults = { port: 80, protocol: 'HTTP', allowedRoutes: { namespaces: { from: 'Same' } } }
  const complete = listeners.map((each, index) => ({ name: `l${index}`, ...defaults, ...each }))
  return buildKubeResource('Gateway', name, { spec: { gatewayClassName: 'ours', listeners: complete, ...spec } })
}

export function buildHttpRoute(rules: object[] = [{}], name = 'route'): KubernetesResource {
  const defaults = {
    matches: [{ path: { type: 'PathPrefix', value: '/' } }],
    backendRefs: [{ group: '', kind: 'Service', name: 'backend', port: 80, weight: 1 }],
  }
  const parentRefs = [{ group: GATEWAY_API_GROUP, kind: 'Gateway', name: 'main' }]
  return buildKubeResource('HTTPRoute', name, {
    spec: { parentRefs, rules: rules.map((each) => ({ ...defaults, ...each })) },
  })
}

/** The plan for these objects, our class, and the Service `backend`, which has no endpoints. */
export function reconcileObjects(
  objects: KubernetesResource[],
  overrides: Partial<KubeClusterSnapshot> = {},
): GatewayReconcilePlan {
  const all = [
    buildKubeResource('GatewayClass', 'ours', { spec: { controllerName: TEST_GATEWAY_SETTINGS.controllerName } }),
    buildKubeResource('Service', 'backend', {
      spec: { type: 'ClusterIP', ports: [{ name: 'web', port: 80, protocol: 'TCP' }] },
    }),
    ...objects,
  ]
  const ofKind = (wanted: string) => all.filter(({ kind }) => kind === wanted)
  const cluster: KubeClusterSnapshot = {
    bundleVersions: ['v1.6.1'],
    missingCrds: [],
    gatewayClasses: ofKind('GatewayClass'),
    gateways: ofKind('Gateway'),
    routes: ofKind('HTTPRoute'),
    grants: [],
    backendTlsPolicies: ofKind('BackendTLSPolicy'),
    namespaces: new Map(),
    services: new Map(ofKind('Service').map((each) => [getNamespacedName(each), each])),
    endpointSlices: new Map(),
    findSecretOrConfigMap: (kind, _, name) =>
      ofKind(kind).find(({ metadata }) => metadata.name === name) ?? 'does not exist',
    ...overrides,
  }
  return planGatewayReconciliation({
    cluster,
    settings: TEST_GATEWAY_SETTINGS,
    generated: new Map(),
    now: RECONCILE_TIMESTAMP,
  })
}
