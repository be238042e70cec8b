import { intersects } from '../hostnames.ts'
import type { Cluster } from '../kubernetes/cluster.ts'
import { GATEWAY_GROUP, type Gateway, type HttpRoute, type Reference } from '../kubernetes/gateway-api.ts'
import { matchesSelector } from '../kubernetes/objects.ts'
import type { Write } from '../kubernetes/writer.ts'
import type { BackendResolver } from './backends.ts'
import type { ResolvedGateway } from './gateways.ts'
import { namespaceOf } from './grants.ts'
import type { ResolvedListener } from './listeners.ts'
import type { Round } from './round.ts'
import { type ResolvedRule, resolveRule } from './rules.ts'
import { condition, isProblem, mergeEntries, type Problem, warning, writeStatus } from './status.ts'

/** A route on a listener. */
export interface Attachment {
  readonly gateway: Gateway
  readonly listener: ResolvedListener
  readonly hostnames: readonly string[]
  readonly rules: readonly ResolvedRule[]
  /** False if no rule is supported. Its requests then get 500 instead of reaching another route. */
  readonly isAccepted: boolean
}

/** Attaches a route to the listeners of our `gateways` (by `NAMESPACE/NAME`), and brings its status up to date. */
export function attachRoute(
  input: Round,
  route: HttpRoute,
  gateways: ReadonlyMap<string, ResolvedGateway>,
  resolveBackend: BackendResolver,
): { attachments: Attachment[]; writes: Write[] } {
  const parents = (route.spec.parentRefs ?? []).flatMap((parentRef) => {
    const gateway = gateways.get(`${namespaceOf(parentRef, route)}/${parentRef.name}`)
    if (gateway === undefined || parentRef.group !== GATEWAY_GROUP || parentRef.kind !== 'Gateway') return []
    return { parentRef, gateway: gateway.object, selected: selectListeners(input.cluster, route, parentRef, gateway) }
  })
  const rules = parents.length === 0 ? [] : route.spec.rules.map((rule) => resolveRule(route, rule, resolveBackend))
  const unsupported = rules.every((rule) => rule.unsupported) ? rules[0]?.unsupported : undefined

  // Two parentRefs can select the same listener.
  const attachments = new Map<ResolvedListener, Attachment>()
  for (const { gateway, selected } of parents) {
    for (const listener of isProblem(selected) ? [] : selected) {
      const hostnames = hostnamesOn(listener, route)
      attachments.set(listener, { gateway, listener, hostnames, rules, isAccepted: !unsupported })
    }
  }

  const entries = parents.map(({ parentRef, selected }) => {
    const rejection = isProblem(selected) ? selected : unsupported
    const conditions = [
      condition('Accepted', rejection),
      condition('ResolvedRefs', rules.find((rule) => rule.referenceProblem)?.referenceProblem),
      ...warning('PartiallyInvalid', rejection ? undefined : describeDroppedRules(rules)),
    ]
    return { parentRef, conditions }
  })
  const status = { parents: mergeEntries(input, route, entries, route.status?.parents) }
  return { attachments: [...attachments.values()], writes: writeStatus('httproutes', route, status) }
}

function selectListeners(
  cluster: Cluster,
  route: HttpRoute,
  { sectionName, port }: Reference,
  gateway: ResolvedGateway,
): ResolvedListener[] | Problem {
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

function allows(cluster: Cluster, gateway: Gateway, listener: ResolvedListener, { metadata }: HttpRoute): boolean {
  if (listener.supportedKinds.length === 0) return false
  const { from, selector } = listener.spec.allowedRoutes.namespaces
  if (from === 'All') return true
  if (from === 'Same') return metadata.namespace === gateway.metadata.namespace
  const labels = cluster.namespaces.get(metadata.namespace ?? '')?.metadata.labels
  return from === 'Selector' && selector !== undefined && labels !== undefined && matchesSelector(selector, labels)
}

function hostnamesOn({ hostname }: ResolvedListener, { spec }: HttpRoute): string[] {
  return spec.hostnames?.length ? spec.hostnames.filter((each) => intersects(each, hostname)) : [hostname]
}

/** The specification prescribes the first two words. */
function describeDroppedRules(rules: readonly ResolvedRule[]): Problem | undefined {
  const dropped = rules.flatMap(({ unsupported }, index) =>
    unsupported ? `Dropped Rule spec.rules[${index}]: ${unsupported.message}` : [],
  )
  return dropped.length === 0 ? undefined : { reason: 'UnsupportedValue', message: dropped.join('. ') }
}
