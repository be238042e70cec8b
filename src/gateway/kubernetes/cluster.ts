import {
  GATEWAY_API_GROUP,
  type KubeBackendTlsPolicy,
  type KubeGateway,
  type KubeGatewayClass,
  type KubeHttpRoute,
  type KubeReferenceGrant,
} from './gateway-api.ts'
import {
  type CustomResourceDefinition,
  getNamespacedName,
  type KubeEndpointSlice,
  type KubeObject,
  type KubeService,
  type SecretOrConfigMap,
} from './objects.ts'
import type { KubeWatchCacheReader, MissingKubeObjectReason } from './watch-cache.ts'

const CRDS = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions'
/** The Gateway API accepts any text as the name in a reference. Only these can name an object. */
const OBJECT_NAME = /^[a-z0-9.-]+$/

const EXPLANATIONS: Readonly<Record<MissingKubeObjectReason, string>> = {
  missing: 'does not exist',
  forbidden: 'may not be read by the gateway. Give its service account a Role with list and watch for this name',
  unreadable: "cannot be read. The gateway's log has the reason",
}

/** The state of the cluster during one reconciliation. */
export interface KubeClusterSnapshot {
  /** The release of each installed CRD, such as `v1.6.1`. */
  readonly bundleVersions: readonly string[]
  readonly missingCrds: readonly string[]
  readonly gatewayClasses: readonly KubeGatewayClass[]
  readonly gateways: readonly KubeGateway[]
  readonly routes: readonly KubeHttpRoute[]
  readonly grants: readonly KubeReferenceGrant[]
  readonly backendTlsPolicies: readonly KubeBackendTlsPolicy[]
  /** By name. */
  readonly namespaces: ReadonlyMap<string, KubeObject>
  /** By `NAMESPACE/NAME`. */
  readonly services: ReadonlyMap<string, KubeService>
  /** By `NAMESPACE/NAME` of their Service. */
  readonly endpointSlices: ReadonlyMap<string, readonly KubeEndpointSlice[]>
  /** The object, or a sentence that says why there is none. These kinds are only ever read by name. */
  findSecretOrConfigMap(kind: 'Secret' | 'ConfigMap', namespace: string, name: string): SecretOrConfigMap | string
}

/** The gateway's own namespace, and those that it serves. An empty list means all. */
export interface KubeNamespaceScope {
  readonly namespace: string
  readonly watchNamespaces: readonly string[]
}

/** Reads everything that a reconciliation needs. A kind whose CRD is not installed has no objects. */
export function readKubeClusterSnapshot(
  reader: KubeWatchCacheReader,
  { namespace, watchNamespaces }: KubeNamespaceScope,
): KubeClusterSnapshot {
  const bundleVersions: string[] = []
  const missingCrds: string[] = []
  function list<T extends KubeObject>(api: string, plural: string, namespaces = watchNamespaces): T[] {
    if (namespaces.length === 0) return reader.list({ path: `${api}/${plural}` })
    return [...new Set(namespaces)].flatMap((each) => reader.list<T>({ path: `${api}/namespaces/${each}/${plural}` }))
  }
  function listCustom<T extends KubeObject>(plural: string, namespaces = watchNamespaces): T[] {
    const [crd] = reader.list<CustomResourceDefinition>({ path: CRDS, name: `${plural}.${GATEWAY_API_GROUP}` })
    const version = crd && findServedVersion(crd)
    if (crd) bundleVersions.push(crd.metadata.annotations?.[`${GATEWAY_API_GROUP}/bundle-version`] ?? 'unknown')
    if (version) return list(`/apis/${GATEWAY_API_GROUP}/${version}`, plural, namespaces)
    missingCrds.push(plural)
    return []
  }
  const services = list<KubeService>(
    '/api/v1',
    'services',
    watchNamespaces.length ? [namespace, ...watchNamespaces] : [],
  )
  return {
    gatewayClasses: listCustom('gatewayclasses', []),
    gateways: listCustom('gateways'),
    routes: listCustom('httproutes'),
    grants: listCustom('referencegrants'),
    backendTlsPolicies: listCustom('backendtlspolicies'),
    bundleVersions,
    missingCrds,
    namespaces: new Map(list('/api/v1', 'namespaces', []).map((each) => [each.metadata.name, each])),
    services: new Map(services.map((each) => [getNamespacedName(each), each])),
    endpointSlices: Map.groupBy(list<KubeEndpointSlice>('/apis/discovery.k8s.io/v1', 'endpointslices'), getServiceKey),
    findSecretOrConfigMap(kind, dataNamespace, name) {
      const path = `/api/v1/namespaces/${dataNamespace}/${kind.toLowerCase()}s`
      const found = OBJECT_NAME.test(name) ? reader.find<SecretOrConfigMap>({ path, name }) : 'missing'
      return typeof found === 'string' ? `${kind} ${dataNamespace}/${name} ${EXPLANATIONS[found]}` : found
    },
  }
}

/** Before v1.5 of the Gateway API, ReferenceGrant had no v1. */
function findServedVersion({ spec, status }: CustomResourceDefinition): string | undefined {
  if (!status?.conditions?.some((each) => each.type === 'Established' && each.status === 'True')) return undefined
  return ['v1', 'v1beta1'].find((candidate) => spec.versions.some(({ name, served }) => served && name === candidate))
}

function getServiceKey({ metadata }: KubeEndpointSlice): string {
  return `${metadata.namespace}/${metadata.labels?.['kubernetes.io/service-name']}`
}
