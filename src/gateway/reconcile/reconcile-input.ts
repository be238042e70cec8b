import type { CertificatesByHostname } from '../certificate-issuer.ts'
import type { KubeClusterSnapshot } from '../kubernetes/cluster.ts'
import type { GatewayControllerSettings } from '../settings.ts'

export interface ReconcileInput {
  readonly cluster: KubeClusterSnapshot
  readonly settings: GatewayControllerSettings
  readonly generated: CertificatesByHostname
  /** RFC 3339, in whole seconds. */
  readonly now: string
}
