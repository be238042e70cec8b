import {
  type GatewayListener,
  type KubeGateway,
  type KubeObjectReference,
  refersToKubeCoreKind,
} from '../kubernetes/gateway-api.ts'
import { decodeKubeSecretValue, getNamespacedName, type SecretOrConfigMap } from '../kubernetes/objects.ts'
import { type GatewayListenerCertificate, parseGatewayListenerCertificate } from '../listener-certificate.ts'
import { findMissingReferenceGrant, getReferencedKubeNamespace } from './grants.ts'
import type { GatewayReconcileInput } from './reconcile-input.ts'
import { isKubeStatusProblem, type KubeStatusProblem } from './status.ts'

const CERTIFICATE_OPTION = 'terramirror.dev/certificate'

/** The reason for a listener that has no certificate although none of its references is wrong. */
export const GATEWAY_INVALID_TLS_CONFIG_REASON = 'InvalidTLSConfig'

/** A Secret that changes is a new object, so an entry is never out of date. */
const parsedSecrets = new WeakMap<SecretOrConfigMap, GatewayListenerCertificate | KubeStatusProblem>()

/** The hostnames of all listeners that request a generated certificate. */
export function listGatewayHostsNeedingCertificates(gateways: readonly KubeGateway[]): string[] {
  return gateways.flatMap(({ spec }) => spec.listeners.flatMap((listener) => getHostnameToGenerate(listener) ?? []))
}

/** The certificate of an HTTPS listener. All references must be valid, and the first one is served. */
export function resolveGatewayListenerCertificate(
  input: GatewayReconcileInput,
  gateway: KubeGateway,
  listener: GatewayListener,
): GatewayListenerCertificate | KubeStatusProblem {
  const referenced = (listener.tls?.certificateRefs ?? []).map((each) => resolveReference(input, gateway, each))
  const found =
    referenced.find(isKubeStatusProblem) ??
    referenced[0] ??
    input.generated.get(getHostnameToGenerate(listener) ?? '') ??
    `The listener needs certificateRefs, or a hostname and the TLS option "${CERTIFICATE_OPTION}: generated"`
  return typeof found === 'string' ? { reason: GATEWAY_INVALID_TLS_CONFIG_REASON, message: found } : found
}

function getHostnameToGenerate({ protocol, hostname, tls }: GatewayListener): string | undefined {
  const isRequested = protocol === 'HTTPS' && tls?.options?.[CERTIFICATE_OPTION] === 'generated'
  return isRequested && !tls.certificateRefs?.length ? hostname : undefined
}

function resolveReference(
  { cluster }: GatewayReconcileInput,
  gateway: KubeGateway,
  reference: KubeObjectReference,
): GatewayListenerCertificate | KubeStatusProblem {
  const missingGrant = findMissingReferenceGrant(cluster, 'Gateway', gateway, reference)
  if (missingGrant) return missingGrant
  if (!refersToKubeCoreKind(reference, 'Secret')) return invalid(`The certificate ${reference.name} must be a Secret`)
  const secret = cluster.findSecretOrConfigMap('Secret', getReferencedKubeNamespace(reference, gateway), reference.name)
  if (typeof secret === 'string') return invalid(secret)
  const parsed = parsedSecrets.get(secret) ?? parseSecret(secret)
  parsedSecrets.set(secret, parsed)
  return parsed
}

function parseSecret(secret: SecretOrConfigMap): GatewayListenerCertificate | KubeStatusProblem {
  if (secret.type !== 'kubernetes.io/tls')
    return invalid(`Secret ${getNamespacedName(secret)} is not of type kubernetes.io/tls`)
  try {
    return parseGatewayListenerCertificate({
      certificate: decodeKubeSecretValue(secret, 'tls.crt'),
      key: decodeKubeSecretValue(secret, 'tls.key'),
    })
  } catch {
    return invalid(
      `Secret ${getNamespacedName(secret)} does not contain a PEM certificate (tls.crt) and its key (tls.key)`,
    )
  }
}

function invalid(message: string): KubeStatusProblem {
  return { reason: 'InvalidCertificateRef', message }
}
