/** From the command line. All replicas must have the same settings. */
export interface GatewayControllerSettings {
  readonly controllerName: string
  /** Where the gateway's pods, Services and certificate authority are. */
  readonly namespace: string
  /** Empty for all namespaces. */
  readonly watchNamespaces: readonly string[]
  readonly serviceType: 'ClusterIP' | 'LoadBalancer'
  /** Selects the gateway's pods. */
  readonly podLabels: Readonly<Record<string, string>>
  readonly authoritySecret: string
  /** What a new certificate authority may sign for. */
  readonly certificateDomains: readonly string[]
}
