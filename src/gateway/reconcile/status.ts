import { isDeepStrictEqual } from 'node:util'
import { GATEWAY_API_GROUP, type KubeRouteOrPolicyStatusEntry } from '../kubernetes/gateway-api.ts'
import type { KubeObject, KubeStatusCondition } from '../kubernetes/objects.ts'
import type { KubeWriteRequest } from '../kubernetes/write-queue.ts'
import type { GatewayReconcileInput } from './reconcile-input.ts'

/** Conditions of these types are removed when they no longer apply. All other types belong to someone else. */
const OWN_TYPES = new Set([
  'Accepted',
  'Programmed',
  'ResolvedRefs',
  'SupportedVersion',
  'Conflicted',
  'OverlappingTLSConfig',
  'PartiallyInvalid',
])

/** Why something is invalid: a reason that the Gateway API defines, and a readable message. */
export interface KubeStatusProblem {
  readonly reason: string
  readonly message: string
}

export function isKubeStatusProblem(value: object | undefined): value is KubeStatusProblem {
  return value !== undefined && 'reason' in value
}

/** A condition that is true unless there is a problem. */
export function buildKubeStatusCondition(type: string, problem: KubeStatusProblem | undefined): KubeStatusCondition {
  return problem ? { type, status: 'False', ...problem } : { type, status: 'True', reason: type, message: '' }
}

/** A condition that exists only while there is a problem, such as `Conflicted`. */
export function buildKubeWarningCondition(type: string, problem: KubeStatusProblem | undefined): KubeStatusCondition[] {
  return problem ? [{ type, status: 'True', ...problem }] : []
}

/** Updates the present conditions, keeping their order. `lastTransitionTime` moves only when a status flips. */
export function mergeStatusConditions(
  input: GatewayReconcileInput,
  object: KubeObject,
  desired: readonly KubeStatusCondition[],
  present: readonly KubeStatusCondition[] = [],
): KubeStatusCondition[] {
  const kept = present.filter(({ type }) => !OWN_TYPES.has(type) || desired.some((each) => each.type === type))
  const merged = new Map(kept.map((each) => [each.type, each]))
  for (const { type, status, reason, message } of desired) {
    const old = merged.get(type)
    const lastTransitionTime = (old?.status === status && old.lastTransitionTime) || input.now
    const observedGeneration = object.metadata.generation
    merged.set(type, { type, status, reason, message, observedGeneration, lastTransitionTime })
  }
  return [...merged.values()]
}

/** Updates our entries in `parents` or `ancestors`. Other controllers' entries keep their content and position. */
export function mergeKubeRouteOrPolicyStatus(
  input: GatewayReconcileInput,
  object: KubeObject,
  desired: readonly Omit<KubeRouteOrPolicyStatusEntry, 'controllerName'>[],
  present: readonly KubeRouteOrPolicyStatusEntry[] = [],
): KubeRouteOrPolicyStatusEntry[] {
  const { controllerName } = input.settings
  const remaining = new Map(desired.map((entry) => [getReferenceKey(entry), entry]))
  const take = (key: string, old?: KubeRouteOrPolicyStatusEntry): KubeRouteOrPolicyStatusEntry[] => {
    const entry = remaining.get(key)
    if (entry === undefined) return []
    remaining.delete(key)
    return [
      { controllerName, ...entry, conditions: mergeStatusConditions(input, object, entry.conditions, old?.conditions) },
    ]
  }
  const kept = present.flatMap((old) => (old.controllerName === controllerName ? take(getReferenceKey(old), old) : old))
  return [...kept, ...[...remaining.keys()].flatMap((key) => take(key))]
}

function getReferenceKey({ parentRef, ancestorRef }: Omit<KubeRouteOrPolicyStatusEntry, 'controllerName'>): string {
  const { namespace, name, sectionName, port } = parentRef ?? ancestorRef ?? {}
  return JSON.stringify([namespace, name, sectionName, port])
}

/** The write that sets these lists of an object's status. None if they are already equal. */
export function planKubeStatusWrite(
  plural: string,
  object: KubeObject & { readonly status?: Readonly<Record<string, unknown>> },
  status: Readonly<Record<string, readonly unknown[]>>,
): KubeWriteRequest[] {
  if (Object.entries(status).every(([key, list]) => isDeepStrictEqual(object.status?.[key] ?? [], list))) return []
  const { namespace, name, uid, resourceVersion } = object.metadata
  const path = `/apis/${GATEWAY_API_GROUP}/v1${namespace ? `/namespaces/${namespace}` : ''}/${plural}/${name}/status`
  return [{ id: uid, method: 'PATCH', path, body: { metadata: { resourceVersion }, status } }]
}
