import {
  type Gateway,
  type GatewayListener,
  type KubeObjectReference,
  refersToKubeCoreKind,
} from '../kubernetes/gateway-api.ts'
import { decodeSecretValue, getNamespacedName, type SecretOrConfigMap } from '../kubernetes/objects.ts'
import { type ListenerCertificate, parseListenerCertificate } from '../listener-certificate.ts'
import { findMissingReferenceGrant, getReferencedNamespace } from './grants.ts'
import type { ReconcileInput } from './reconcile-input.ts'
import { isKubeStatusProblem, type KubeStatusProblem } from './status.ts'

const CERTIFICATE_OPTION = 'terramirror.dev/certificate'

/** The reason for a listener that has no certificate although none of its references is wrong. */
export const INVALID_TLS_CONFIG_REASON = 'InvalidTLSConfig'

/** A Secret that changes is a new object, so an entry is never out of date. */
const parsedSecrets = new WeakMap<SecretOrConfigMap, ListenerCertificate | KubeStatusProblem>()

/** The hostnames of all listeners that request a generated certificate. */
export function listHostnamesNeedingCertificates(gateways: readonly Gateway[]): string[] {
  return gateways.flatMap(({ spec }) => spec.listeners.flatMap((listener) => getHostnameToGenerate(listener) ?? []))
}

/** The certificate of an HTTPS listener. All references must be valid, and the first one is served. */
export function resolveListenerCertificate(
  input: ReconcileInput,
  gateway: Gateway,
  listener: GatewayListener,
): ListenerCertificate | KubeStatusProblem {
  const referenced = (listener.tls?.certificateRefs ?? []).map((each) => resolveReference(input, gateway, each))
  const found =
    referenced.find(isKubeStatusProblem) ??
    referenced[0] ??
    input.generated.get(getHostnameToGenerate(listener) ?? '') ??
    `The listener needs certificateRefs, or a hostname and the TLS option "${CERTIFICATE_OPTION}: generated"`
  return typeof found === 'string' ? { reason: INVALID_TLS_CONFIG_REASON, message: found } : found
}

function getHostnameToGenerate({ protocol, hostname, tls }: GatewayListener): string | undefined {
  const isRequested = protocol === 'HTTPS' && tls?.options?.[CERTIFICATE_OPTION] === 'generated'
  return isRequested && !tls.certificateRefs?.length ? hostname : undefined
}

function resolveReference(
  { cluster }: ReconcileInput,
  gateway: Gateway,
  reference: KubeObjectReference,
): ListenerCertificate | KubeStatusProblem {
  const missingGrant = findMissingReferenceGrant(cluster, 'Gateway', gateway, reference)
  if (missingGrant) return missingGrant
  if (!refersToKubeCoreKind(reference, 'Secret')) return invalid(`The certificate ${reference.name} must be a Secret`)
  const secret = cluster.findSecretOrConfigMap('Secret', getReferencedNamespace(reference, gateway), reference.name)
  if (typeof secret === 'string') return invalid(secret)
  const parsed = parsedSecrets.get(secret) ?? parseSecret(secret)
  parsedSecrets.set(secret, parsed)
  return parsed
}

function parseSecret(secret: SecretOrConfigMap): ListenerCertificate | KubeStatusProblem {
  if (secret.type !== 'kubernetes.io/tls')
    return invalid(`Secret ${getNamespacedName(secret)} is not of type kubernetes.io/tls`)
  try {
    return parseListenerCertificate({
      certificate: decodeSecretValue(secret, 'tls.crt'),
      key: decodeSecretValue(secret, 'tls.key'),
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
