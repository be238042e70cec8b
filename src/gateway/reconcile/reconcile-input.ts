import type { GatewayCertificatesByHostname } from '../certificate-issuer.ts'
import type { KubeClusterSnapshot } from '../kubernetes/cluster.ts'
import type { GatewayControllerSettings } from '../settings.ts'

export interface GatewayReconcileInput {
  readonly cluster: KubeClusterSnapshot
  readonly settings: GatewayControllerSettings
  readonly generated: GatewayCertificatesByHostname
  /** RFC 3339, in whole seconds. */
  readonly now: string
}
