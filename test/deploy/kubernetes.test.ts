import { readFileSync } from 'node:fs'
import { cp, mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { describe, expect, it } from 'vitest'
import { parse } from 'yaml'
import { DATA_DIR_LOCK_HEARTBEAT_TIMEOUT_MS } from '../../src/base/files/take-lock.ts'
import {
  DEPLOY_DIRECTORY,
  findSchemaViolations,
  getResourceByKind,
  hasKustomize,
  type KubernetesResource,
  loadConfigText,
  renderKustomization,
} from './kubernetes.ts'

const base = hasKustomize ? renderKustomization('kubernetes/base') : []
const sidecar = hasKustomize ? renderKustomization('kubernetes/overlays/ci-sidecar') : []

/** Checks the settings that the mirror's container must have in every deployment. */
function checkMirror(container: KubernetesResource, pod: KubernetesResource): void {
  const security = { ...pod.securityContext, ...container.securityContext }
  expect(security).toMatchObject({
    runAsUser: 65532,
    runAsGroup: 0,
    runAsNonRoot: true,
    fsGroup: 65532,
    readOnlyRootFilesystem: true,
    allowPrivilegeEscalation: false,
    capabilities: { drop: ['ALL'] },
    seccompProfile: { type: 'RuntimeDefault' },
  })
  expect(pod.enableServiceLinks).toBe(false)
  expect(pod.terminationGracePeriodSeconds).toBeGreaterThan(30)
  expect(container.image).toMatch(/^registry\.example\/terramirror:\d+\.\d+\.\d+$/)
  const { periodSeconds, failureThreshold } = container.startupProbe
  expect(periodSeconds * failureThreshold * 1000).toBeGreaterThan(DATA_DIR_LOCK_HEARTBEAT_TIMEOUT_MS)
  expect(container.resources.limits.memory).toBeDefined()
  expect(
    container.volumeMounts
      .map(({ mountPath }: KubernetesResource) => mountPath)
      .filter((path: string) => path !== '/etc/terramirror-tls'),
  ).toEqual(['/data', '/etc/terramirror', '/tmp'])
}

function checkHttpProbes({ readinessProbe, startupProbe, livenessProbe }: KubernetesResource): void {
  expect(readinessProbe.httpGet).toEqual({ path: '/readyz', port: 'https', scheme: 'HTTPS' })
  expect(startupProbe.httpGet).toEqual({ path: '/readyz', port: 'https', scheme: 'HTTPS' })
  expect(livenessProbe.httpGet).toEqual({ path: '/healthz', port: 'https', scheme: 'HTTPS' })
}

/** Checks that every mounted volume, and every referenced ConfigMap and claim, exists. */
function checkVolumes(resources: KubernetesResource[], workload: KubernetesResource): void {
  const { containers, initContainers = [], volumes } = workload.spec.template.spec
  const claims = (workload.spec.volumeClaimTemplates ?? []).map(({ metadata }: KubernetesResource) => metadata.name)
  const names = [...volumes.map(({ name }: KubernetesResource) => name), ...claims]
  for (const container of [...containers, ...initContainers]) {
    for (const { name } of container.volumeMounts) expect(names).toContain(name)
  }
  const known = resources.map(({ kind, metadata }) => `${kind} ${metadata.name}`)
  for (const { configMap, persistentVolumeClaim } of volumes) {
    if (configMap !== undefined) expect(known).toContain(`ConfigMap ${configMap.name}`)
    if (persistentVolumeClaim !== undefined) {
      expect(known).toContain(`PersistentVolumeClaim ${persistentVolumeClaim.claimName}`)
    }
  }
}

describe.runIf(hasKustomize)('Kubernetes schema validation', () => {
  const deployment = hasKustomize ? getResourceByKind(base, 'Deployment') : undefined

  it.each([
    ['an unknown field', { enableServiceLink: false }, '/spec/template/spec/enableServiceLink: unknown field'],
    [
      'a nested unknown field',
      { securityContext: { runAsUsr: 1 } },
      '/spec/template/spec/securityContext/runAsUsr: unknown field',
    ],
    ['a value of the wrong type', { terminationGracePeriodSeconds: 'soon' }, 'terminationGracePeriodSeconds'],
    ['a missing required field', { containers: [{ image: 'a' }] }, 'name'],
  ])('reports %s in a Deployment', async (_, change, problem) => {
    const changed = structuredClone(deployment)
    Object.assign(changed.spec.template.spec, change)
    expect(await findSchemaViolations(changed)).toEqual([expect.stringContaining(problem)])
    expect(await findSchemaViolations(deployment)).toEqual([])
  })
})

describe.runIf(hasKustomize)('the Kustomize base', () => {
  it.each(base.map((resource) => [resource.kind, resource]))(
    'the %s conforms to its schema and is in the common namespace',
    async (_, each) => {
      expect(await findSchemaViolations(each)).toEqual([])
      expect(each.metadata.namespace).toBe('ci')
    },
  )

  it('runs one hardened mirror pod, and never two at the same time', () => {
    const deployment = getResourceByKind(base, 'Deployment')
    expect(deployment.spec).toMatchObject({ replicas: 1, strategy: { type: 'Recreate' } })
    const pod = deployment.spec.template.spec
    checkMirror(pod.containers[0], pod)
    checkHttpProbes(pod.containers[0])
    checkVolumes(base, deployment)
    expect(pod.automountServiceAccountToken).toBe(false)
  })

  it('has a Service, PodDisruptionBudget and ServiceMonitor that match the pod and its port', () => {
    const { template, selector } = getResourceByKind(base, 'Deployment').spec
    const service = getResourceByKind(base, 'Service')
    const monitor = getResourceByKind(base, 'ServiceMonitor').spec
    expect(template.metadata.labels).toMatchObject(selector.matchLabels)
    expect(template.metadata.labels).toMatchObject(service.spec.selector)
    expect(template.metadata.labels).toMatchObject(
      getResourceByKind(base, 'PodDisruptionBudget').spec.selector.matchLabels,
    )
    expect(service.metadata.labels).toMatchObject(monitor.selector.matchLabels)
    const [port] = template.spec.containers[0].ports
    expect(service.spec.ports[0]).toMatchObject({ port: port.containerPort, targetPort: port.name })
    expect(monitor.endpoints[0]).toMatchObject({ port: service.spec.ports[0].name, scheme: 'https' })
  })

  it('lets a node be drained', () => {
    expect(getResourceByKind(base, 'PodDisruptionBudget').spec).toMatchObject({ maxUnavailable: 1 })
  })

  it('configures a mirror whose certificate has the names that clients and Prometheus use', async () => {
    const config = await loadConfigText(getResourceByKind(base, 'ConfigMap').data['config.yaml'])
    expect(config).toMatchObject({ listen: { host: '::', port: 8443 }, dataDir: '/data' })
    const names = typeof config.listen.tls === 'object' && 'names' in config.listen.tls ? config.listen.tls.names : []
    expect(names).toContain(getResourceByKind(base, 'ServiceMonitor').spec.endpoints[0].tlsConfig.serverName)
    expect(names).toContain(new URL(config.publicUrl ?? '').hostname)
  })

  it('reads the admin token from a Secret, and includes a valid example of that Secret', async () => {
    const secret = parse(readFileSync(join(DEPLOY_DIRECTORY, 'kubernetes/base/admin-token.example.yaml'), 'utf8'))
    expect(await findSchemaViolations(secret)).toEqual([])
    const [{ env }] = getResourceByKind(base, 'Deployment').spec.template.spec.containers
    const { name, valueFrom } = env[0]
    expect(name).toBe('TERRAMIRROR_ADMIN_TOKEN')
    expect(valueFrom.secretKeyRef).toEqual({ name: secret.metadata.name, key: 'token', optional: true })
    expect(Object.keys(secret.stringData)).toEqual(['token'])
    // The example itself must never get into a cluster.
    expect(base.map(({ kind }) => kind)).not.toContain('Secret')
  })
})

describe.runIf(hasKustomize)('the sidecar of a CI runner', () => {
  const set = hasKustomize ? getResourceByKind(sidecar, 'StatefulSet') : undefined

  it.each(sidecar.map((resource) => [resource.kind, resource]))('the %s conforms to its schema', async (_, each) => {
    expect(await findSchemaViolations(each)).toEqual([])
  })

  it('starts before the runner and stops after it', () => {
    const pod = set.spec.template.spec
    const [mirror] = pod.initContainers
    checkMirror(mirror, pod)
    checkVolumes(sidecar, set)
    expect(mirror.restartPolicy).toBe('Always')
  })

  it("keeps the grace period of the user's runner", async () => {
    await using copy = await mkdtempDisposable(join(tmpdir(), 'test-overlay-'))
    await cp(join(DEPLOY_DIRECTORY, 'kubernetes/overlays/ci-sidecar'), copy.path, { recursive: true })
    const file = join(copy.path, 'runner.yaml')
    const runner = parse(readFileSync(file, 'utf8'))
    runner.spec.template.spec.terminationGracePeriodSeconds = 3600
    await writeFile(file, JSON.stringify(runner))
    const { spec } = getResourceByKind(renderKustomization(relative(DEPLOY_DIRECTORY, copy.path)), 'StatefulSet')
    expect(spec.template.spec.terminationGracePeriodSeconds).toBe(3600)
  })

  it('listens only on loopback, and is probed from inside its container', async () => {
    const config = await loadConfigText(getResourceByKind(sidecar, 'ConfigMap').data['config.yaml'])
    expect(config).toMatchObject({ listen: { host: '127.0.0.1', port: 8443 }, dataDir: '/data' })
    const [mirror] = set.spec.template.spec.initContainers
    const probe = { exec: { command: ['terramirror', 'healthcheck'] } }
    expect(mirror).toMatchObject({ startupProbe: probe, livenessProbe: probe })
    expect(JSON.stringify(mirror)).not.toContain('httpGet')
  })

  it('gives the runner the CA bundle and the CLI configuration, but no private key', () => {
    const [{ volumeMounts, env }] = set.spec.template.spec.containers
    const fromData = volumeMounts.filter(({ name }: KubernetesResource) => name === 'terramirror-data')
    expect(fromData).toEqual([
      {
        name: 'terramirror-data',
        mountPath: '/etc/terraform/ca-bundle.pem',
        subPath: 'state/tls/ca-bundle.pem',
        readOnly: true,
      },
    ])
    expect(env).toContainEqual({ name: 'SSL_CERT_FILE', value: '/etc/terraform/ca-bundle.pem' })
    expect(env).toContainEqual({ name: 'TF_CLI_CONFIG_FILE', value: '/etc/terraform/terraformrc' })
    expect(getResourceByKind(sidecar, 'ConfigMap').data.terraformrc).toContain(
      'url = "https://localhost:8443/providers/"',
    )
  })
})

describe.runIf(hasKustomize)('the fleet overlay', () => {
  const fleet = hasKustomize ? renderKustomization('kubernetes/overlays/fleet') : []

  it('has three replicas without persistent volumes', async () => {
    for (const resource of fleet) expect(await findSchemaViolations(resource)).toEqual([])
    const deployment = getResourceByKind(fleet, 'Deployment')
    const pod = deployment.spec.template.spec
    checkMirror(pod.containers[0], pod)
    checkHttpProbes(pod.containers[0])
    checkVolumes(fleet, deployment)
    expect(deployment.spec.replicas).toBe(3)
    expect(JSON.stringify(fleet)).not.toMatch(/persistentVolumeClaim/i)
  })

  it('stops a pod only after another is ready, and lets it drain', () => {
    const { strategy, template } = getResourceByKind(fleet, 'Deployment').spec
    expect(strategy.rollingUpdate.maxUnavailable).toBe(0)
    const { seconds } = template.spec.containers[0].lifecycle.preStop.sleep
    expect(template.spec.terminationGracePeriodSeconds).toBeGreaterThan(seconds + 35)
  })

  it('reads the shared key from the environment, and keeps the cache smaller than the emptyDir', async () => {
    const key = 'k'.repeat(64)
    const config = await loadConfigText(getResourceByKind(fleet, 'ConfigMap').data['config.yaml'], {
      TERRAMIRROR_SHARED_KEY: key,
    })
    expect(config.shared?.key).toEqual([key])
    const data = getResourceByKind(fleet, 'Deployment').spec.template.spec.volumes.find(
      ({ name }: KubernetesResource) => name === 'data',
    )
    expect(config.archives.maxSize).toBeLessThan(0.7 * 2 ** 30 * Number.parseInt(data.emptyDir.sizeLimit, 10))
  })
})
