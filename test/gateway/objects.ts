import type { Cluster } from '../../src/gateway/kubernetes/cluster.ts'
import { GATEWAY_GROUP } from '../../src/gateway/kubernetes/gateway-api.ts'
import { keyOf } from '../../src/gateway/kubernetes/objects.ts'
import { type Plan, reconcile } from '../../src/gateway/reconcile/reconcile.ts'
import type { GatewaySettings } from '../../src/gateway/settings.ts'
import type { Resource } from '../deploy/kubernetes.ts'

/** Objects with their defaults, as the API server returns them, for tests without a cluster. All share a namespace. */

export const SETTINGS: GatewaySettings = {
  controllerName: 'terramirror.dev/gateway',
  namespace: 'ns',
  watchNamespaces: [],
  serviceType: 'ClusterIP',
  podLabels: { app: 'gateway' },
  authoritySecret: 'authority',
  certificateDomains: ['example.com'],
}
export const NOW = '2030-01-01T00:00:00Z'

let created = 0

/** Each object is newer than the previous one. */
export function resource(kind: string, name: string, fields: object = {}): Resource {
  const creationTimestamp = new Date(++created * 1000).toISOString()
  return {
    kind,
    metadata: { namespace: 'ns', name, uid: `${kind} ${name}`, resourceVersion: '1', generation: 1, creationTimestamp },
    ...fields,
  }
}

export function gateway(listeners: object[] = [{}], spec: object = {}, name = 'main'): Resource {
  const defaults = { port: 80, protocol: 'HTTP', allowedRoutes: { namespaces: { from: 'Same' } } }
  const complete = listeners.map((each, index) => ({ name: `l${index}`, ...defaults, ...each }))
  return resource('Gateway', name, { spec: { gatewayClassName: 'ours', listeners: complete, ...spec } })
}

export function route(rules: object[] = [{}], name = 'route'): Resource {
  const defaults = {
    matches: [{ path: { type: 'PathPrefix', value: '/' } }],
    backendRefs: [{ group: '', kind: 'Service', name: 'backend', port: 80, weight: 1 }],
  }
  const parentRefs = [{ group: GATEWAY_GROUP, kind: 'Gateway', name: 'main' }]
  return resource('HTTPRoute', name, { spec: { parentRefs, rules: rules.map((each) => ({ ...defaults, ...each })) } })
}

/** The plan for these objects, our class, and the Service `backend`, which has no endpoints. */
export function plan(objects: Resource[], overrides: Partial<Cluster> = {}): Plan {
  const all = [
    resource('GatewayClass', 'ours', { spec: { controllerName: SETTINGS.controllerName } }),
    resource('Service', 'backend', {
      spec: { type: 'ClusterIP', ports: [{ name: 'web', port: 80, protocol: 'TCP' }] },
    }),
    ...objects,
  ]
  const ofKind = (wanted: string) => all.filter(({ kind }) => kind === wanted)
  const cluster: Cluster = {
    bundleVersions: ['v1.6.1'],
    missingCrds: [],
    gatewayClasses: ofKind('GatewayClass'),
    gateways: ofKind('Gateway'),
    routes: ofKind('HTTPRoute'),
    grants: [],
    backendTlsPolicies: ofKind('BackendTLSPolicy'),
    namespaces: new Map(),
    services: new Map(ofKind('Service').map((each) => [keyOf(each), each])),
    endpointSlices: new Map(),
    findData: (kind, _, name) => ofKind(kind).find(({ metadata }) => metadata.name === name) ?? 'does not exist',
    ...overrides,
  }
  return reconcile({ cluster, settings: SETTINGS, generated: new Map(), now: NOW })
}
