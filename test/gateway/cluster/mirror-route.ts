import { hash, X509Certificate } from 'node:crypto'
import type { TLSSocket } from 'node:tls'
import { afterAll, expect, test } from 'vitest'
import type { KubernetesResource } from '../../deploy/kubernetes.ts'
import type { SpawnedMirror } from '../../fixtures/mirror-fixture.ts'
import { parseLockHashes, REGISTRY_HOST, requireWidgetProvider } from '../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import {
  CURRENT_PLATFORM,
  createWorkspace,
  formatHostBlock,
  networkMirrorConfig,
} from '../../fixtures/terraform-cli.ts'
import {
  fetchFullResponse,
  fetchRoutingOutcome,
  type GatewayTestRequest,
  openHttpResponse,
  sha256OfStream,
} from '../http.ts'
import {
  buildSecretReaderRole,
  buildTlsSecret,
  createResources,
  deleteResources,
  expectResourceStatus,
  GATEWAY_API_VERSION,
  getResource,
  kubeObject,
  patchResource,
  readManifests,
} from './api.ts'
import { BackgroundProcess } from './background-process.ts'
import { ACCEPTED_CONDITIONS } from './conformance.ts'
import { clusterCa, KUBECONFIG } from './control-plane.ts'
import {
  expectOutcomeOnAllReplicas,
  getShippedManifest,
  installMirror,
  MIRROR_HOST,
  SERVICE_DISCOVERY_PATH,
  setMirrorHostsEntry,
  toPerReplicaRequests,
} from './installation.ts'
import { gatewayReplicas } from './kubelet.ts'

const BASE = `https://${MIRROR_HOST}/`
const SECRET_LISTENER = {
  ...getShippedManifest('Gateway').spec.listeners[0],
  tls: { certificateRefs: [{ name: 'mirror-tls' }] },
}

const TOKEN = `tmr_${'a'.repeat(43)}`
const CONFIG = {
  publicUrl: BASE,
  policies: { all: { providers: {} } },
  auth: { anonymous: 'all', tokens: { ci: { sha256: hash('sha256', TOKEN), inPath: true, policy: 'all' } } },
}

let origin: TestOrigin
let large: { path: string; digest: string }
let mirror: SpawnedMirror
let viaGateway: GatewayTestRequest & { ca: string }

