import { hash } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import type { KubeGateway } from '../kubernetes/gateway-api.ts'
import { getNamespacedName, type KubeService, type KubeStringMap } from '../kubernetes/objects.ts'
import type { KubeWriteRequest } from '../kubernetes/write-queue.ts'
import type { GatewayControllerSettings } from '../settings.ts'
import type { GatewayAddressStatus, ValidatedGateway } from './gateways.ts'
import { PodPortAllocator } from './pod-ports.ts'
import type { GatewayReconcileInput } from './reconcile-input.ts'

const CONTROLLER = 'terramirror.dev/controller'
const GATEWAY = 'terramirror.dev/gateway'
const GATEWAY_NAME_LABEL = 'gateway.networking.k8s.io/gateway-name'
const MAX_LABEL_LENGTH = 63
/** The keys that were copied from the Gateway, so that they can be removed without touching those of others. */
const COPIED_LABELS = 'terramirror.dev/copied-labels'
const COPIED_ANNOTATIONS = 'terramirror.dev/copied-annotations'
/** A replica can see a new Service before it sees the Gateway. Deleting the Service would lose the address. */
const DELETE_DELAY_MS = 10_000

/** The Service that gives a Gateway its address. */
export interface PlannedGatewayService extends GatewayAddressStatus {
  readonly gateway: ValidatedGateway
  readonly name: string
  readonly ports: readonly { readonly name: string; readonly port: number; readonly targetPort: number }[]
  readonly writes: readonly KubeWriteRequest[]
}

/** Plans one Service for each Gateway, in the gateway's own namespace, and deletes those whose Gateway is gone. */
export function planGatewayServices(
  input: GatewayReconcileInput,
  gateways: readonly ValidatedGateway[],
): { services: PlannedGatewayService[]; writes: KubeWriteRequest[] } {
  const { namespace, controllerName } = input.settings
  const own = [...input.cluster.services.values()].filter(
    ({ metadata }) => metadata.namespace === namespace && metadata.annotations?.[CONTROLLER] === controllerName,
  )
  const podPorts = new PodPortAllocator(own)
  const services = gateways.map((gateway) => planService(input, gateway, podPorts))
  const needed = new Set(services.map(({ name }) => name))
  const deletions = own
    .filter(({ metadata }) => !needed.has(metadata.name) && metadata.deletionTimestamp === undefined)
    .map(({ metadata: { name, uid } }): KubeWriteRequest => {
      const path = `/api/v1/namespaces/${namespace}/services/${name}`
      return { id: uid, method: 'DELETE', path, body: { preconditions: { uid } }, delayMs: DELETE_DELAY_MS }
    })
  return { services, writes: [...services.flatMap(({ writes }) => writes), ...deletions] }
}

function planService(
  { cluster, settings }: GatewayReconcileInput,
  gateway: ValidatedGateway,
  podPorts: PodPortAllocator,
): PlannedGatewayService {
  // The name of a Gateway can be longer than that of a Service may be.
  const name = `gateway-${hash('sha256', `${settings.controllerName} ${getNamespacedName(gateway.object)}`).slice(0, 20)}`
  const numbers = new Set(gateway.listeners.filter((each) => each.isAccepted).map(({ spec }) => spec.port))
  const ports = [...numbers].flatMap((port) => {
    const targetPort = podPorts.assign(name, port)
    return targetPort === undefined ? [] : { name: `port-${port}`, port, targetPort }
  })
  const key = `${settings.namespace}/${name}`
  const present = cluster.services.get(key)
  // A Gateway that has become invalid keeps its Service, and with it its address.
  const writes =
    ports.length === 0 ? [] : planServiceWrite(describeService(settings, gateway.object, name, ports), present)
  const addresses = present ? getAddresses(present) : []
  const pending = [
    ports.length < numbers.size && { reason: 'NoResources', message: "The gateway's pods have no free port" },
    writes.length > 0 && { reason: 'Pending', message: `Service ${key} is being written. Errors are in the log` },
    addresses.length === 0 && { reason: 'AddressNotAssigned', message: `Service ${key} has no address yet` },
  ].find((problem) => problem !== false)
  return { gateway, name, ports, writes, addresses, pending }
}

function describeService(
  settings: GatewayControllerSettings,
  gateway: KubeGateway,
  name: string,
  ports: PlannedGatewayService['ports'],
) {
  const { namespace, controllerName, serviceType: type, podLabels: selector } = settings
  const { labels: copiedLabels = {}, annotations: copied = {} } = gateway.spec.infrastructure ?? {}
  const { name: gatewayName } = gateway.metadata
  // The API server would reject the whole Service for a longer value.
  const labels = {
    ...copiedLabels,
    ...(gatewayName.length <= MAX_LABEL_LENGTH && { [GATEWAY_NAME_LABEL]: gatewayName }),
  }
  const annotations = {
    ...copied,
    [CONTROLLER]: controllerName,
    [GATEWAY]: getNamespacedName(gateway),
    [COPIED_LABELS]: Object.keys(copiedLabels).join(),
    [COPIED_ANNOTATIONS]: Object.keys(copied).join(),
  }
  // Otherwise a node replaces the client's address with its own.
  const trafficPolicy = type === 'LoadBalancer' ? { externalTrafficPolicy: 'Local' } : {}
  return { metadata: { namespace, name, labels, annotations }, spec: { type, selector, ports, ...trafficPolicy } }
}

function planServiceWrite(
  desired: ReturnType<typeof describeService>,
  present: KubeService | undefined,
): KubeWriteRequest[] {
  const { metadata, spec } = desired
  const path = `/api/v1/namespaces/${metadata.namespace}/services`
  if (present === undefined) return [{ id: metadata.name, method: 'POST', path, body: desired }]

  const { resourceVersion, labels: oldLabels = {}, annotations: old = {} } = present.metadata
  const { type, selector: oldSelector = {} } = present.spec
  const labels = diff(oldLabels, metadata.labels, old[COPIED_LABELS]?.split(','))
  const annotations = diff(old, metadata.annotations, old[COPIED_ANNOTATIONS]?.split(','))
  const selector = diff(oldSelector, spec.selector, Object.keys(oldSelector))
  const ports = present.spec.ports?.map(({ name, port, targetPort }) => ({ name, port, targetPort }))
  if (!labels && !annotations && !selector && type === spec.type && isDeepStrictEqual(ports, spec.ports)) return []
  const body = { metadata: { resourceVersion, labels, annotations }, spec: { ...spec, selector } }
  return [{ id: metadata.name, method: 'PATCH', path: `${path}/${metadata.name}`, body }]
}

/** A merge patch that sets the desired keys and removes our other keys. Undefined if nothing changes. */
function diff(present: KubeStringMap, desired: KubeStringMap, ownKeys: readonly string[] = []): object | undefined {
  const changed = [...ownKeys, ...Object.keys(desired)].filter((key) => present[key] !== desired[key])
  return changed.length === 0 ? undefined : Object.fromEntries(changed.map((key) => [key, desired[key] ?? null]))
}

function getAddresses({ spec, status }: KubeService): readonly string[] {
  if (spec.type !== 'LoadBalancer') return spec.clusterIPs ?? []
  return (status?.loadBalancer?.ingress ?? []).flatMap(({ ip, hostname }) => ip ?? hostname ?? [])
}
