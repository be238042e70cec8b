import type { CertificatesByHostname } from '../generated-certificates.ts'
import type { Cluster } from '../kubernetes/cluster.ts'
import type { GatewaySettings } from '../settings.ts'

export interface Round {
  readonly cluster: Cluster
  readonly settings: GatewaySettings
  readonly generated: CertificatesByHostname
  /** RFC 3339, in whole seconds. */
  readonly now: string
}
