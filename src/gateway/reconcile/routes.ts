import { gatewayHostPatternsOverlap } from '../hostnames.ts'
import type { KubeClusterSnapshot } from '../kubernetes/cluster.ts'
import {
  GATEWAY_API_GROUP,
  type KubeGateway,
  type KubeHttpRoute,
  type KubeObjectReference,
} from '../kubernetes/gateway-api.ts'
import { matchesLabelSelector } from '../kubernetes/objects.ts'
import type { KubeWriteRequest } from '../kubernetes/write-queue.ts'
import type { KubeBackendRefResolver } from './backends.ts'
import type { ValidatedGateway } from './gateways.ts'
import { getReferencedKubeNamespace } from './grants.ts'
import type { ValidatedGatewayListener } from './listeners.ts'
import type { GatewayReconcileInput } from './reconcile-input.ts'
import { type CompiledGatewayRouteRule, compileGatewayRouteRule } from './rules.ts'
import {
  buildKubeStatusCondition,
  buildKubeWarningCondition,
  isKubeStatusProblem,
  type KubeStatusProblem,
  mergeKubeRouteOrPolicyStatus,
  planKubeStatusWrite,
} from './status.ts'

/** A route on a listener. */
export interface GatewayRouteAttachment {
  readonly gateway: KubeGateway
  readonly listener: ValidatedGatewayListener
  readonly hostnames: readonly string[]
  readonly rules: readonly CompiledGatewayRouteRule[]
  /** False if no rule is supported. Its requests then get 500 instead of reaching another route. */
  readonly isAccepted: boolean
}

/** Attaches a route to the listeners of our `gateways` (by `NAMESPACE/NAME`), and plans the write of its status. */
export function attachRouteToListeners(
  input: GatewayReconcileInput,
  route: KubeHttpRoute,
  gateways: ReadonlyMap<string, ValidatedGateway>,
  resolveBackend: KubeBackendRefResolver,
): { attachments: GatewayRouteAttachment[]; writes: KubeWriteRequest[] } {
  const parents = (route.spec.parentRefs ?? []).flatMap((parentRef) => {
    const gateway = gateways.get(`${getReferencedKubeNamespace(parentRef, route)}/${parentRef.name}`)
    if (gateway === undefined || parentRef.group !== GATEWAY_API_GROUP || parentRef.kind !== 'Gateway') return []
    return { parentRef, gateway: gateway.object, selected: selectListeners(input.cluster, route, parentRef, gateway) }
  })
  const rules =
    parents.length === 0 ? [] : route.spec.rules.map((rule) => compileGatewayRouteRule(route, rule, resolveBackend))
  const unsupported = rules.every((rule) => rule.unsupported) ? rules[0]?.unsupported : undefined

  // Two parentRefs can select the same listener.
  const attachments = new Map<ValidatedGatewayListener, GatewayRouteAttachment>()
  for (const { gateway, selected } of parents) {
    for (const listener of isKubeStatusProblem(selected) ? [] : selected) {
      const hostnames = hostnamesOn(listener, route)
      attachments.set(listener, { gateway, listener, hostnames, rules, isAccepted: !unsupported })
    }
  }

  const entries = parents.map(({ parentRef, selected }) => {
    const rejection = isKubeStatusProblem(selected) ? selected : unsupported
    const conditions = [
      buildKubeStatusCondition('Accepted', rejection),
      buildKubeStatusCondition('ResolvedRefs', rules.find((rule) => rule.referenceProblem)?.referenceProblem),
      ...buildKubeWarningCondition('PartiallyInvalid', rejection ? undefined : describeDroppedRules(rules)),
    ]
    return { parentRef, conditions }
  })
  const status = { parents: mergeKubeRouteOrPolicyStatus(input, route, entries, route.status?.parents) }
  return { attachments: [...attachments.values()], writes: planKubeStatusWrite('httproutes', route, status) }
}

function selectListeners(
  cluster: KubeClusterSnapshot,
  route: KubeHttpRoute,
  { sectionName, port }: KubeObjectReference,
  gateway: ValidatedGateway,
): ValidatedGatewayListener[] | KubeStatusProblem {
  const named = gateway.listeners.filter(
    ({ spec }) => (sectionName ?? spec.name) === spec.name && (port ?? spec.port) === spec.port,
  )
  if (named.length === 0) return { reason: 'NoMatchingParent', message: 'No listener has this name and port' }
  const allowing = named.filter((listener) => allows(cluster, gateway.object, listener, route))
  if (allowing.length === 0) {
    return { reason: 'NotAllowedByListeners', message: 'No listener allows HTTPRoutes from this namespace' }
  }
  const matching = allowing.filter((listener) => hostnamesOn(listener, route).length > 0)
  if (matching.length > 0) return matching
  return { reason: 'NoMatchingListenerHostname', message: 'No listener matches a hostname of the route' }
}

function allows(
  cluster: KubeClusterSnapshot,
  gateway: KubeGateway,
  listener: ValidatedGatewayListener,
  { metadata }: KubeHttpRoute,
): boolean {
  if (listener.supportedKinds.length === 0) return false
  const { from, selector } = listener.spec.allowedRoutes.namespaces
  if (from === 'All') return true
  if (from === 'Same') return metadata.namespace === gateway.metadata.namespace
  const labels = cluster.namespaces.get(metadata.namespace ?? '')?.metadata.labels
  return from === 'Selector' && selector !== undefined && labels !== undefined && matchesLabelSelector(selector, labels)
}

function hostnamesOn({ hostname }: ValidatedGatewayListener, { spec }: KubeHttpRoute): string[] {
  return spec.hostnames?.length
    ? spec.hostnames.filter((each) => gatewayHostPatternsOverlap(each, hostname))
    : [hostname]
}

/** The specification prescribes the first two words. */
function describeDroppedRules(rules: readonly CompiledGatewayRouteRule[]): KubeStatusProblem | undefined {
  const dropped = rules.flatMap(({ unsupported }, index) =>
    unsupported ? `Dropped Rule spec.rules[${index}]: ${unsupported.message}` : [],
  )
  return dropped.length === 0 ? undefined : { reason: 'UnsupportedValue', message: dropped.join('. ') }
}
