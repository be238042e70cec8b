import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import type { Resource } from '../../deploy/kubernetes.ts'
import { ask, outcomeOf } from '../http.ts'
import { addressOf, create, expectStatus, GATEWAY_API, get, list, OWN_NAMESPACE, object, patch } from './api.ts'
import { auditEvents, backUp, KUBECONFIG, killApiServer, startApiServer } from './control-plane.ts'
import { Daemon } from './daemon.ts'
import { atEachReplica, SHIPPED } from './installation.ts'
import { ENTRYPOINT, replicas } from './kubelet.ts'
import { ACCEPTED, baseGateway, expectOutcomes, INFRA, V1, V2, V3 } from './replay.ts'

const rulesTo = (name: string) => [{ backendRefs: [{ name, port: 8080 }] }]
const ROUTE = object(GATEWAY_API, 'HTTPRoute', `${INFRA}/steady`, {
  spec: { parentRefs: [{ name: 'same-namespace' }], rules: rulesTo(V1) },
})

/** Tests the controller's writes and permissions. These tests evaluate the whole run so far. */
export function testController(): void {
  test('a second controller serves its own class and namespace, with the address of a load balancer', async () => {
    const flags = ['--controller-name=example.com/other', '--service-type=LoadBalancer', '--watch-namespace=ci']
    await using _ = new Daemon([...ENTRYPOINT, 'gateway', ...flags, '--listen-address=10.244.4.1'], { KUBECONFIG })
    const listeners = [{ name: 'http', port: 80, protocol: 'HTTP' }]
    const spec = { gatewayClassName: 'other', listeners, infrastructure: { annotations: { internal: 'yes' } } }
    const gateway = object(GATEWAY_API, 'Gateway', 'ci/balanced', { spec })
    await create(
      object(GATEWAY_API, 'GatewayClass', '/other', { spec: { controllerName: 'example.com/other' } }),
      object(GATEWAY_API, 'Gateway', `${INFRA}/unwatched`, { spec }),
      gateway,
    )
    await expectStatus(gateway, { Accepted: true, Programmed: 'False/AddressNotAssigned' })
    const services = (await list('Service', 'default')).filter(({ spec }) => spec.type === 'LoadBalancer')
    expect(services).toMatchObject([{ metadata: spec.infrastructure, spec: { externalTrafficPolicy: 'Local' } }])

    await patch(services[0], { metadata: { annotations: { foreign: 'kept' } } })
    await patch(services[0], { status: { loadBalancer: { ingress: [{ hostname: 'balancer.example' }] } } })
    await patch(gateway, { spec: { infrastructure: null } })
    await expectStatus(gateway, { Programmed: true, addresses: [{ type: 'Hostname', value: 'balancer.example' }] })
    const { internal, foreign } = (await get(services[0])).metadata.annotations
    expect([internal, foreign]).toEqual([undefined, 'kept'])
  })

  test('the controller deletes the Services of deleted Gateways', async () => {
    await create(ROUTE)
    await expect.poll(() => list('Service', OWN_NAMESPACE), { interval: 250 }).toHaveLength(4)
  })

  test('a converged cluster gets no writes from further reconciliations or from a new replica', async () => {
    await expectStatus(ROUTE, { parents: [ACCEPTED] })
    await expectStatus(baseGateway(), { listeners: [{ attachedRoutes: 1 }] })
    const writes = () => auditEvents().filter(({ verb }) => verb !== 'list' && verb !== 'watch')
    await expect.poll(async () => writes().length - (await sleep(1000).then(writes)).length).toBe(0)
    const before = writes().length
    const [victim] = replicas.values()
    await victim?.stop()
    await expect.poll(() => replicas.size).toBe(2)
    await sleep(1500)
    expect(writes().slice(before)).toEqual([])
  })

  test('the gateway uses every RBAC permission that its manifests grant', () => {
    const used = auditEvents()
      .filter(({ responseStatus }) => responseStatus.code < 300)
      .flatMap(({ verb, objectRef: { apiGroup = '', resource, subresource, name } }) => {
        const permission = `${verb} ${apiGroup} ${resource}${subresource ? `/${subresource}` : ''}`
        return [permission, `${permission} ${name}`]
      })
    const granted = SHIPPED.flatMap(({ rules = [] }) => rules.flatMap(expandRule))
    expect(granted).toContain('delete  services')
    expect(granted.filter((permission) => !used.includes(permission))).toEqual([])
  })

  test('RBAC denies only Secrets, and the gateway reads Secrets and ConfigMaps only by name', () => {
    const events = auditEvents()
    const denied = events.filter(({ responseStatus }) => responseStatus.code === 403)
    expect(new Set(denied.map(({ objectRef }) => objectRef.resource))).toEqual(new Set(['secrets']))
    expect(events.filter(({ objectRef }) => /secrets|configmaps/.test(objectRef.resource) && !objectRef.name)).toEqual(
      [],
    )
    expect(events.filter(({ responseStatus }) => responseStatus.code === 400)).toEqual([])
  })
}

/** These come last, because Kubernetes' own controllers take long to recover from them. */
export function testOutages(): void {
  test('requests are served while the API server is down, and changes apply after its restart', async () => {
    const address = await addressOf(baseGateway())
    const burst = () => Promise.all(Array.from({ length: 40 }, () => outcomeOf({ address })))
    await expect.poll(burst).toEqual(Array(40).fill(V1))
    await killApiServer()
    for (const [ip, replica] of replicas) {
      await expect.poll(() => replica.output).toContain('ECONNREFUSED 127.0.0.1:6443')
      expect((await ask({ address: ip, port: 8081, path: '/readyz' })).status).toBe(200)
    }
    const restarted = startApiServer().then(() => true)
    do expect(await outcomeOf({ address })).toBe(V1)
    while (!(await Promise.race([restarted, sleep(20, false)])))
    await patch(ROUTE, { spec: { rules: rulesTo(V2) } })
    await expectStatus(ROUTE, { parents: [ACCEPTED] })
    await expectOutcomes({ '/': V2 })
  })

  test("after etcd is restored from a backup, the gateway serves the backup's routes", async () => {
    const restore = backUp()
    await patch(ROUTE, { spec: { rules: rulesTo(V3) } })
    await expectOutcomes({ '/': V3 })
    const pods = await atEachReplica({ address: await addressOf(baseGateway()) })
    await restore()
    for (const pod of pods) await expect.poll(() => outcomeOf(pod)).toBe(V2)
    await patch(ROUTE, { spec: { rules: rulesTo(V1) } })
    await expectStatus(ROUTE, { parents: [ACCEPTED] })
    await expectOutcomes({ '/': V1 })
  })
}

function expandRule({ verbs, apiGroups, resources, resourceNames }: Resource): string[] {
  const parts: string[][] = [verbs, apiGroups, resources, ...(resourceNames ? [resourceNames] : [])]
  return parts.reduce((permissions, words) =>
    permissions.flatMap((permission) => words.map((word) => `${permission} ${word}`)),
  )
}
