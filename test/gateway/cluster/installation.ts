import { writeFileSync } from 'node:fs'
import { expect } from 'vitest'
import { parse } from 'yaml'
import { type KubernetesResource, renderKustomization } from '../../deploy/kubernetes.ts'
import { type SpawnedMirror, spawnMirror } from '../../fixtures/mirror-fixture.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import { fetchRoutingOutcome, type GatewayTestRequest } from '../http.ts'
import {
  createResources,
  GATEWAY_API_VERSION,
  GATEWAY_NAMESPACE,
  getResource,
  kubeObject,
  listResources,
  patchResource,
  readManifests,
  waitForGatewayAddress,
} from './api.ts'
import { startControlPlane, startKubeControllers } from './control-plane.ts'
import { gatewayReplicas, IMAGE_ENTRYPOINT, KUBE_NODE_NAME, startFakeKubelet } from './kubelet.ts'

export const MIRROR_HOST = 'mirror.example.com'
export const MIRROR_ADDRESS = '10.244.2.1'
export const SERVICE_DISCOVERY_PATH = '/.well-known/terraform.json'
const CRDS = ['gatewayclasses', 'gateways', 'httproutes', 'referencegrants', 'backendtlspolicies', 'listenersets']

/** Everything in `deploy/kubernetes/gateway`. */
export const SHIPPED_MANIFESTS = renderKustomization('kubernetes/gateway')

export function getShippedManifest(kind: string): KubernetesResource {
  return SHIPPED_MANIFESTS.find((each) => each.kind === kind)
}

/** Starts the cluster and the two replicas of the gateway, without the CRDs. */
export async function installGateway(): Promise<void> {
  await startControlPlane()
  await createResources(
    kubeObject('v1', 'Namespace', '/ci'),
    ...SHIPPED_MANIFESTS.filter(({ apiVersion }) => apiVersion !== GATEWAY_API_VERSION),
  )
  await startFakeKubelet()
  startKubeControllers(KUBE_NODE_NAME)
  await expect.poll(() => gatewayReplicas.size).toBe(2)
}

/** Installs the CRDs and the GatewayClass. */
export async function installCrds(): Promise<void> {
  await createResources(...CRDS.flatMap((name) => readManifests(`crds/gateway.networking.k8s.io_${name}`)))
  const kinds = ['GatewayClass', 'Gateway', 'HTTPRoute', 'ReferenceGrant', 'BackendTLSPolicy']
  for (const kind of kinds)
    await expect.poll(() => getResource(kubeObject(GATEWAY_API_VERSION, kind, '/'))).toHaveProperty('items')
  await createResources(getShippedManifest('GatewayClass'))
}

/** Lets the gateway watch all namespaces, as its guide describes, and waits until both replicas are replaced. */
export async function watchAllNamespaces(): Promise<void> {
  const deployment = structuredClone(getShippedManifest('Deployment'))
  const [container] = deployment.spec.template.spec.containers
  container.args = container.args.filter((argument: string) => !argument.startsWith('--watch-namespace'))
  const oldReplicas = [...gatewayReplicas.values()]
  await patchResource(deployment, { spec: deployment.spec })
  // The fake kubelet does not stop the process of a deleted pod.
  await expect.poll(() => gatewayReplicas.size).toBe(4)
  for (const replica of oldReplicas) await replica.stop()
  await expect.poll(() => gatewayReplicas.size).toBe(2)
}

/** Starts a mirror behind the Service of `deploy/kubernetes/base`, and publishes it with the shipped route. */
export async function installMirror(
  origin: TestOrigin,
  config: object = {},
): Promise<{ mirror: SpawnedMirror; viaGateway: GatewayTestRequest & { ca: string } }> {
  const base = renderKustomization('kubernetes/base')
  const { tls } = parse(base.find(({ kind }) => kind === 'ConfigMap').data['config.yaml']).listen
  const listen = { host: MIRROR_ADDRESS, port: 8443, tls, trustedProxies: ['10.244.0.0/23'] }
  const mirror = await spawnMirror({
    origin,
    program: IMAGE_ENTRYPOINT,
    config: { listen, defaultOrigin: origin.hosts[0], ...config },
  })
  await createResources(
    base.find(({ kind }) => kind === 'Service'),
    buildMirrorEndpointSlice('terramirror', { name: 'https', port: 8443 }),
    kubeObject('v1', 'ConfigMap', 'ci/terramirror-backend-ca', { data: { 'ca.crt': mirror.caPem } }),
    ...['Gateway', 'BackendTLSPolicy', 'HTTPRoute'].map(getShippedManifest),
  )
  const address = await waitForGatewayAddress(getShippedManifest('Gateway'))
  const viaGateway = {
    address,
    host: MIRROR_HOST,
    ca: atob((await getResource(getShippedManifest('Secret'))).data['ca.crt']),
  }
  setMirrorHostsEntry(address)
  await expectOutcomeOnAllReplicas({ ...viaGateway, path: SERVICE_DISCOVERY_PATH }, 200)
  return { mirror, viaGateway }
}

/** Points a Service in `ci` to a port of the mirror's address. */
export function buildMirrorEndpointSlice(service: string, port: object): KubernetesResource {
  const metadata = { namespace: 'ci', name: service, labels: { 'kubernetes.io/service-name': service } }
  const endpoints = [{ addresses: [MIRROR_ADDRESS], conditions: { ready: true } }]
  return {
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata,
    addressType: 'IPv4',
    ports: [port],
    endpoints,
  }
}

/** `run.sh` has mounted this file as /etc/hosts. */
export function setMirrorHostsEntry(address: string): void {
  writeFileSync('/run/hosts', `127.0.0.1 localhost\n${address} ${MIRROR_HOST}\n`)
}

/** Redirects a request for a Gateway's address to each replica. */
export async function toPerReplicaRequests(request: GatewayTestRequest): Promise<GatewayTestRequest[]> {
  const { address, host = address, ca } = request
  const service = (await listResources('Service', GATEWAY_NAMESPACE)).find(({ spec }) => spec.clusterIP === address)
  const { targetPort } = service.spec.ports.find(({ port }: KubernetesResource) => port === (ca ? 443 : 80))
  return [...gatewayReplicas.keys()].map((ip) => ({ ...request, host, address: ip, port: targetPort }))
}

/** Waits until each replica, and then the Gateway's address, gives this outcome. */
export async function expectOutcomeOnAllReplicas(request: GatewayTestRequest, outcome: unknown): Promise<void> {
  for (const each of [...(await toPerReplicaRequests(request)), request]) {
    const message = JSON.stringify({ ...each, ca: undefined })
    await expect.poll(() => fetchRoutingOutcome({ ...each, connectMs: 200 }), { message }).toBe(outcome)
  }
}
