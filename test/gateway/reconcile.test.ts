import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { matchesLabelSelector } from '../../src/gateway/kubernetes/objects.ts'
import { PodPortAllocator } from '../../src/gateway/reconcile/pod-ports.ts'
import type { GatewayReconcilePlan } from '../../src/gateway/reconcile/reconcile.ts'
import type { KubernetesResource } from '../deploy/kubernetes.ts'
import { createTestCa } from '../fixtures/tls-fixture.ts'
import {
  buildGateway,
  buildHttpRoute,
  buildKubeResource,
  RECONCILE_TIMESTAMP,
  reconcileObjects,
  TEST_GATEWAY_SETTINGS,
} from './objects.ts'

const ca = await createTestCa()

const statusOf = ({ writes }: GatewayReconcilePlan, uid: string): KubernetesResource =>
  (writes.find(({ id }) => id === uid)?.body as KubernetesResource)?.status
const summary = ({ conditions }: KubernetesResource): string[] =>
  conditions.map(({ type, status, reason }: KubernetesResource) => `${type} ${status} ${reason}`)
const rulesOf = ({ table }: GatewayReconcilePlan) =>
  [...table.values()].flatMap((port) => port.listeners.get('*')?.matches.get('*') ?? []).map(({ rule }) => rule)

describe('GatewayClasses', () => {
  test("another controller's GatewayClass, Gateway and route are left untouched", () => {
    const gatewayClasses = [
      buildKubeResource('GatewayClass', 'ours', { spec: { controllerName: 'example.com/other' } }),
    ]
    expect(reconcileObjects([buildGateway(), buildHttpRoute()], { gatewayClasses })).toEqual({
      table: new Map(),
      writes: [],
    })
  })

  test('a GatewayClass with a parametersRef is rejected, and its Gateways are ignored', () => {
    const spec = { controllerName: TEST_GATEWAY_SETTINGS.controllerName, parametersRef: {} }
    const result = reconcileObjects([buildGateway()], {
      gatewayClasses: [buildKubeResource('GatewayClass', 'ours', { spec })],
    })
    expect(result.writes).toHaveLength(1)
    expect(summary(statusOf(result, 'GatewayClass ours'))).toContain('Accepted False InvalidParameters')
  })

  test.each(['v1.6.1', 'v1.7.0'])('the Gateway API CRDs of %s are reported as supported', (version) => {
    const status = statusOf(reconcileObjects([], { bundleVersions: [version] }), 'GatewayClass ours')
    expect(summary(status)).toContain('SupportedVersion True SupportedVersion')
  })

  test("the GatewayClass's supportedFeatures are sorted, and match the manual", () => {
    const names = statusOf(reconcileObjects([]), 'GatewayClass ours').supportedFeatures.map(
      ({ name }: KubernetesResource) => name,
    )
    const page = readFileSync(new URL('../../docs/internals/gateway.md', import.meta.url), 'utf8')
    const rows =
      page
        .split('## Conformance')[1]
        ?.split('\n## ')[0]
        ?.match(/^\| `.*?\|/gm) ?? []
    expect(names).toEqual(rows.join().match(/\w+/g)?.toSorted())
  })

  test('an untested CRD version is reported, but the GatewayClass stays accepted', () => {
    const status = statusOf(reconcileObjects([], { bundleVersions: ['v1.6.1', 'v1.60.0'] }), 'GatewayClass ours')
    expect(summary(status)).toEqual(['Accepted True Accepted', 'SupportedVersion False UnsupportedVersion'])
  })
})

describe('Gateways', () => {
  test('HTTP and HTTPS listeners on the same port are both rejected as conflicted', () => {
    const result = reconcileObjects([
      buildGateway([{}, { protocol: 'HTTPS' }, { port: 81 }, { port: 81, protocol: 'TCP' }]),
    ])
    const { listeners } = statusOf(result, 'Gateway main')
    expect(
      listeners.map((each: KubernetesResource) => summary(each).includes('Conflicted True ProtocolConflict')),
    ).toEqual([true, true, false, false])
    expect([...result.table.values()].map(({ port }) => port)).toEqual([81])
  })

  test.each([
    [{ addresses: [{ value: '192.0.2.1' }] }, 'UnsupportedAddress'],
    [{ tls: { frontend: {} } }, 'Invalid'],
  ])('a Gateway with the unsupported field %j is rejected', (spec, reason) => {
    const result = reconcileObjects([buildGateway([{}], spec)])
    expect(summary(statusOf(result, 'Gateway main'))).toContain(`Accepted False ${reason}`)
    expect(result.table.size).toBe(0)
  })

  test('an HTTPS listener without a certificate, or with a mismatched key, serves no route', async () => {
    const [{ cert }, { key }] = [await ca.issue(['a']), await ca.issue(['a'])]
    const secret = buildKubeResource('Secret', 'mixed', {
      type: 'kubernetes.io/tls',
      data: { 'tls.crt': btoa(cert), 'tls.key': btoa(key) },
    })
    const tls = { certificateRefs: [{ group: '', kind: 'Secret', name: 'mixed' }] }
    const result = reconcileObjects([
      buildGateway([{ protocol: 'HTTPS' }, { protocol: 'HTTPS', port: 443, tls }]),
      buildHttpRoute(),
      secret,
    ])
    const [bare, mixed] = statusOf(result, 'Gateway main').listeners.map(summary)
    expect(bare).toContain('Programmed False InvalidTLSConfig')
    expect(mixed).toContain('ResolvedRefs False InvalidCertificateRef')
    expect(rulesOf(result)).toEqual([])
  })

  test('a Gateway with the longest name gets a valid Service name', () => {
    const [write] = reconcileObjects([buildGateway([{}], {}, 'a.'.repeat(126).concat('a'))]).writes
    expect(write?.body).toMatchObject({ metadata: { name: expect.stringMatching(/^[a-z][a-z\d-]{1,62}$/) } })
  })

  test.each([
    ['main', { team: 'a', 'gateway.networking.k8s.io/gateway-name': 'main' }],
    ['n'.repeat(64), { team: 'a' }],
  ])('the Service of the Gateway %s is labeled with that name only if it fits in a label', (name, labels) => {
    const { writes } = reconcileObjects([buildGateway([{}], { infrastructure: { labels: { team: 'a' } } }, name)])
    expect(writes.find(({ method }) => method === 'POST')?.body).toHaveProperty('metadata.labels', labels)
  })

  test("only this controller's orphaned Services are deleted, and only after a delay", () => {
    const services = [TEST_GATEWAY_SETTINGS.controllerName, 'example.com/other'].map((controller, index) => {
      const service = buildKubeResource('Service', `s${index}`, { spec: {} })
      service.metadata.annotations = { 'terramirror.dev/controller': controller }
      return service
    })
    expect(reconcileObjects(services).writes.filter(({ method }) => method === 'DELETE')).toMatchObject([
      { id: 'Service s0', delayMs: 10_000 },
    ])
  })

  test('if two Services claim the same pod port, the newer Service gets another port', () => {
    const targetPort = new PodPortAllocator([]).assign('young', 80)
    const services = ['old', 'young'].map((name) =>
      buildKubeResource('Service', name, { spec: { ports: [{ port: 80, targetPort }] } }),
    )
    const ports = new PodPortAllocator(services.reverse())
    expect(ports.assign('young', 80)).toBe(Number(targetPort) + 1)
    expect(ports.assign('old', 80)).toBe(targetPort)
  })

  test.each([
    ['In', [true, false, false]],
    ['NotIn', [false, true, true]],
    ['Exists', [true, true, false]],
    ['DoesNotExist', [false, false, true]],
    ['Typo', [false, false, false]],
  ])('the label selector operator %s matches the expected labels', (operator, expected) => {
    const selector = { matchExpressions: [{ key: 'team', operator, values: ['a'] }] }
    expect([{ team: 'a' }, { team: 'b' }, {}].map((labels) => matchesLabelSelector(selector, labels))).toEqual(expected)
  })
})

describe('HTTPRoutes', () => {
  const rewrite = { filters: [{ type: 'URLRewrite' }] }

  test.each([
    [rewrite, 'IncompatibleFilters'],
    [
      { filters: [{ type: 'RequestHeaderModifier', requestHeaderModifier: { set: [{ name: 'a', value: '€' }] } }] },
      'UnsupportedValue',
    ],
    [{ retry: { attempts: 2 } }, 'UnsupportedValue'],
    [{ matches: [{ path: { type: 'RegularExpression', value: '/' } }] }, 'UnsupportedValue'],
  ])('an unsupported route rule with %j is rejected and reaches no backend', (rule, reason) => {
    const result = reconcileObjects([buildGateway(), buildHttpRoute([rule])])
    expect(summary(statusOf(result, 'HTTPRoute route').parents[0])).toContain(`Accepted False ${reason}`)
    expect(statusOf(result, 'Gateway main').listeners[0].attachedRoutes).toBe(0)
    expect(rulesOf(result).flatMap(({ backends }) => backends)).toEqual([])
  })

  test.each([
    ['500ms', 500],
    ['1h2m3s4ms', 3_723_004],
    ['1s1m', 61_000],
    ['0s', Infinity],
    ['0h0ms', Infinity],
  ])('the route timeout %s is parsed as %d ms', (duration, ms) => {
    const rules = [{ timeouts: { request: duration } }, { timeouts: { backendRequest: duration } }]
    expect(rulesOf(reconcileObjects([buildGateway(), buildHttpRoute(rules)])).map(({ timeouts }) => timeouts)).toEqual([
      { requestMs: ms, backendRequestMs: Infinity },
      { requestMs: Infinity, backendRequestMs: ms },
    ])
  })

  test('an unsupported route rule stays in the routing table only if it has a filter', () => {
    expect(rulesOf(reconcileObjects([buildGateway(), buildHttpRoute([{ retry: { attempts: 2 } }])]))).toHaveLength(0)
    expect(rulesOf(reconcileObjects([buildGateway(), buildHttpRoute([rewrite])]))).toHaveLength(1)
  })

  test('a status update keeps foreign entries and unchanged transition times, and drops stale conditions', () => {
    const [ours] = statusOf(
      reconcileObjects([buildGateway(), buildHttpRoute([rewrite, {}])]),
      'HTTPRoute route',
    ).parents
    expect(summary(ours)).toContain('PartiallyInvalid True UnsupportedValue')
    ours.conditions[0].lastTransitionTime = 'earlier'
    Object.assign(ours.conditions[1], { status: 'False', lastTransitionTime: 'earlier' })
    ours.conditions.push({ type: 'example.com/Audited' })
    const foreign = { ...ours, controllerName: 'example.com/other' }
    const next = (objects: KubernetesResource[], parents: object[]) =>
      statusOf(reconcileObjects([...objects, { ...buildHttpRoute(), status: { parents } }]), 'HTTPRoute route')?.parents

    const parents = next([buildGateway()], [ours, foreign])
    const conditions = [
      { lastTransitionTime: 'earlier' },
      { lastTransitionTime: RECONCILE_TIMESTAMP },
      { type: 'example.com/Audited' },
    ]
    expect(parents).toMatchObject([{ conditions }, foreign])
    expect(next([buildGateway()], parents)).toBeUndefined()
    expect(next([], parents)).toEqual([foreign])
  })

  test('the older route wins if two routes match equally well', () => {
    const routes = [buildHttpRoute([{}], 'z'), buildHttpRoute([{}], 'a')].reverse()
    expect(rulesOf(reconcileObjects([buildGateway(), ...routes])).map((rule) => rule.route)).toEqual(['ns/z', 'ns/a'])
  })

  test("a route uses only ready endpoints, at the port whose name matches the Service's port", () => {
    const ports = [
      { name: 'admin', port: 80 },
      { name: 'web', port: 3000 },
    ]
    const endpoints = [{ addresses: ['192.0.2.1'] }, { addresses: ['192.0.2.2'], conditions: { ready: false } }]
    const endpointSlices = new Map([['ns/backend', [buildKubeResource('EndpointSlice', 'a', { ports, endpoints })]]])
    const [rule] = rulesOf(reconcileObjects([buildGateway(), buildHttpRoute()], { endpointSlices }))
    expect(rule?.backends[0]?.backend?.endpoints).toEqual([{ host: '192.0.2.1', port: 3000 }])
  })
})

describe('BackendTLSPolicy', () => {
  const policy = (name: string, target: object = {}, validation: object = { wellKnownCACertificates: 'System' }) =>
    buildKubeResource('BackendTLSPolicy', name, {
      spec: {
        targetRefs: [{ group: '', kind: 'Service', name: 'backend', ...target }],
        validation: { hostname: name, ...validation },
      },
    })
  const conditionsOf = (result: GatewayReconcilePlan, name: string) =>
    summary(statusOf(result, `BackendTLSPolicy ${name}`).ancestors[0])

  test('a TLS policy for a port wins over a Service-wide policy, and an older policy over a newer one', () => {
    const port = { sectionName: 'web' }
    const result = reconcileObjects([
      buildGateway(),
      buildHttpRoute(),
      policy('all'),
      policy('old', port),
      policy('new', port),
      policy('typo', { sectionName: 'wbe' }),
    ])
    expect(rulesOf(result)[0]?.backends[0]?.backend?.tls).toEqual({ servername: 'old' })
    expect(['all', 'old', 'new', 'typo'].map((name) => conditionsOf(result, name)[0])).toEqual([
      'Accepted True Accepted',
      'Accepted True Accepted',
      'Accepted False Conflicted',
      'Accepted False TargetNotFound',
    ])
  })

  test.each([
    [{ caCertificateRefs: [{ group: '', kind: 'Secret', name: 'a' }] }, 'ResolvedRefs False InvalidKind'],
    [{ caCertificateRefs: [{ group: '', kind: 'ConfigMap', name: 'a' }] }, 'Accepted False NoValidCACertificate'],
    [{ wellKnownCACertificates: 'example.com/other' }, 'Accepted False Invalid'],
    [{ wellKnownCACertificates: 'System', subjectAltNames: [{}] }, 'Accepted False Invalid'],
  ])('an invalid TLS policy with %j never falls back to plain HTTP', (validation, expected) => {
    const result = reconcileObjects([buildGateway(), buildHttpRoute(), policy('a', {}, validation)])
    expect(conditionsOf(result, 'a')).toContain(expected)
    expect(rulesOf(result)[0]?.backends).toEqual([{ weight: 1, backend: undefined }])
  })
})
