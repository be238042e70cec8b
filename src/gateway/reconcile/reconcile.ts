import { keyOf, oldestFirst } from '../kubernetes/objects.ts'
import type { Write } from '../kubernetes/writer.ts'
import type { GatewayPort, Match, RoutingTable, VirtualHost } from '../routing-table.ts'
import { BackendTlsPolicies } from './backend-tls.ts'
import { createBackendResolver } from './backends.ts'
import { listOwnGateways, writeClassStatuses } from './gateway-classes.ts'
import { type GatewayService, planServices } from './gateway-services.ts'
import { resolveGateway, writeGatewayStatus } from './gateways.ts'
import type { ResolvedListener } from './listeners.ts'
import type { Round } from './round.ts'
import { type Attachment, attachRoute } from './routes.ts'

/** What to serve, and what to change in the cluster. */
export interface Plan {
  readonly table: RoutingTable
  /** Empty when the cluster has converged. */
  readonly writes: readonly Write[]
}

/** Computes the plan from the input alone, without I/O. Replicas that see the same objects get the same plan. */
export function reconcile(input: Round): Plan {
  const { cluster, settings } = input
  const gateways = listOwnGateways(cluster, settings.controllerName).map((each) => resolveGateway(input, each))
  const { services, writes: serviceWrites } = planServices(input, gateways)

  const policies = new BackendTlsPolicies(input)
  const resolveBackend = createBackendResolver(cluster, policies)
  const gatewaysByKey = new Map(gateways.map((gateway) => [keyOf(gateway.object), gateway]))
  const routes = oldestFirst(cluster.routes).map((route) => attachRoute(input, route, gatewaysByKey, resolveBackend))

  const attachments = routes.flatMap((route) => route.attachments)
  const byListener = Map.groupBy(attachments, ({ listener }) => listener)
  const countRoutes = (listener: ResolvedListener) =>
    byListener.get(listener)?.filter((each) => each.isAccepted).length ?? 0
  const gatewaysUsing = (service: string) =>
    attachments.filter(({ rules }) => rules.some((rule) => rule.services.includes(service))).map((each) => each.gateway)
  return {
    table: buildTable(services, byListener),
    writes: [
      ...serviceWrites,
      ...writeClassStatuses(input),
      ...services.flatMap((service) => writeGatewayStatus(input, service.gateway, service, countRoutes)),
      ...policies.planStatusWrites(gatewaysUsing),
      ...routes.flatMap((route) => route.writes),
    ],
  }
}

function buildTable(
  services: readonly GatewayService[],
  attachments: ReadonlyMap<ResolvedListener, readonly Attachment[]>,
): RoutingTable {
  const table = new Map<number, GatewayPort>()
  for (const { gateway, ports } of services) {
    for (const { port, targetPort } of ports) {
      const listeners = gateway.listeners.filter(({ isAccepted, spec }) => isAccepted && spec.port === port)
      table.set(targetPort, {
        gateway: keyOf(gateway.object),
        port,
        scheme: listeners[0]?.spec.protocol === 'HTTPS' ? 'https' : 'http',
        listeners: new Map(listeners.map((each) => [each.hostname, buildVirtualHost(each, attachments.get(each))])),
      })
    }
  }
  return table
}

function buildVirtualHost(listener: ResolvedListener, attachments: readonly Attachment[] = []): VirtualHost {
  const matches = new Map<string, Match[]>()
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
function byPrecedence(a: Match, b: Match): number {
  return (
    Number(b.isExact) - Number(a.isExact) ||
    b.path.length - a.path.length ||
    Number(b.method !== undefined) - Number(a.method !== undefined) ||
    b.headers.length - a.headers.length ||
    b.queryParams.length - a.queryParams.length
  )
}
