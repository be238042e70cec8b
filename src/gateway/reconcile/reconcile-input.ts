import type { CertificatesByHostname } from '../certificate-issuer.ts'
import type { ClusterSnapshot } from '../kubernetes/cluster.ts'
import type { GatewaySettings } from '../settings.ts'

export interface ReconcileInput {
  readonly cluster: ClusterSnapshot
  readonly settings: GatewaySettings
  readonly generated: CertificatesByHostname
  /** RFC 3339, in whole seconds. */
  readonly now: string
}
