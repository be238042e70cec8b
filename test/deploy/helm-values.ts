/* Values of the Helm chart that several tests render. */

export const serviceMonitor = { enabled: true }
export const gateway = { enabled: true, hostname: 'mirror.example.com' }
export const ingress = { enabled: true, hosts: ['mirror.example.com'] }
export const httpRoute = {
  enabled: true,
  parentRefs: [{ name: 'shared' }],
  hostnames: ['*.example.com', 'mirror.example.com'],
}
export const fleetValues = {
  mode: 'fleet',
  tls: { secretName: 'terramirror-tls' },
  config: { shared: { bucket: 'your-bucket/terramirror' } },
}
export const sidecarValues = {
  mode: 'sidecar',
  sidecar: { runner: { image: 'registry.example/your-terraform-runner:1' } },
}
const job = { ...sidecarValues.sidecar, kind: 'Job' }
export const parentJobValues = {
  mode: 'sidecar',
  sidecar: { ...job, parent: { caConfigMapName: 'terramirror-parent-ca' } },
  serviceAccount: { create: true, name: 'terraform-runner' },
  config: { parent: { url: 'https://mirror.example.com:8443/' } },
}
export const seedJobValues = {
  mode: 'sidecar',
  sidecar: { ...job, seed: { persistentVolumeClaim: { claimName: 'terramirror-seed', readOnly: true } } },
}
export const transparent = { hosts: ['registry.terraform.io', 'registry.opentofu.org'] }
export const realNamesParentValues = { ...parentJobValues, config: { ...parentJobValues.config, transparent } }
export const realNamesSeedValues = { ...seedJobValues, config: { seedInPlace: true, transparent } }
/** A mirror for a subnet, whose DNS leads to the Service. */
export const realNamesSubnetValues = { config: { mode: 'sealed', transparent } }

/** Values that have the name of a field of the pod. */
export const POD_SPEC_VALUES = {
  nodeSelector: { disk: 'ssd' },
  tolerations: [{ key: 'ci', operator: 'Exists' }],
  imagePullSecrets: [{ name: 'pull' }],
  priorityClassName: 'tools',
  topologySpreadConstraints: [{ maxSkew: 1, topologyKey: 'zone', whenUnsatisfiable: 'DoNotSchedule' }],
  hostAliases: [{ ip: '192.0.2.1', hostnames: ['git.example.com'] }],
  dnsPolicy: 'Default',
  dnsConfig: { options: [{ name: 'ndots', value: '1' }] },
  terminationGracePeriodSeconds: 0,
}

/** Everything that applies to the pod in every mode. */
export const COMMON_POD_VALUES = {
  ...POD_SPEC_VALUES,
  image: {
    registry: 'registry.example',
    repository: 'tools/mirror',
    tag: 20_300_101,
    digest: `sha256:${'a'.repeat(64)}`,
    pullPolicy: 'Always',
  },
  commonLabels: { team: 'platform' },
  podLabels: { tier: 'cache', 'app.kubernetes.io/name': 'other' },
  podAnnotations: { owner: 'platform' },
  serviceAccount: { name: 'mirror', annotations: { role: 'mirror' }, automount: true },
  extraEnv: [{ name: 'AWS_REGION', value: 'eu-central-1' }],
  extraEnvFrom: [{ secretRef: { name: 'tokens' } }],
  volumes: [{ name: 'keys', secret: { secretName: 'keys' } }],
  volumeMounts: [{ name: 'keys', mountPath: '/keys' }],
  extraVolumes: [{ name: 'ca', configMap: { name: 'ca' } }],
  extraVolumeMounts: [{ name: 'ca', mountPath: '/ca' }],
  extraInitContainers: [{ name: 'before', image: 'before' }],
  extraContainers: [{ name: 'beside', image: 'beside' }],
  lifecycle: { preStop: { sleep: { seconds: 0 } } },
  startupProbe: { failureThreshold: 300 },
  readinessProbe: { tcpSocket: { port: 8443 } },
  livenessProbe: null,
  revisionHistoryLimit: 0,
}

/** Together, these use nearly every value. */
export const FULL_VALUES_BY_MODE = {
  standalone: {
    ...COMMON_POD_VALUES,
    fullnameOverride: 'mirror',
    persistence: {
      size: '1.5Ti',
      storageClass: '-',
      accessMode: 'ReadWriteOncePod',
      subPath: 'mirror',
      annotations: { backup: 'daily' },
    },
    service: {
      type: 'LoadBalancer',
      port: 443,
      nodePort: 30_443,
      appProtocol: 'https',
      labels: { a: 'b' },
      externalTrafficPolicy: 'Local',

      ipFamilyPolicy: 'PreferDualStack',
      loadBalancerClass: 'example.com/own',
      loadBalancerSourceRanges: ['192.0.2.0/24'],
    },
    ingress: {
      enabled: true,
      className: 'nginx',
      hosts: ['mirror.example.com', { host: 'all.example.com', paths: [{ path: '/', pathType: 'Prefix' }] }],
      tls: [{ secretName: 'public', hosts: ['mirror.example.com'] }],
    },
    podDisruptionBudget: { minAvailable: 0 },
  },
  fleet: {
    ...COMMON_POD_VALUES,
    ...fleetValues,
    autoscaling: {
      enabled: true,
      targetMemoryUtilizationPercentage: 90,
      behavior: { scaleDown: { stabilizationWindowSeconds: 600 } },
    },
    strategy: { type: 'Recreate' },
    podDisruptionBudget: { minAvailable: '50%' },
    serviceMonitor: {
      enabled: true,
      tokenSecretName: 'scraper',
      interval: '1m',
      metricRelabelings: [{ action: 'labeldrop', regex: 'a' }],
    },
  },
  sidecar: {
    ...COMMON_POD_VALUES,
    ...sidecarValues,
    config: { listen: { host: '::' } },
    replicaCount: 2,
    persistence: { size: 5_000_000_000, annotations: { backup: 'never' } },
  },
}
