import { mkdtempDisposable, readFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { describe, expect, it } from 'vitest'
import { parse, parseAllDocuments, stringify } from 'yaml'
import { getMirrorConfigText, getPodTemplate, hasHelm, renderChart, runHelm, scaffoldChart } from './helm.ts'
import {
  COMMON_POD_VALUES,
  FULL_VALUES_BY_MODE,
  fleetValues,
  gateway,
  httpRoute,
  ingress,
  POD_SPEC_VALUES,
  parentJobValues,
  realNamesParentValues,
  realNamesSeedValues,
  seedJobValues,
  serviceMonitor,
  sidecarValues,
} from './helm-values.ts'
import {
  findSchemaViolations,
  getResourceByKind,
  hasKustomize,
  type KubernetesResource,
  loadConfigText,
  renderKustomization,
} from './kubernetes.ts'

/** Labels and annotations that only a Helm release needs. */
const HELM_KEYS = ['app.kubernetes.io/instance', 'checksum/config', 'helm.sh/resource-policy']

/** Objects by kind, namespace and name, without the bookkeeping of either tool. */
function normalize(resources: KubernetesResource[]): Record<string, KubernetesResource> {
  const { name } = getResourceByKind(resources, 'ConfigMap').metadata
  const withoutHash = JSON.stringify(resources).replaceAll(name, name.replace(/-\w{10}$/, ''))
  const objects: KubernetesResource[] = JSON.parse(withoutHash, (key, value) => {
    if (HELM_KEYS.includes(key) || (key === 'annotations' && Object.keys(value).length === 0)) return undefined
    // Patches change their order.
    if (key === 'volumes' || key === 'volumeMounts' || key === 'env')
      return Object.groupBy(value, (each: KubernetesResource) => each.name)
    return key === 'config.yaml' ? parse(value) : value
  })
  return Object.fromEntries(
    objects.map((each) => [`${each.kind} ${each.metadata.namespace}/${each.metadata.name}`, each]),
  )
}

const adminService = { adminPort: 9444 }

const kindsOf = (resources: KubernetesResource[]): string[] => resources.map(({ kind }) => kind)

describe.runIf(hasHelm)('the Helm chart', () => {
  it('passes trusted export keys to a sidecar with the command from the air gap guide', async () => {
    await using directory = await mkdtempDisposable(join(tmpdir(), 'helm-keys-'))
    const key = '-----BEGIN PGP PUBLIC KEY BLOCK-----\n\nAAAA\n-----END PGP PUBLIC KEY BLOCK-----\n'
    await writeFile(join(directory.path, 'export-keys.asc'), key)
    const guide = await readFile(new URL('../../docs/air-gapped.md', import.meta.url), 'utf8')
    const [, setting, file = ''] = /--set-file '(config.trustedExportKeys.*?)=(.*?)'/.exec(guide) ?? []
    const text = runHelm(
      ['template', '--set-file', `${setting}=${join(directory.path, file)}`, 'terramirror'],
      seedJobValues,
    )
    const resources = parseAllDocuments(text).map((document) => document.toJS())
    expect(parse(getMirrorConfigText(resources))).toMatchObject({ seed: '/seed', trustedExportKeys: [key] })
  })

  it.runIf(hasKustomize).each([
    [['base'], { serviceMonitor }],
    [['overlays/ci-sidecar'], sidecarValues],
    [['sidecar/parent'], parentJobValues],
    [['sidecar/seed'], seedJobValues],
    [['sidecar/real-names/parent'], realNamesParentValues],
    [['sidecar/real-names/seed'], realNamesSeedValues],
    [['overlays/fleet'], { ...fleetValues, serviceMonitor }],
    [['base', 'gateway'], { gateway, serviceMonitor }],
  ])('renders the same objects as Kustomize does for %j', (directories, values) => {
    const kustomized = directories.flatMap((directory) => renderKustomization(`kubernetes/${directory}`))
    // With Kustomize, these two settings are a manual step.
    const rendered = renderChart(values)
    const { data } = getResourceByKind(rendered, 'ConfigMap')
    data['config.yaml'] = getMirrorConfigText(rendered)
      .replace('publicUrl: https://mirror.example.com', 'publicUrl: https://terramirror.ci.svc:8443')
      .replace(/.*behindTlsProxy.*\n/, '')
    expect(normalize(rendered)).toEqual(normalize(kustomized))
  })

  it('leads the Service to the admin API only with service.adminPort', async () => {
    const listPorts = (resources: KubernetesResource[]) => getResourceByKind(resources, 'Service').spec.ports
    expect(listPorts(renderChart({ serviceMonitor: { enabled: true, tokenSecretName: 'scraper' } }))).toHaveLength(1)
    const rendered = renderChart({ service: adminService })
    expect(listPorts(rendered)).toContainEqual({ name: 'admin', port: 9444, targetPort: 'admin' })
    expect(getPodTemplate(rendered).spec.containers[0].ports).toContainEqual({ name: 'admin', containerPort: 8444 })
    expect((await loadConfigText(getMirrorConfigText(rendered))).admin).toEqual({ listen: { host: '::', port: 8444 } })
  })

  it('gives the runner the URL of uncompressed providers if its sidecar serves them', () => {
    const rendered = renderChart({ ...sidecarValues, config: { archives: { uncompressed: true } } })
    expect(stringify(rendered)).toContain('https://localhost:8443/providers-uncompressed/')
  })

  // A changed pod restarts at the next upgrade. Update the file only if that is intended.
  it('renders the same sidecar as released charts for the same values', async () => {
    const rendered = renderChart({ ...sidecarValues, image: { repository: 'terramirror', tag: 'any' } })
    await expect(stringify(rendered)).toMatchFileSnapshot('released-sidecar.yaml')
  })

  it('probes an online sidecar over the network if its values open it to other pods', async () => {
    const resources = renderChart({ ...sidecarValues, config: { listen: { host: '0.0.0.0' } } })
    expect((await loadConfigText(getMirrorConfigText(resources))).listen.host).toBe('::')
    expect(getPodTemplate(resources).spec.initContainers).toMatchObject([
      { ports: [{ name: 'https' }], readinessProbe: { httpGet: { port: 'https' } } },
    ])
  })

  it.each([
    seedJobValues,
    { ...parentJobValues, sidecar: { ...parentJobValues.sidecar, job: { activeDeadlineSeconds: 1_000_000 } } },
    { ...parentJobValues, sidecar: { ...sidecarValues.sidecar, parent: { tokenSecretName: 'token' } } },
    { ...sidecarValues, config: { seed: '/in/the/image' } },
  ])('makes a sidecar with a parent or a seed listen only on loopback: %j', async (values) => {
    const resources = renderChart(values)
    for (const resource of resources) expect(await findSchemaViolations(resource)).toEqual([])
    expect((await loadConfigText(getMirrorConfigText(resources))).listen.host).toBe('127.0.0.1')
    expect(getPodTemplate(resources).spec.containers[0].volumeMounts).toMatchObject([{ name: 'terramirror-client' }])
  })

  it.each([
    ['TERRAMIRROR_ADMIN_TOKEN', {}],
    ['TF_CLI_CONFIG_FILE', sidecarValues],
    ['SSL_CERT_FILE', sidecarValues],
    ['TF_CLI_CONFIG_FILE', parentJobValues],
    ['GIT_CONFIG_SYSTEM', parentJobValues],
  ])(
    "leaves out its own %s in favor of the user's, unless deduplicateEnv is false: %j",
    (name, values: KubernetesResource) => {
      const own = { name, value: 'own' }
      const runner = { ...values.sidecar?.runner, env: [own] }
      const withOwn = values.sidecar ? { sidecar: { ...values.sidecar, runner } } : { extraEnv: [own] }
      const renderEnv = (more: object): KubernetesResource[] =>
        getPodTemplate(renderChart({ ...values, ...more })).spec.containers[0].env
      const usual = renderEnv({})
      expect(usual).toContainEqual(expect.objectContaining({ name }))
      expect(renderEnv(withOwn)).toEqual([...usual.filter((each) => each.name !== name), own])
      expect(renderEnv({ ...withOwn, deduplicateEnv: false })).toEqual([...usual, own])
    },
  )

  it.each([
    [null, ['tools']],
    [
      ['--watch-namespace=a', '--watch-namespace', 'b'],
      ['tools', 'a', 'b'],
    ],
  ])('with the extraArgs %j, the gateway watches only the namespaces %j', (extraArgs, namespaces) => {
    const resources = renderChart({ gateway: { ...gateway, controller: { extraArgs } } }, { namespace: 'tools' })
    const { spec } = resources.find(({ spec, metadata }) => spec?.template && metadata.name === 'terramirror-gateway')
    const [{ args }] = spec.template.spec.containers
    const options = { 'watch-namespace': { type: 'string', multiple: true } } as const
    expect(parseArgs({ args, options, strict: false }).values['watch-namespace']).toEqual(namespaces)
  })

  it('passes helm lint', () => {
    expect(runHelm(['lint', '--strict'], { ...fleetValues, gateway, serviceMonitor })).toContain('0 chart(s) failed')
  })

  it("uses the release's name and namespace, with a third-party Gateway API controller", async () => {
    const other = { ...gateway, className: 'other', certificateSecretName: 'public', controller: { enabled: false } }
    const values = { gateway: other, serviceMonitor, config: { origins: { 'registry.acme.example': {} }, auth: false } }
    const resources = renderChart(values, { release: 'blue', namespace: 'tools' })
    for (const { metadata } of resources)
      expect(metadata).toMatchObject({ name: 'blue-terramirror', namespace: 'tools' })
    const host = 'blue-terramirror.tools.svc'
    const { listen } = await loadConfigText(getMirrorConfigText(resources))
    expect(listen.tls).toMatchObject({ names: expect.arrayContaining([host]) })
    expect(getResourceByKind(resources, 'BackendTLSPolicy').spec.validation.hostname).toBe(host)
    expect(getResourceByKind(resources, 'Service').spec.selector).toEqual(getPodTemplate(resources).metadata.labels)
    expect(getResourceByKind(resources, 'Gateway').spec.listeners[0].tls).toEqual({
      certificateRefs: [{ name: 'public' }],
    })
    const [{ backendRefs, matches }] = getResourceByKind(resources, 'HTTPRoute').spec.rules
    expect(backendRefs[0].name).toBe('blue-terramirror')
    expect(matches[1].path.value).toBe('/registry.acme.example/.well-known/terraform.json')
  })

  it('accepts the values that `helm create` scaffolds, and its probes reach the mirror', async () => {
    await using directory = await mkdtempDisposable(join(tmpdir(), 'test-helm-'))
    const values = parse(await readFile(join(scaffoldChart(directory.path), 'values.yaml'), 'utf8'))
    values.ingress.enabled = true
    const resources = renderChart(values)
    for (const resource of resources) expect(await findSchemaViolations(resource)).toEqual([])
    expect(kindsOf(resources)).toEqual(expect.arrayContaining(['Ingress', 'ServiceAccount']))
    const [{ livenessProbe, securityContext }] = getPodTemplate(resources).spec.containers
    expect(livenessProbe.httpGet).toEqual({ path: '/', port: 'https', scheme: 'HTTPS' })
    expect(securityContext.readOnlyRootFilesystem).toBe(true)
  })

  it.each([{ gateway, serviceMonitor, extraEnv: [{ name: 'TERRAMIRROR_ADMIN_TOKEN' }] }, fleetValues, sidecarValues])(
    'renders the same objects without the defaults that --reuse-values omits: %j',
    (values) => {
      const sections = [
        'ingress',
        'httpRoute',
        'autoscaling',
        'podDisruptionBudget',
        'serviceAccount',
        'strategy',
        'commonLabels',
        'podLabels',
        'volumes',
        'deduplicateEnv',
      ]
      const removed = {
        ...Object.fromEntries(sections.map((name) => [name, null])),
        service: { port: null },
        persistence: { enabled: null },
      }
      expect(renderChart({ ...values, ...removed })).toEqual(renderChart(values))
    },
  )

  it.each(Object.entries(FULL_VALUES_BY_MODE))(
    'passes values on to the objects and pods of mode %s',
    async (_, values) => {
      const resources = renderChart(values)
      for (const resource of resources) {
        expect(await findSchemaViolations(resource)).toEqual([])
        expect(resource.metadata.labels).toMatchObject(COMMON_POD_VALUES.commonLabels)
      }
      const { spec, metadata } = getPodTemplate(resources)
      expect(spec).toMatchObject({
        ...POD_SPEC_VALUES,
        serviceAccountName: 'mirror',
        automountServiceAccountToken: true,
      })
      expect(getResourceByKind(resources, 'ServiceAccount').metadata).toMatchObject({
        name: 'mirror',
        annotations: { role: 'mirror' },
      })
      const { selector } = resources.find((each) => each.spec?.template).spec
      expect(metadata.labels).toEqual({ team: 'platform', tier: 'cache', ...selector.matchLabels })
      const containers = [...spec.initContainers, ...spec.containers]
      expect([containers[0].name, containers.at(-1).name]).toEqual(['before', 'beside'])
      const mirror = containers.find(({ name }) => name === 'terramirror')
      expect(mirror).toMatchObject({
        image: `registry.example/tools/mirror:20300101@${COMMON_POD_VALUES.image.digest}`,
        imagePullPolicy: 'Always',
        lifecycle: COMMON_POD_VALUES.lifecycle,
        startupProbe: { httpGet: { path: '/readyz' }, failureThreshold: 300 },
        env: expect.arrayContaining(COMMON_POD_VALUES.extraEnv),
        envFrom: expect.arrayContaining(COMMON_POD_VALUES.extraEnvFrom),
        volumeMounts: expect.arrayContaining([
          ...COMMON_POD_VALUES.volumeMounts,
          ...COMMON_POD_VALUES.extraVolumeMounts,
        ]),
      })
      expect(spec.volumes.slice(-2)).toEqual([...COMMON_POD_VALUES.volumes, ...COMMON_POD_VALUES.extraVolumes])
      expect([mirror.readinessProbe.httpGet, mirror.livenessProbe]).toEqual([undefined, undefined])
    },
  )

  it.each([{ gateway }, sidecarValues])('lets OpenShift assign the user of every pod: %j', (values) => {
    const text = JSON.stringify(
      renderChart({ ...values, podSecurityContext: { runAsUser: null, runAsGroup: null, fsGroup: null } }),
    )
    expect(text).not.toMatch(/"(runAsUser|runAsGroup|fsGroup)"/)
    expect(text).toContain('"runAsNonRoot":true')
    const removed = JSON.stringify(renderChart({ ...values, podSecurityContext: null, securityContext: null }))
    expect(removed).not.toMatch(/"securityContext":(?!\{\})/)
  })

  it.each([
    [{ persistence: { existingClaim: 'restored' } }, { persistentVolumeClaim: { claimName: 'restored' } }],
    [
      { ...sidecarValues, persistence: { existingClaim: 'restored' } },
      { persistentVolumeClaim: { claimName: 'restored' } },
    ],
    [{ persistence: { enabled: false, size: '5G' } }, { emptyDir: { sizeLimit: '5G' } }],
  ])('creates no PersistentVolumeClaim for %j', (values, volume) => {
    const resources = renderChart(values)
    expect(getPodTemplate(resources).spec.volumes[0]).toMatchObject(volume)
    expect(JSON.stringify(resources)).not.toMatch(/PersistentVolumeClaim|volumeClaimTemplates/)
  })

  it.each([
    [{ serviceAccount: { create: true } }, 'terramirror', true],
    [{ serviceAccount: { name: 'own' } }, 'own', false],
    [{ ...fleetValues, serviceAccount: { name: 'own' } }, 'own', false],
    [{ ...fleetValues, serviceAccount: { create: false } }, undefined, false],
    [{ ...sidecarValues, sidecar: { ...sidecarValues.sidecar, serviceAccountName: 'runner' } }, 'runner', false],
  ])('with %j, uses the service account %s', (values, name, isCreated) => {
    const resources = renderChart(values)
    expect(getPodTemplate(resources).spec.serviceAccountName).toBe(name)
    expect(kindsOf(resources).includes('ServiceAccount')).toBe(isCreated)
  })

  it('leaves the number of replicas to the autoscaler, and otherwise lets it be 0', () => {
    const replicasOf = (values: object) => getResourceByKind(renderChart(values), 'Deployment').spec.replicas
    expect(replicasOf({ ...fleetValues, autoscaling: { enabled: true } })).toBeUndefined()
    expect(replicasOf({ replicaCount: 0 })).toBe(0)
  })

  it('publishes the same paths through an Ingress as through a route, at the port of the Service', () => {
    const annotations = { 'nginx.ingress.kubernetes.io/proxy-buffering': null }
    const resources = renderChart({ ingress: { ...ingress, annotations }, httpRoute, service: { port: 443 } })
    const { metadata, spec } = getResourceByKind(resources, 'Ingress')
    const route = getResourceByKind(resources, 'HTTPRoute').spec
    expect(route).toMatchObject({ parentRefs: httpRoute.parentRefs, hostnames: httpRoute.hostnames })
    const [{ matches, backendRefs, timeouts }] = route.rules
    expect(
      spec.rules[0].http.paths.map(({ path, backend }: KubernetesResource) => [path, backend.service.port.number]),
    ).toEqual(matches.map(({ path }: KubernetesResource) => [path.value, 443]))
    expect([backendRefs[0].port, getResourceByKind(resources, 'Service').spec.ports[0].port, timeouts]).toEqual([
      443,
      443,
      { request: '0s' },
    ])
    expect(metadata.annotations['nginx.ingress.kubernetes.io/backend-protocol']).toBe('HTTPS')
    expect(Object.keys(metadata.annotations).join()).not.toContain('buffering')
    expect(kindsOf(resources)).not.toContain('Gateway')
  })

  it('uses plain HTTP everywhere if a proxy terminates TLS', () => {
    const config = { ...fleetValues.config, listen: { tls: 'off', port: 8080 } }
    const resources = renderChart({ mode: 'fleet', config, ingress, httpRoute, serviceMonitor })
    expect(getPodTemplate(resources).spec.containers[0].ports).toEqual([{ name: 'http', containerPort: 8080 }])
    expect(JSON.stringify(resources)).not.toMatch(/"https"|tlsConfig|BackendTLSPolicy/i)
  })

  it.each([
    ['image.repository', { image: {} }],
    ['replicas', { replicas: 2 }],
    ['replicaCount', { replicaCount: 2 }],
    ['strategy.type', { strategy: { type: 'RollingUpdate' } }],
    ['mode=fleet', { autoscaling: { enabled: true } }],
    ['size', { persistence: { size: '100GB' } }],
    ['persistence.existingClaim', { ...fleetValues, persistence: { existingClaim: 'a' } }],
    ['config.shared.bucket', { ...fleetValues, config: {} }],
    ['config.shared.azure.account', { ...fleetValues, config: { shared: { bucket: 'mirror', azure: {} } } }],
    ['tls.secretName', { ...fleetValues, tls: {} }],
    ['sidecar.runner.image', { mode: 'sidecar' }],
    ['either config.parent or the seed', { ...seedJobValues, config: parentJobValues.config }],
    ['config.parent.url', { ...parentJobValues, config: {} }],
    ['mode=sidecar', { sidecar: seedJobValues.sidecar }],
    ['only its own pod', { ...seedJobValues, config: { listen: { host: '0.0.0.0' } } }],
    ['gateway.hostname', { gateway: { enabled: true } }],
    ['ingress.hosts', { ingress: { enabled: true } }],
    ['httpRoute.parentRefs', { httpRoute: { enabled: true } }],
    ['maxsize', { config: { archives: { maxsize: '1GB' } } }],
    ['debug', { config: { log: { level: 'verbose' } } }],
    ['config.listen', { config: { listen: { tls: false } } }],
    ['automatic certificate', { tls: { secretName: 'a' }, config: { listen: { tls: { names: ['a'] } } } }],
    ['config.listen.trustedProxies', { ingress, config: { auth: {}, listen: { tls: false } } }],
    ['serviceMonitor.tokenSecretName', { serviceMonitor, config: { auth: {} } }],
    ['config.admin', { serviceMonitor: { enabled: true, tokenSecretName: 'a' }, config: { admin: false } }],
    ['a sidecar has no Service', { ...sidecarValues, service: adminService }],
    ['`admin: off`', { service: adminService, config: { admin: 'off' } }],
    ['service.adminPort needs TLS', { ingress, service: adminService, config: { listen: { tls: 'off' } } }],
    ['config.admin.listen', { service: adminService, config: { admin: { listen: { host: 'localhost' } } } }],
    ['config.admin.listen', { service: adminService, config: { admin: { listen: { socket: '/tmp/a/admin' } } } }],
    ['service.adminPort to another port', { service: { adminPort: 8443 } }],
    ['config.seedInPlace', { config: { seedInPlace: true } }],
  ])('rejects values that cannot work, and names %s', (key, values) => {
    expect(() => renderChart(values)).toThrow(key)
  })
})
