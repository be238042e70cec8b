import { X509Certificate } from 'node:crypto'
import type { KubeClusterSnapshot } from '../kubernetes/cluster.ts'
import {
  GATEWAY_API_GROUP,
  type KubeBackendTlsPolicy,
  type KubeGateway,
  type KubeObjectReference,
  refersToKubeCoreKind,
} from '../kubernetes/gateway-api.ts'
import {
  getNamespacedName,
  type KubeService,
  type KubeServicePort,
  sortKubeObjectsByAge,
} from '../kubernetes/objects.ts'
import type { KubeWriteRequest } from '../kubernetes/write-queue.ts'
import type { GatewayBackendTlsSettings } from '../routing-table.ts'
import { getReferencedKubeNamespace } from './grants.ts'
import type { GatewayReconcileInput } from './reconcile-input.ts'
import {
  buildKubeStatusCondition,
  type KubeStatusProblem,
  mergeKubeRouteOrPolicyStatus,
  planKubeStatusWrite,
} from './status.ts'

/** The limit of `status.ancestors` in the CRD. */
const MAX_ANCESTORS = 16

interface Target {
  readonly policy: KubeBackendTlsPolicy
  /** `NAMESPACE/NAME`. */
  readonly service: string
  readonly portName: string | undefined
}

interface Validation {
  readonly tls: GatewayBackendTlsSettings | 'invalid'
  readonly rejection: KubeStatusProblem | undefined
  readonly referenceProblem: KubeStatusProblem | undefined
}

/**
 * The BackendTLSPolicies of one reconciliation. A policy is validated, and its ConfigMaps are read, only if it concerns
 * our routes.
 */
export class BackendTlsPolicyResolver {
  readonly #input: GatewayReconcileInput
  /** By Service, oldest policy first. */
  readonly #targets: ReadonlyMap<string, readonly Target[]>
  readonly #validations = new Map<KubeBackendTlsPolicy, Validation>()

  constructor(input: GatewayReconcileInput) {
    this.#input = input
    const targets = sortKubeObjectsByAge(input.cluster.backendTlsPolicies).flatMap(listTargets)
    this.#targets = Map.groupBy(targets, ({ service }) => service)
  }

  /** Undefined for plain HTTP. An invalid policy must fail requests, and never fall back to plain HTTP. */
  resolveTls(service: KubeService, port: KubeServicePort): GatewayBackendTlsSettings | 'invalid' | undefined {
    const policy =
      this.#findWinner(getNamespacedName(service), port.name) ?? this.#findWinner(getNamespacedName(service), undefined)
    return policy && this.#validate(policy).tls
  }

  /** Gives each policy one entry for each of our Gateways that routes to one of its Services. */
  planStatusWrites(gatewaysUsing: (service: string) => readonly KubeGateway[]): KubeWriteRequest[] {
    const { cluster, settings } = this.#input
    return cluster.backendTlsPolicies.flatMap((policy) => {
      const targets = listTargets(policy)
      const present = policy.status?.ancestors ?? []
      const room = MAX_ANCESTORS - present.filter((each) => each.controllerName !== settings.controllerName).length
      const gateways = sortKubeObjectsByAge([...new Set(targets.flatMap(({ service }) => gatewaysUsing(service)))])
      const desired = gateways.slice(0, room).map(({ metadata: { namespace, name } }) => {
        const { rejection, referenceProblem } = this.#validate(policy)
        const targetProblem = targets.map((target) => this.#findTargetProblem(target)).find(Boolean)
        return {
          ancestorRef: { group: GATEWAY_API_GROUP, kind: 'Gateway', namespace, name },
          conditions: [
            buildKubeStatusCondition('Accepted', targetProblem ?? rejection),
            buildKubeStatusCondition('ResolvedRefs', referenceProblem),
          ],
        }
      })
      return planKubeStatusWrite('backendtlspolicies', policy, {
        ancestors: mergeKubeRouteOrPolicyStatus(this.#input, policy, desired, present),
      })
    })
  }

  #findWinner(service: string, portName: string | undefined): KubeBackendTlsPolicy | undefined {
    return this.#targets.get(service)?.find((target) => target.portName === portName)?.policy
  }

  #findTargetProblem({ policy, service, portName }: Target): KubeStatusProblem | undefined {
    const ports = this.#input.cluster.services.get(service)?.spec.ports ?? []
    if (portName !== undefined && !ports.some(({ name }) => name === portName)) {
      return { reason: 'TargetNotFound', message: `Service ${service} has no port named ${portName}` }
    }
    const winner = this.#findWinner(service, portName)
    if (winner === policy) return undefined
    return { reason: 'Conflicted', message: `The policy ${winner?.metadata.name} already applies to ${service}` }
  }

  #validate(policy: KubeBackendTlsPolicy): Validation {
    const validation = this.#validations.get(policy) ?? validate(this.#input.cluster, policy)
    this.#validations.set(policy, validation)
    return validation
  }
}

function listTargets(policy: KubeBackendTlsPolicy): Target[] {
  return policy.spec.targetRefs
    .filter((each) => refersToKubeCoreKind(each, 'Service'))
    .map((each) => ({ policy, service: `${policy.metadata.namespace}/${each.name}`, portName: each.sectionName }))
}

function validate(cluster: KubeClusterSnapshot, policy: KubeBackendTlsPolicy): Validation {
  const { hostname, caCertificateRefs = [], wellKnownCACertificates, subjectAltNames = [] } = policy.spec.validation
  const results = caCertificateRefs.map((reference) => readCaCertificate(cluster, policy, reference))
  const ca = results.filter((each) => typeof each === 'string').join('\n')
  const referenceProblem = results.find((each) => typeof each !== 'string')
  const rejection = [
    subjectAltNames.length > 0 && { reason: 'Invalid', message: 'subjectAltNames is not supported' },
    results.length > 0 && ca === '' && { reason: 'NoValidCACertificate', message: 'No caCertificateRef is valid' },
    results.length === 0 &&
      wellKnownCACertificates !== 'System' && { reason: 'Invalid', message: 'wellKnownCACertificates must be System' },
  ].find((problem) => problem !== false)
  const tls = rejection || referenceProblem ? 'invalid' : { servername: hostname, ...(ca && { ca }) }
  return { tls, rejection, referenceProblem }
}

function readCaCertificate(
  cluster: KubeClusterSnapshot,
  policy: KubeBackendTlsPolicy,
  reference: KubeObjectReference,
): string | KubeStatusProblem {
  const { kind, name } = reference
  if (!refersToKubeCoreKind(reference, 'ConfigMap'))
    return { reason: 'InvalidKind', message: `${kind} ${name} is not a ConfigMap` }
  const reason = 'InvalidCACertificateRef'
  const configMap = cluster.findSecretOrConfigMap('ConfigMap', getReferencedKubeNamespace(reference, policy), name)
  if (typeof configMap === 'string') return { reason, message: configMap }
  const pem = configMap.data?.['ca.crt'] ?? ''
  try {
    new X509Certificate(pem)
    return pem
  } catch {
    return { reason, message: `ConfigMap ${getNamespacedName(configMap)} has no PEM certificate under the key ca.crt` }
  }
}
