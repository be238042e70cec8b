import { getNamespacedName, sortKubeObjectsByAge } from '../kubernetes/objects.ts'
import type { KubeWriteRequest } from '../kubernetes/write-queue.ts'
import type {
  GatewayPortRouting,
  GatewayRouteMatchCriteria,
  GatewayRoutingTable,
  GatewayVirtualHost,
} from '../routing-table.ts'
import { BackendTlsPolicyResolver } from './backend-tls.ts'
import { createKubeBackendRefResolver } from './backends.ts'
import { listManagedGateways, planGatewayClassStatusWrites } from './gateway-classes.ts'
import { type PlannedGatewayService, planGatewayServices } from './gateway-services.ts'
import { planGatewayStatusWrite, validateGateway } from './gateways.ts'
import type { ValidatedGatewayListener } from './listeners.ts'
import type { GatewayReconcileInput } from './reconcile-input.ts'
import { attachRouteToListeners, type GatewayRouteAttachment } from './routes.ts'

/** What to serve, and what to change in the cluster. */
export interface GatewayReconcilePlan {
  readonly table: GatewayRoutingTable
  /** Empty when the cluster has converged. */
  readonly writes: readonly KubeWriteRequest[]
}

/** Computes the plan from the input alone, without I/O. Replicas that see the same objects get the same plan. */
export function planGatewayReconciliation(input: GatewayReconcileInput): GatewayReconcilePlan {
  const { cluster, settings } = input
  const gateways = listManagedGateways(cluster, settings.controllerName).map((each) => validateGateway(input, each))
  const { services, writes: serviceWrites } = planGatewayServices(input, gateways)

  const policies = new BackendTlsPolicyResolver(input)
  const resolveBackend = createKubeBackendRefResolver(cluster, policies)
  const gatewaysByKey = new Map(gateways.map((gateway) => [getNamespacedName(gateway.object), gateway]))
  const routes = sortKubeObjectsByAge(cluster.routes).map((route) =>
    attachRouteToListeners(input, route, gatewaysByKey, resolveBackend),
  )

  const attachments = routes.flatMap((route) => route.attachments)
  const byListener = Map.groupBy(attachments, ({ listener }) => listener)
  const countRoutes = (listener: ValidatedGatewayListener) =>
    byListener.get(listener)?.filter((each) => each.isAccepted).length ?? 0
  const gatewaysUsing = (service: string) =>
    attachments.filter(({ rules }) => rules.some((rule) => rule.services.includes(service))).map((each) => each.gateway)
  return {
    table: buildTable(services, byListener),
    writes: [
      ...serviceWrites,
      ...planGatewayClassStatusWrites(input),
      ...services.flatMap((service) => planGatewayStatusWrite(input, service.gateway, service, countRoutes)),
      ...policies.planStatusWrites(gatewaysUsing),
      ...routes.flatMap((route) => route.writes),
    ],
  }
}

function buildTable(
  services: readonly PlannedGatewayService[],
  attachments: ReadonlyMap<ValidatedGatewayListener, readonly GatewayRouteAttachment[]>,
): GatewayRoutingTable {
  const table = new Map<number, GatewayPortRouting>()
  for (const { gateway, ports } of services) {
    for (const { port, targetPort } of ports) {
      const listeners = gateway.listeners.filter(({ isAccepted, spec }) => isAccepted && spec.port === port)
      table.set(targetPort, {
        gateway: getNamespacedName(gateway.object),
        port,
        scheme: listeners[0]?.spec.protocol === 'HTTPS' ? 'https' : 'http',
        listeners: new Map(listeners.map((each) => [each.hostname, buildVirtualHost(each, attachments.get(each))])),
      })
    }
  }
  return table
}

function buildVirtualHost(
  listener: ValidatedGatewayListener,
  attachments: readonly GatewayRouteAttachment[] = [],
): GatewayVirtualHost {
  const matches = new Map<string, GatewayRouteMatchCriteria[]>()
  for (const { hostnames, rules } of listener.isProgrammed ? attachments : []) {
    for (const hostname of hostnames) {
      const list = matches.get(hostname) ?? []
      for (const rule of rules) list.push(...rule.matches)
      matches.set(hostname, list)
    }
  }
  for (const list of matches.values()) list.sort(byPrecedence)
  return { certificate: listener.certificate, matches }
}

/** Sorting is stable, so a tie goes to the older route, and within a route to the earlier rule. */
function byPrecedence(a: GatewayRouteMatchCriteria, b: GatewayRouteMatchCriteria): number {
  return (
    Number(b.isExact) - Number(a.isExact) ||
    b.path.length - a.path.length ||
    Number(b.method !== undefined) - Number(a.method !== undefined) ||
    b.headers.length - a.headers.length ||
    b.queryParams.length - a.queryParams.length
  )
}
