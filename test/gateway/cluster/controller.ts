import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import type { KubernetesResource } from '../../deploy/kubernetes.ts'
import { fetchFullResponse, fetchRoutingOutcome } from '../http.ts'
import {
  createResources,
  expectResourceStatus,
  GATEWAY_API_VERSION,
  GATEWAY_NAMESPACE,
  getResource,
  kubeObject,
  listResources,
  patchResource,
  waitForGatewayAddress,
} from './api.ts'
import { BackgroundProcess } from './background-process.ts'
import {
  ACCEPTED_CONDITIONS,
  BACKEND_V1,
  BACKEND_V2,
  BACKEND_V3,
  baseGateway,
  expectRoutingOutcomes,
  INFRA_NAMESPACE,
} from './conformance.ts'
import { KUBECONFIG, killApiServer, readKubeAuditEvents, snapshotEtcd, startApiServer } from './control-plane.ts'
import { SHIPPED_MANIFESTS, toPerReplicaRequests } from './installation.ts'
import { gatewayReplicas, IMAGE_ENTRYPOINT } from './kubelet.ts'

const rulesTo = (name: string) => [{ backendRefs: [{ name, port: 8080 }] }]
const ROUTE = kubeObject(GATEWAY_API_VERSION, 'HTTPRoute', `${INFRA_NAMESPACE}/steady`, {
  spec: { parentRefs: [{ name: 'same-namespace' }], rules: rulesTo(BACKEND_V1) },
})

/** Tests the controller's writes and permissions. These tests evaluate the whole run so far. */
export function defineControllerTests(): void {
  test('a second controller serves its own class and namespace, with the address of a load balancer', async () => {
    const flags = ['--controller-name=example.com/other', '--service-type=LoadBalancer', '--watch-namespace=ci']
    await using _ = new BackgroundProcess([...IMAGE_ENTRYPOINT, 'gateway', ...flags, '--listen-address=10.244.4.1'], {
      KUBECONFIG,
    })
    const listeners = [{ name: 'http', port: 80, protocol: 'HTTP' }]
    const spec = { gatewayClassName: 'other', listeners, infrastructure: { annotations: { internal: 'yes' } } }
    const gateway = kubeObject(GATEWAY_API_VERSION, 'Gateway', 'ci/balanced', { spec })
    await createResources(
      kubeObject(GATEWAY_API_VERSION, 'GatewayClass', '/other', { spec: { controllerName: 'example.com/other' } }),
      kubeObject(GATEWAY_API_VERSION, 'Gateway', `${INFRA_NAMESPACE}/unwatched`, { spec }),
      gateway,
    )
    await expectResourceStatus(gateway, { Accepted: true, Programmed: 'False/AddressNotAssigned' })
    const services = (await listResources('Service', 'default')).filter(({ spec }) => spec.type === 'LoadBalancer')
    expect(services).toMatchObject([{ metadata: spec.infrastructure, spec: { externalTrafficPolicy: 'Local' } }])

    await patchResource(services[0], { metadata: { annotations: { foreign: 'kept' } } })
    await patchResource(services[0], { status: { loadBalancer: { ingress: [{ hostname: 'balancer.example' }] } } })
    await patchResource(gateway, { spec: { infrastructure: null } })
    await expectResourceStatus(gateway, {
      Programmed: true,
      addresses: [{ type: 'Hostname', value: 'balancer.example' }],
    })
    const { internal, foreign } = (await getResource(services[0])).metadata.annotations
    expect([internal, foreign]).toEqual([undefined, 'kept'])
  })

  test('the controller deletes the Services of deleted Gateways', async () => {
    await createResources(ROUTE)
    await expect.poll(() => listResources('Service', GATEWAY_NAMESPACE), { interval: 250 }).toHaveLength(4)
  })

  test('a converged cluster gets no writes from further reconciliations or from a new replica', async () => {
    await expectResourceStatus(ROUTE, { parents: [ACCEPTED_CONDITIONS] })
    await expectResourceStatus(baseGateway(), { listeners: [{ attachedRoutes: 1 }] })
    const writes = () => readKubeAuditEvents().filter(({ verb }) => verb !== 'list' && verb !== 'watch')
    await expect.poll(async () => writes().length - (await sleep(1000).then(writes)).length).toBe(0)
    const before = writes().length
    const [victim] = gatewayReplicas.values()
    await victim?.stop()
    await expect.poll(() => gatewayReplicas.size).toBe(2)
    await sleep(1500)
    expect(writes().slice(before)).toEqual([])
  })

  test('the gateway uses every RBAC permission that its manifests grant', () => {
    const used = readKubeAuditEvents()
      .filter(({ responseStatus }) => responseStatus.code < 300)
      .flatMap(({ verb, objectRef: { apiGroup = '', resource, subresource, name } }) => {
        const permission = `${verb} ${apiGroup} ${resource}${subresource ? `/${subresource}` : ''}`
        return [permission, `${permission} ${name}`]
      })
    const granted = SHIPPED_MANIFESTS.flatMap(({ rules = [] }) => rules.flatMap(expandRule))
    expect(granted).toContain('delete  services')
    expect(granted.filter((permission) => !used.includes(permission))).toEqual([])
  })

  test('RBAC denies only Secrets, and the gateway reads Secrets and ConfigMaps only by name', () => {
    const events = readKubeAuditEvents()
    const denied = events.filter(({ responseStatus }) => responseStatus.code === 403)
    expect(new Set(denied.map(({ objectRef }) => objectRef.resource))).toEqual(new Set(['secrets']))
    expect(events.filter(({ objectRef }) => /secrets|configmaps/.test(objectRef.resource) && !objectRef.name)).toEqual(
      [],
    )
    expect(events.filter(({ responseStatus }) => responseStatus.code === 400)).toEqual([])
  })
}

