import { isIP } from 'node:net'
import type { KubeGateway } from '../kubernetes/gateway-api.ts'
import type { KubeStatusCondition } from '../kubernetes/objects.ts'
import type { KubeWriteRequest } from '../kubernetes/write-queue.ts'
import { GATEWAY_PARAMETERS_REF_PROBLEM } from './gateway-classes.ts'
import { type ValidatedGatewayListener, validateGatewayListener } from './listeners.ts'
import type { GatewayReconcileInput } from './reconcile-input.ts'
import {
  buildKubeStatusCondition,
  type KubeStatusProblem,
  mergeStatusConditions,
  planKubeStatusWrite,
} from './status.ts'

/** The limit of `status.addresses` in the CRD. */
const MAX_ADDRESSES = 16

export interface ValidatedGateway {
  readonly object: KubeGateway
  /** Why the whole Gateway is rejected. */
  readonly problem: KubeStatusProblem | undefined
  readonly listeners: readonly ValidatedGatewayListener[]
}

/** Where clients reach a Gateway, and what its Service still lacks. */
export interface GatewayAddressStatus {
  readonly addresses: readonly string[]
  readonly pending: KubeStatusProblem | undefined
}

export function validateGateway(input: GatewayReconcileInput, object: KubeGateway): ValidatedGateway {
  const problem = findUnsupportedField(object)
  const listeners = object.spec.listeners.map((listener) => validateGatewayListener(input, object, listener, problem))
  return { object, problem, listeners }
}

export function planGatewayStatusWrite(
  input: GatewayReconcileInput,
  gateway: ValidatedGateway,
  { addresses, pending }: GatewayAddressStatus,
  countRoutes: (listener: ValidatedGatewayListener) => number,
): KubeWriteRequest[] {
  const { object, problem, listeners } = gateway
  const invalid = { reason: 'Invalid', message: problem?.message ?? 'No listener is valid' }
  const programmed = buildKubeStatusCondition(
    'Programmed',
    listeners.some((each) => each.isProgrammed) ? pending : invalid,
  )
  return planKubeStatusWrite('gateways', object, {
    addresses: addresses
      .slice(0, MAX_ADDRESSES)
      .map((value) => ({ type: isIP(value) ? 'IPAddress' : 'Hostname', value })),
    conditions: mergeStatusConditions(
      input,
      object,
      [acceptedCondition(gateway), programmed],
      object.status?.conditions,
    ),
    listeners: listeners.map((listener) => {
      const { spec, supportedKinds } = listener
      const present = object.status?.listeners?.find(({ name }) => name === spec.name)
      const conditions = mergeStatusConditions(input, object, listener.conditions, present?.conditions)
      return { name: spec.name, supportedKinds, attachedRoutes: countRoutes(listener), conditions }
    }),
  })
}

/** Ignoring these fields would publish the Gateway at another address, or with less protection, than requested. */
function findUnsupportedField({ spec }: KubeGateway): KubeStatusProblem | undefined {
  if (spec.infrastructure?.parametersRef) return GATEWAY_PARAMETERS_REF_PROBLEM
  if (spec.addresses?.length) return { reason: 'UnsupportedAddress', message: 'spec.addresses is not supported' }
  if (!spec.tls?.frontend && !spec.tls?.backend) return undefined
  return { reason: 'Invalid', message: 'Client certificates (spec.tls) are not supported' }
}

function acceptedCondition({ problem, listeners }: ValidatedGateway): KubeStatusCondition {
  const invalid = listeners.filter((each) => !each.isProgrammed).map(({ spec }) => spec.name)
  if (problem || invalid.length === 0) return buildKubeStatusCondition('Accepted', problem)
  const status = listeners.some((each) => each.isAccepted) ? 'True' : 'False'
  return { type: 'Accepted', status, reason: 'ListenersNotValid', message: `Invalid listeners: ${invalid.join(', ')}` }
}
