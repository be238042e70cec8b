import { type Gateway, type Listener, type Reference, refersTo } from '../kubernetes/gateway-api.ts'
import { type DataObject, keyOf, secretValue } from '../kubernetes/objects.ts'
import { type ListenerCertificate, parseListenerCertificate } from '../listener-certificate.ts'
import { findMissingGrant, namespaceOf } from './grants.ts'
import type { Round } from './round.ts'
import { isProblem, type Problem } from './status.ts'

const CERTIFICATE_OPTION = 'terramirror.dev/certificate'

/** The reason for a listener that has no certificate although none of its references is wrong. */
export const INVALID_TLS_CONFIG = 'InvalidTLSConfig'

/** A Secret that changes is a new object, so an entry is never out of date. */
const parsedSecrets = new WeakMap<DataObject, ListenerCertificate | Problem>()

/** The hostnames of all listeners that request a generated certificate. */
export function listGeneratedHostnames(gateways: readonly Gateway[]): string[] {
  return gateways.flatMap(({ spec }) => spec.listeners.flatMap((listener) => getHostnameToGenerate(listener) ?? []))
}

/** The certificate of an HTTPS listener. All references must be valid, and the first one is served. */
export function resolveCertificate(input: Round, gateway: Gateway, listener: Listener): ListenerCertificate | Problem {
  const referenced = (listener.tls?.certificateRefs ?? []).map((each) => resolveReference(input, gateway, each))
  const found =
    referenced.find(isProblem) ??
    referenced[0] ??
    input.generated.get(getHostnameToGenerate(listener) ?? '') ??
    `The listener needs certificateRefs, or a hostname and the TLS option "${CERTIFICATE_OPTION}: generated"`
  return typeof found === 'string' ? { reason: INVALID_TLS_CONFIG, message: found } : found
}

function getHostnameToGenerate({ protocol, hostname, tls }: Listener): string | undefined {
  const isRequested = protocol === 'HTTPS' && tls?.options?.[CERTIFICATE_OPTION] === 'generated'
  return isRequested && !tls.certificateRefs?.length ? hostname : undefined
}

function resolveReference({ cluster }: Round, gateway: Gateway, reference: Reference): ListenerCertificate | Problem {
  const missingGrant = findMissingGrant(cluster, 'Gateway', gateway, reference)
  if (missingGrant) return missingGrant
  if (!refersTo(reference, 'Secret')) return invalid(`The certificate ${reference.name} must be a Secret`)
  const secret = cluster.findData('Secret', namespaceOf(reference, gateway), reference.name)
  if (typeof secret === 'string') return invalid(secret)
  const parsed = parsedSecrets.get(secret) ?? parseSecret(secret)
  parsedSecrets.set(secret, parsed)
  return parsed
}

function parseSecret(secret: DataObject): ListenerCertificate | Problem {
  if (secret.type !== 'kubernetes.io/tls') return invalid(`Secret ${keyOf(secret)} is not of type kubernetes.io/tls`)
  try {
    return parseListenerCertificate({
      certificate: secretValue(secret, 'tls.crt'),
      key: secretValue(secret, 'tls.key'),
    })
  } catch {
    return invalid(`Secret ${keyOf(secret)} does not contain a PEM certificate (tls.crt) and its key (tls.key)`)
  }
}

function invalid(message: string): Problem {
  return { reason: 'InvalidCertificateRef', message }
}