/** These come last, because Kubernetes' own controllers take long to recover from them. */
export function defineApiOutageTests(): void {
  test('requests are served while the API server is down, and changes apply after its restart', async () => {
    const address = await waitForGatewayAddress(baseGateway())
    const burst = () => Promise.all(Array.from({ length: 40 }, () => fetchRoutingOutcome({ address })))
    await expect.poll(burst).toEqual(Array(40).fill(BACKEND_V1))
    await killApiServer()
    for (const [ip, replica] of gatewayReplicas) {
      await expect.poll(() => replica.output).toContain('ECONNREFUSED 127.0.0.1:6443')
      expect((await fetchFullResponse({ address: ip, port: 8081, path: '/readyz' })).status).toBe(200)
    }
    const restarted = startApiServer().then(() => true)
    do expect(await fetchRoutingOutcome({ address })).toBe(BACKEND_V1)
    while (!(await Promise.race([restarted, sleep(20, false)])))
    await patchResource(ROUTE, { spec: { rules: rulesTo(BACKEND_V2) } })
    await expectResourceStatus(ROUTE, { parents: [ACCEPTED_CONDITIONS] })
    await expectRoutingOutcomes({ '/': BACKEND_V2 })
  })

  test("after etcd is restored from a backup, the gateway serves the backup's routes", async () => {
    const restore = snapshotEtcd()
    await patchResource(ROUTE, { spec: { rules: rulesTo(BACKEND_V3) } })
    await expectRoutingOutcomes({ '/': BACKEND_V3 })
    const pods = await toPerReplicaRequests({ address: await waitForGatewayAddress(baseGateway()) })
    await restore()
    for (const pod of pods) await expect.poll(() => fetchRoutingOutcome(pod)).toBe(BACKEND_V2)
    await patchResource(ROUTE, { spec: { rules: rulesTo(BACKEND_V1) } })
    await expectResourceStatus(ROUTE, { parents: [ACCEPTED_CONDITIONS] })
    await expectRoutingOutcomes({ '/': BACKEND_V1 })
  })
}

function expandRule({ verbs, apiGroups, resources, resourceNames }: KubernetesResource): string[] {
  const parts: string[][] = [verbs, apiGroups, resources, ...(resourceNames ? [resourceNames] : [])]
  return parts.reduce((permissions, words) =>
    permissions.flatMap((permission) => words.map((word) => `${permission} ${word}`)),
  )
}