/** The shipped manifests with a real mirror and a real client. Each test builds on the one before. */
export function defineMirrorRouteTests(): void {
  afterAll(async () => {
    await mirror?.[Symbol.asyncDispose]()
    await origin?.[Symbol.asyncDispose]()
  })

  test('terraform init works with a generated certificate, whose CA both replicas share', async () => {
    origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await origin.publish({ provider: 'acme/large', version: '1.0.0', platforms: ['linux_amd64'], archiveBytes: 80e6 })
    ;({ mirror, viaGateway } = await installMirror(origin, CONFIG))
    large = await findLargeArchive()
    await expectInit()
    await expectInit(formatHostBlock(REGISTRY_HOST, { 'providers.v1': `${BASE}v1/providers/${REGISTRY_HOST}/` }))
  })

  test('the gateway forwards only the public paths to the mirror', () => expectOnlyPublicPaths(viaGateway))

  test('terraform init works with a token in the path, which exposes no further paths', async () => {
    await expectInit(
      formatHostBlock(REGISTRY_HOST, { 'providers.v1': `${BASE}t/${TOKEN}/v1/providers/${REGISTRY_HOST}/` }),
    )
    for (const path of [`/t/${TOKEN}/metrics`, '/t/unknown/metrics', '/t/unknown/']) {
      expect((await fetchFullResponse({ ...viaGateway, path })).status, path).toBeGreaterThanOrEqual(400)
    }
  })

  test("the mirror logs the client's real address, and ignores forged forwarding headers", async () => {
    const headers = { 'x-forwarded-for': '192.0.2.1', forwarded: 'for=192.0.2.1' }
    await fetchFullResponse({ ...viaGateway, path: SERVICE_DISCOVERY_PATH, headers, localAddress: '10.244.9.9' })
    await expect.poll(() => mirror.logLines.map(({ client }) => client)).toContain('10.244.9.9')
    expect(mirror.logText).not.toContain('192.0.2.1')
  })

  test('a mirror that the BackendTLSPolicy cannot verify gets no request', async () => {
    const configMap = kubeObject('v1', 'ConfigMap', 'ci/terramirror-backend-ca')
    const invalid = { Accepted: 'False/NoValidCACertificate', ResolvedRefs: 'False/InvalidCACertificateRef' }
    for (const [pem, conditions, status] of [
      [clusterCa.caPem, ACCEPTED_CONDITIONS, 502],
      ['nonsense', invalid, 500],
      [mirror.caPem, ACCEPTED_CONDITIONS, 200],
    ] as const) {
      await patchResource(configMap, { data: { 'ca.crt': pem } })
      await expectResourceStatus(getShippedManifest('BackendTLSPolicy'), {
        parents: [{ ancestorRef: { name: 'terramirror' }, ...conditions }],
      })
      await expectOutcomeOnAllReplicas({ ...viaGateway, path: SERVICE_DISCOVERY_PATH }, status)
    }
  })

  test('terraform init works with a TLS Secret as soon as a Role lets the gateway read it', async () => {
    const secret = await buildTlsSecret('ci/mirror-tls', [MIRROR_HOST])
    await createResources(secret)
    await patchResource(getShippedManifest('Gateway'), { spec: { listeners: [SECRET_LISTENER] } })
    await expectResourceStatus(getShippedManifest('Gateway'), {
      listeners: [{ ResolvedRefs: 'False/InvalidCertificateRef' }],
    })
    expect(JSON.stringify((await getResource(getShippedManifest('Gateway'))).status)).toContain(
      'a Role with list and watch',
    )
    await createResources(...buildSecretReaderRole(secret))
    viaGateway = { ...viaGateway, ca: clusterCa.caPem }
    await expectOutcomeOnAllReplicas({ ...viaGateway, path: SERVICE_DISCOVERY_PATH }, 200)
    await expectInit()
  })

  test('a download survives a new certificate and the removal of its route and its listener', async () => {
    const request = { ...viaGateway, path: large.path }
    const download = await openHttpResponse(request)
    const renewed = await buildTlsSecret('ci/mirror-tls', [MIRROR_HOST])
    await patchResource(renewed, renewed)
    const pods = await toPerReplicaRequests(viaGateway)
    const { serialNumber } = new X509Certificate(renewed.stringData['tls.crt'])
    for (const pod of pods) await expect.poll(() => servedSerialNumber(pod)).toBe(serialNumber)
    await deleteResources(getShippedManifest('HTTPRoute'))
    await expectOutcomeOnAllReplicas({ ...viaGateway, path: SERVICE_DISCOVERY_PATH }, 404)
    await patchResource(getShippedManifest('Gateway'), { spec: { listeners: [{ ...SECRET_LISTENER, port: 444 }] } })
    for (const pod of pods)
      await expect.poll(() => fetchFullResponse(pod).catch(({ code }) => code)).toBe('ECONNREFUSED')
    expect(await sha256OfStream(download)).toBe(large.digest)

    await createResources(getShippedManifest('HTTPRoute'))
    await patchResource(getShippedManifest('Gateway'), { spec: { listeners: [SECRET_LISTENER] } })
    await expectResourceStatus(getShippedManifest('Gateway'), { Programmed: true })
    await expectOutcomeOnAllReplicas({ ...viaGateway, path: SERVICE_DISCOVERY_PATH }, 200)
  })

  test('a gateway replica finishes a running download after SIGTERM', async () => {
    const request = { ...viaGateway, path: large.path }
    const [pod] = (await toPerReplicaRequests(request)) as [GatewayTestRequest]
    const replica = gatewayReplicas.get(pod.address) as BackgroundProcess
    const download = await openHttpResponse(pod)
    const stopped = replica.stop('SIGTERM')
    await expect.poll(() => fetchFullResponse({ ...pod, path: '/' }).catch(({ code }) => code)).toBe('ECONNREFUSED')
    expect(await sha256OfStream(download)).toBe(large.digest)
    await stopped
    expect(replica.child.exitCode).toBe(0)
    await expect.poll(() => gatewayReplicas.size).toBe(2)
  })

  test('terraform init works when one of the two replicas is killed', async () => {
    const [victim] = gatewayReplicas.values()
    await victim?.stop()
    // Until kube-proxy has dropped the pod, it sends every other connection there.
    const burst = () =>
      Promise.all(
        Array.from({ length: 40 }, () => fetchRoutingOutcome({ ...viaGateway, path: SERVICE_DISCOVERY_PATH })),
      )
    await expect.poll(burst, { interval: 300 }).toEqual(Array(40).fill(200))
    await expectInit()
    await expect.poll(() => gatewayReplicas.size).toBe(2)
  })

  test('the shipped HTTPRoute and BackendTLSPolicy also work with Traefik', async () => {
    const address = '10.244.3.1'
    const spec = { controllerName: 'traefik.io/gateway-controller' }
    await createResources(
      kubeObject(GATEWAY_API_VERSION, 'GatewayClass', '/traefik', { spec }),
      ...['GRPCRoute', 'TLSRoute'].map(emptyCrd),
    )
    await patchResource(getShippedManifest('Gateway'), { spec: { gatewayClassName: 'traefik' } })
    await expectResourceStatus(getShippedManifest('HTTPRoute'), { parents: [] })
    const flags = [
      '--providers.kubernetesgateway.namespaces=ci',
      `--entrypoints.https.address=${address}:443`,
      '--global.checknewversion=false',
    ]
    await using traefik = new BackgroundProcess(['traefik', ...flags], { KUBECONFIG })
    await expect
      .poll(() =>
        fetchRoutingOutcome({ ...viaGateway, address, path: SERVICE_DISCOVERY_PATH }).catch(() => traefik.output),
      )
      .toBe(200)
    setMirrorHostsEntry(address)
    await expectInit()
    await expectOnlyPublicPaths({ ...viaGateway, address })
    await expectResourceStatus(getShippedManifest('HTTPRoute'), { parents: [{ ...spec, Accepted: true }] })
  })
}

