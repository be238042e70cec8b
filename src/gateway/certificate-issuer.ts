import {
  type CertificateAuthority,
  createCertificateAuthority,
  parseCertificateAuthority,
} from '../base/tls/certificate-authority.ts'
import { isNamePermittedByCa } from '../base/tls/certificate-names.ts'
import { CERTIFICATE_RENEWAL_WINDOW_MS, issueServerCertificate } from '../base/tls/server-certificate.ts'
import type { KubeClusterSnapshot } from './kubernetes/cluster.ts'
import { decodeKubeSecretValue, getNamespacedName, type SecretOrConfigMap } from './kubernetes/objects.ts'
import type { KubeWriteRequest } from './kubernetes/write-queue.ts'
import { type GatewayListenerCertificate, parseGatewayListenerCertificate } from './listener-certificate.ts'
import type { GatewayControllerSettings } from './settings.ts'

const REPLACE_CA_REMEDY = 'Remove the data of that Secret to get a new CA, which all clients must then trust'

/** For each hostname, its certificate or a sentence that says why it has none. */
export type GatewayCertificatesByHostname = ReadonlyMap<string, GatewayListenerCertificate | string>

/**
 * Issues certificates for listeners. The replicas share the CA through a Secret, and the first to fill it wins. Each
 * replica keeps its own server certificates in memory, and replaces them every 30 days.
 */
export class GatewayCertificateIssuer {
  readonly #settings: GatewayControllerSettings
  #issued: { secret: SecretOrConfigMap; at: number; certificates: GatewayCertificatesByHostname } | undefined
  /** Kept until the Secret is filled, so that the write queue recognizes a repeated write. */
  #newCa: Record<string, string> | undefined

  constructor(settings: GatewayControllerSettings) {
    this.#settings = settings
  }

  /** Returns certificates for the hostnames, and the write that creates the CA if there is none yet. */
  async update(
    cluster: Pick<KubeClusterSnapshot, 'findSecretOrConfigMap'>,
    hostnames: readonly string[],
    now: Date,
  ): Promise<{ certificates: GatewayCertificatesByHostname; writes: KubeWriteRequest[] }> {
    const failAll = (reason: string, ...writes: KubeWriteRequest[]) => ({
      certificates: new Map(hostnames.map((hostname) => [hostname, reason])),
      writes,
    })
    if (hostnames.length === 0) return { certificates: new Map(), writes: [] }
    const { namespace, authoritySecret, certificateDomains } = this.#settings
    const secret = cluster.findSecretOrConfigMap('Secret', namespace, authoritySecret)
    if (typeof secret === 'string') return failAll(secret)
    if (secret.data !== undefined) return { certificates: await this.#issueAll(secret, hostnames, now), writes: [] }
    if (certificateDomains.length === 0) return failAll('Start the gateway with --certificate-domain for this hostname')
    return failAll('The certificate authority is being created', await this.#createCa(secret, now))
  }

  async #issueAll(
    secret: SecretOrConfigMap,
    hostnames: readonly string[],
    now: Date,
  ): Promise<GatewayCertificatesByHostname> {
    this.#newCa = undefined
    const last = this.#issued
    const isSameCa = JSON.stringify(last?.secret.data) === JSON.stringify(secret.data)
    const current = last && isSameCa && now.getTime() - last.at < CERTIFICATE_RENEWAL_WINDOW_MS ? last : undefined
    const certificates = new Map<string, GatewayListenerCertificate | string>()
    for (const hostname of new Set(hostnames)) {
      certificates.set(hostname, current?.certificates.get(hostname) ?? (await issue(secret, hostname, now)))
    }
    this.#issued = { secret, at: current?.at ?? now.getTime(), certificates }
    return certificates
  }

  async #createCa({ metadata }: SecretOrConfigMap, now: Date): Promise<KubeWriteRequest> {
    const { namespace, name, uid, resourceVersion } = metadata
    if (this.#newCa === undefined) {
      // Name constraints without any IP address would permit all of them.
      const names = [...this.#settings.certificateDomains, '127.0.0.1']
      const { authority, keyPem } = await createCertificateAuthority(names, now)
      this.#newCa = { 'ca.crt': authority.certificate.toString(), 'ca.key': keyPem }
    }
    const body = { metadata: { resourceVersion }, stringData: this.#newCa }
    return { id: uid, method: 'PATCH', path: `/api/v1/namespaces/${namespace}/secrets/${name}`, body }
  }
}

async function issue(
  secret: SecretOrConfigMap,
  hostname: string,
  now: Date,
): Promise<GatewayListenerCertificate | string> {
  const describeProblem = (reason: string) =>
    `The CA in Secret ${getNamespacedName(secret)} ${reason}. ${REPLACE_CA_REMEDY}`
  try {
    const ca = await parseCertificateAuthority(
      decodeKubeSecretValue(secret, 'ca.key'),
      decodeKubeSecretValue(secret, 'ca.crt'),
    )
    const problem = findCaProblem(ca, hostname, now)
    if (problem !== undefined) return describeProblem(problem)
    return parseGatewayListenerCertificate(await issueServerCertificate(ca, [hostname], now))
  } catch {
    return describeProblem('is not a certificate (ca.crt) with its P-256 key (ca.key)')
  }
}

function findCaProblem(ca: CertificateAuthority, hostname: string, now: Date): string | undefined {
  if (ca.certificate.validToDate < now) return 'has expired'
  if (isNamePermittedByCa(hostname, ca.permitted)) return undefined
  return `is allowed to sign only for ${ca.permitted?.domains.join(', ')}. Add --certificate-domain for ${hostname}`
}
