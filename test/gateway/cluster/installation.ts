import { writeFileSync } from 'node:fs'
import { expect } from 'vitest'
import { parse } from 'yaml'
import { type Resource, render } from '../../deploy/kubernetes.ts'
import { type SpawnedMirror, spawnMirror } from '../../fixtures/mirror-fixture.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import { outcomeOf, type Question } from '../http.ts'
import { addressOf, create, GATEWAY_API, get, list, OWN_NAMESPACE, object, readManifests } from './api.ts'
import { startControllers, startControlPlane } from './control-plane.ts'
import { ENTRYPOINT, NODE, replicas, startKubelet } from './kubelet.ts'

export const MIRROR_HOST = 'mirror.example.com'
export const MIRROR_ADDRESS = '10.244.2.1'
export const DISCOVERY = '/.well-known/terraform.json'
const CRDS = ['gatewayclasses', 'gateways', 'httproutes', 'referencegrants', 'backendtlspolicies', 'listenersets']

/** Everything in `deploy/kubernetes/gateway`. */
export const SHIPPED = render('kubernetes/gateway')

export function shipped(kind: string): Resource {
  return SHIPPED.find((each) => each.kind === kind)
}

/** Starts the cluster and the two replicas of the gateway, without the CRDs. */
export async function installGateway(): Promise<void> {
  await startControlPlane()
  await create(object('v1', 'Namespace', '/ci'), ...SHIPPED.filter(({ apiVersion }) => apiVersion !== GATEWAY_API))
  await startKubelet()
  startControllers(NODE)
  await expect.poll(() => replicas.size).toBe(2)
}

/** Installs the CRDs and the GatewayClass. */
export async function installCrds(): Promise<void> {
  await create(...CRDS.flatMap((name) => readManifests(`crds/gateway.networking.k8s.io_${name}`)))
  const kinds = ['GatewayClass', 'Gateway', 'HTTPRoute', 'ReferenceGrant', 'BackendTLSPolicy']
  for (const kind of kinds) await expect.poll(() => get(object(GATEWAY_API, kind, '/'))).toHaveProperty('items')
  await create(shipped('GatewayClass'))
}

/** Starts a mirror behind the Service of `deploy/kubernetes/base`, and publishes it with the shipped route. */
export async function installMirror(
  origin: TestOrigin,
  config: object = {},
): Promise<{ mirror: SpawnedMirror; viaGateway: Question & { ca: string } }> {
  const base = render('kubernetes/base')
  const { tls } = parse(base.find(({ kind }) => kind === 'ConfigMap').data['config.yaml']).listen
  const listen = { host: MIRROR_ADDRESS, port: 8443, tls, trustedProxies: ['10.244.0.0/23'] }
  const mirror = await spawnMirror({
    origin,
    program: ENTRYPOINT,
    config: { listen, defaultOrigin: origin.hosts[0], ...config },
  })
  await create(
    base.find(({ kind }) => kind === 'Service'),
    endpointSlice('terramirror', { name: 'https', port: 8443 }),
    object('v1', 'ConfigMap', 'ci/terramirror-backend-ca', { data: { 'ca.crt': mirror.caPem } }),
    ...['Gateway', 'BackendTLSPolicy', 'HTTPRoute'].map(shipped),
  )
  const address = await addressOf(shipped('Gateway'))
  const viaGateway = { address, host: MIRROR_HOST, ca: atob((await get(shipped('Secret'))).data['ca.crt']) }
  resolveMirrorTo(address)
  await expectEverywhere({ ...viaGateway, path: DISCOVERY }, 200)
  return { mirror, viaGateway }
}

/** Points a Service in `ci` to a port of the mirror's address. */
export function endpointSlice(service: string, port: object): Resource {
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
export function resolveMirrorTo(address: string): void {
  writeFileSync('/run/hosts', `127.0.0.1 localhost\n${address} ${MIRROR_HOST}\n`)
}

/** Redirects a request for a Gateway's address to each replica. */
export async function atEachReplica(request: Question): Promise<Question[]> {
  const { address, host = address, ca } = request
  const service = (await list('Service', OWN_NAMESPACE)).find(({ spec }) => spec.clusterIP === address)
  const { targetPort } = service.spec.ports.find(({ port }: Resource) => port === (ca ? 443 : 80))
  return [...replicas.keys()].map((ip) => ({ ...request, host, address: ip, port: targetPort }))
}

/** Waits until each replica, and then the Gateway's address, gives this outcome. */
export async function expectEverywhere(request: Question, outcome: unknown): Promise<void> {
  for (const each of [...(await atEachReplica(request)), request]) {
    const message = JSON.stringify({ ...each, ca: undefined })
    await expect.poll(() => outcomeOf({ ...each, connectMs: 200 }), { message }).toBe(outcome)
  }
}
