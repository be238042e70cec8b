import { isIP } from 'node:net'
import type { Gateway } from '../kubernetes/gateway-api.ts'
import type { Condition } from '../kubernetes/objects.ts'
import type { Write } from '../kubernetes/writer.ts'
import { NO_PARAMETERS } from './gateway-classes.ts'
import { type ResolvedListener, resolveListener } from './listeners.ts'
import type { Round } from './round.ts'
import { condition, mergeConditions, type Problem, writeStatus } from './status.ts'

/** The limit of `status.addresses` in the CRD. */
const MAX_ADDRESSES = 16

export interface ResolvedGateway {
  readonly object: Gateway
  /** Why the whole Gateway is rejected. */
  readonly problem: Problem | undefined
  readonly listeners: readonly ResolvedListener[]
}

/** Where clients reach a Gateway, and what its Service still lacks. */
export interface Reachability {
  readonly addresses: readonly string[]
  readonly pending: Problem | undefined
}

export function resolveGateway(input: Round, object: Gateway): ResolvedGateway {
  const problem = findUnsupportedField(object)
  const listeners = object.spec.listeners.map((listener) => resolveListener(input, object, listener, problem))
  return { object, problem, listeners }
}

export function writeGatewayStatus(
  input: Round,
  gateway: ResolvedGateway,
  { addresses, pending }: Reachability,
  countRoutes: (listener: ResolvedListener) => number,
): Write[] {
  const { object, problem, listeners } = gateway
  const invalid = { reason: 'Invalid', message: problem?.message ?? 'No listener is valid' }
  const programmed = condition('Programmed', listeners.some((each) => each.isProgrammed) ? pending : invalid)
  return writeStatus('gateways', object, {
    addresses: addresses
      .slice(0, MAX_ADDRESSES)
      .map((value) => ({ type: isIP(value) ? 'IPAddress' : 'Hostname', value })),
    conditions: mergeConditions(input, object, [acceptedCondition(gateway), programmed], object.status?.conditions),
    listeners: listeners.map((listener) => {
      const { spec, supportedKinds } = listener
      const present = object.status?.listeners?.find(({ name }) => name === spec.name)
      const conditions = mergeConditions(input, object, listener.conditions, present?.conditions)
      return { name: spec.name, supportedKinds, attachedRoutes: countRoutes(listener), conditions }
    }),
  })
}

/** Ignoring these fields would publish the Gateway at another address, or with less protection, than requested. */
function findUnsupportedField({ spec }: Gateway): Problem | undefined {
  if (spec.infrastructure?.parametersRef) return NO_PARAMETERS
  if (spec.addresses?.length) return { reason: 'UnsupportedAddress', message: 'spec.addresses is not supported' }
  if (!spec.tls?.frontend && !spec.tls?.backend) return undefined
  return { reason: 'Invalid', message: 'Client certificates (spec.tls) are not supported' }
}

function acceptedCondition({ problem, listeners }: ResolvedGateway): Condition {
  const invalid = listeners.filter((each) => !each.isProgrammed).map(({ spec }) => spec.name)
  if (problem || invalid.length === 0) return condition('Accepted', problem)
  const status = listeners.some((each) => each.isAccepted) ? 'True' : 'False'
  return { type: 'Accepted', status, reason: 'ListenersNotValid', message: `Invalid listeners: ${invalid.join(', ')}` }
}
