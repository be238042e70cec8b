import type { KubeClusterSnapshot } from '../kubernetes/cluster.ts'
import { GATEWAY_API_GROUP, type KubeObjectReference } from '../kubernetes/gateway-api.ts'
import type { KubeObject } from '../kubernetes/objects.ts'
import type { KubeStatusProblem } from './status.ts'

export function getReferencedKubeNamespace(reference: KubeObjectReference, owner: KubeObject): string {
  return reference.namespace ?? owner.metadata.namespace ?? ''
}

/**
 * A reference into another namespace needs a ReferenceGrant there. The result does not reveal whether the target
 * exists.
 */
export function findMissingReferenceGrant(
  cluster: KubeClusterSnapshot,
  ownerKind: 'Gateway' | 'HTTPRoute',
  owner: KubeObject,
  reference: KubeObjectReference,
): KubeStatusProblem | undefined {
  const source = owner.metadata.namespace
  const target = getReferencedKubeNamespace(reference, owner)
  if (source === target) return undefined
  const { group, kind, name } = reference
  const isGranted = cluster.grants.some(
    ({ metadata, spec }) =>
      metadata.namespace === target &&
      spec?.from.some(
        (from) => from.group === GATEWAY_API_GROUP && from.kind === ownerKind && from.namespace === source,
      ) &&
      spec.to.some((to) => to.group === group && to.kind === kind && (to.name ?? name) === name),
  )
  if (isGranted) return undefined
  const message = `No ReferenceGrant in ${target} lets ${ownerKind}s of ${source} refer to ${kind} ${name}`
  return { reason: 'RefNotPermitted', message }
}