async function expectInit(cliConfig = networkMirrorConfig(`${BASE}providers/`)): Promise<void> {
  await using terraform = await createWorkspace({ providers: requireWidgetProvider(), cliConfig, caPem: viaGateway.ca })
  const run = await terraform.run(['init'])
  expect(run.code, run.output).toBe(0)
  expect(await terraform.installed()).toEqual([`${REGISTRY_HOST}/acme/widget/1.0.0/${CURRENT_PLATFORM}`])
  expect(parseLockHashes(await terraform.lockFile())).not.toEqual([])
}

async function expectOnlyPublicPaths(request: GatewayTestRequest): Promise<void> {
  const browse = (path: string) => fetchFullResponse({ ...request, path, headers: { accept: 'text/html' } })
  const originDiscovery = `/registry.terraform.io${SERVICE_DISCOVERY_PATH}`
  for (const path of [
    SERVICE_DISCOVERY_PATH,
    originDiscovery,
    '/providers/x',
    '/v1/x',
    '/git/x',
    '/releases/x',
    '/install.sh',
    '/install/x',
    '/t/token/providers/x',
  ]) {
    const { headers } = await browse(path)
    expect(headers, path).toHaveProperty('x-request-id')
    expect(headers['content-type'], path).not.toContain('html')
  }
  for (const path of ['/', '/metrics', '/healthz', '/ca.pem', '/providers/../metrics', '/v1x']) {
    expect((await browse(path)).headers, path).not.toHaveProperty('x-request-id')
  }
}

/** An archive that is larger than all socket buffers, so its download runs until the test reads it. */
async function findLargeArchive(): Promise<typeof large> {
  const { body } = await fetchFullResponse({ ...viaGateway, path: `/providers/${REGISTRY_HOST}/acme/large/1.0.0.json` })
  const digest = JSON.parse(body).archives.linux_amd64.hashes[0].replace('zh:', '')
  return { path: mirror.archivePath('acme/large', '1.0.0', 'linux_amd64'), digest }
}

async function servedSerialNumber(request: GatewayTestRequest): Promise<string> {
  const response = await openHttpResponse(request)
  return (response.resume().socket as TLSSocket).getPeerCertificate().serialNumber
}

/** Traefik waits until it can list every kind of route. */
function emptyCrd(kind: string): KubernetesResource {
  const [crd] = readManifests('crds/gateway.networking.k8s.io_referencegrants')
  const plural = `${kind.toLowerCase()}s`
  crd.metadata.name = `${plural}.${crd.spec.group}`
  crd.spec.names = { kind, plural }
  return crd
}
