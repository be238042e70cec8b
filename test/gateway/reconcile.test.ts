import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { matchesSelector } from '../../src/gateway/kubernetes/objects.ts'
import { PodPorts } from '../../src/gateway/reconcile/pod-ports.ts'
import type { Plan } from '../../src/gateway/reconcile/reconcile.ts'
import type { Resource } from '../deploy/kubernetes.ts'
import { createTestAuthority } from '../fixtures/tls-fixture.ts'
import { gateway, NOW, plan, resource, route, SETTINGS } from './objects.ts'

const ca = await createTestAuthority()

const statusOf = ({ writes }: Plan, uid: string): Resource =>
  (writes.find(({ id }) => id === uid)?.body as Resource)?.status
const summary = ({ conditions }: Resource): string[] =>
  conditions.map(({ type, status, reason }: Resource) => `${type} ${status} ${reason}`)
const rulesOf = ({ table }: Plan) =>
  [...table.values()].flatMap((port) => port.listeners.get('*')?.matches.get('*') ?? []).map(({ rule }) => rule)

describe('GatewayClasses', () => {
  test("another controller's GatewayClass, Gateway and route are left untouched", () => {
    const gatewayClasses = [resource('GatewayClass', 'ours', { spec: { controllerName: 'example.com/other' } })]
    expect(plan([gateway(), route()], { gatewayClasses })).toEqual({ table: new Map(), writes: [] })
  })

  test('a GatewayClass with a parametersRef is rejected, and its Gateways are ignored', () => {
    const spec = { controllerName: SETTINGS.controllerName, parametersRef: {} }
    const result = plan([gateway()], { gatewayClasses: [resource('GatewayClass', 'ours', { spec })] })
    expect(result.writes).toHaveLength(1)
    expect(summary(statusOf(result, 'GatewayClass ours'))).toContain('Accepted False InvalidParameters')
  })

  test.each(['v1.6.1', 'v1.7.0'])('the Gateway API CRDs of %s are reported as supported', (version) => {
    const status = statusOf(plan([], { bundleVersions: [version] }), 'GatewayClass ours')
    expect(summary(status)).toContain('SupportedVersion True SupportedVersion')
  })

  test("the GatewayClass's supportedFeatures are sorted, and match the manual", () => {
    const names = statusOf(plan([]), 'GatewayClass ours').supportedFeatures.map(({ name }: Resource) => name)
    const page = readFileSync(new URL('../../docs/internals/gateway.md', import.meta.url), 'utf8')
    const rows =
      page
        .split('## Conformance')[1]
        ?.split('\n## ')[0]
        ?.match(/^\| `.*?\|/gm) ?? []
    expect(names).toEqual(rows.join().match(/\w+/g)?.toSorted())
  })

  test('an untested CRD version is reported, but the GatewayClass stays accepted', () => {
    const status = statusOf(plan([], { bundleVersions: ['v1.6.1', 'v1.60.0'] }), 'GatewayClass ours')
    expect(summary(status)).toEqual(['Accepted True Accepted', 'SupportedVersion False UnsupportedVersion'])
  })
})

describe('Gateways', () => {
  test('HTTP and HTTPS listeners on the same port are both rejected as conflicted', () => {
    const result = plan([gateway([{}, { protocol: 'HTTPS' }, { port: 81 }, { port: 81, protocol: 'TCP' }])])
    const { listeners } = statusOf(result, 'Gateway main')
    expect(listeners.map((each: Resource) => summary(each).includes('Conflicted True ProtocolConflict'))).toEqual([
      true,
      true,
      false,
      false,
    ])
    expect([...result.table.values()].map(({ port }) => port)).toEqual([81])
  })

  test.each([
    [{ addresses: [{ value: '192.0.2.1' }] }, 'UnsupportedAddress'],
    [{ tls: { frontend: {} } }, 'Invalid'],
  ])('a Gateway with the unsupported field %j is rejected', (spec, reason) => {
    const result = plan([gateway([{}], spec)])
    expect(summary(statusOf(result, 'Gateway main'))).toContain(`Accepted False ${reason}`)
    expect(result.table.size).toBe(0)
  })

  test('an HTTPS listener without a certificate, or with a mismatched key, serves no route', async () => {
    const [{ cert }, { key }] = [await ca.issue(['a']), await ca.issue(['a'])]
    const secret = resource('Secret', 'mixed', {
      type: 'kubernetes.io/tls',
      data: { 'tls.crt': btoa(cert), 'tls.key': btoa(key) },
    })
    const tls = { certificateRefs: [{ group: '', kind: 'Secret', name: 'mixed' }] }
    const result = plan([gateway([{ protocol: 'HTTPS' }, { protocol: 'HTTPS', port: 443, tls }]), route(), secret])
    const [bare, mixed] = statusOf(result, 'Gateway main').listeners.map(summary)
    expect(bare).toContain('Programmed False InvalidTLSConfig')
    expect(mixed).toContain('ResolvedRefs False InvalidCertificateRef')
    expect(rulesOf(result)).toEqual([])
  })

  test('a Gateway with the longest name gets a valid Service name', () => {
    const [write] = plan([gateway([{}], {}, 'a.'.repeat(126).concat('a'))]).writes
    expect(write?.body).toMatchObject({ metadata: { name: expect.stringMatching(/^[a-z][a-z\d-]{1,62}$/) } })
  })

  test.each([
    ['main', { team: 'a', 'gateway.networking.k8s.io/gateway-name': 'main' }],
    ['n'.repeat(64), { team: 'a' }],
  ])('the Service of the Gateway %s is labeled with that name only if it fits in a label', (name, labels) => {
    const { writes } = plan([gateway([{}], { infrastructure: { labels: { team: 'a' } } }, name)])
    expect(writes.find(({ method }) => method === 'POST')?.body).toHaveProperty('metadata.labels', labels)
  })

  test("only this controller's orphaned Services are deleted, and only after a delay", () => {
    const services = [SETTINGS.controllerName, 'example.com/other'].map((controller, index) => {
      const service = resource('Service', `s${index}`, { spec: {} })
      service.metadata.annotations = { 'terramirror.dev/controller': controller }
      return service
    })
    expect(plan(services).writes.filter(({ method }) => method === 'DELETE')).toMatchObject([
      { id: 'Service s0', delayMs: 10_000 },
    ])
  })

  test('if two Services claim the same pod port, the newer Service gets another port', () => {
    const targetPort = new PodPorts([]).assign('young', 80)
    const services = ['old', 'young'].map((name) =>
      resource('Service', name, { spec: { ports: [{ port: 80, targetPort }] } }),
    )
    const ports = new PodPorts(services.reverse())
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
    expect([{ team: 'a' }, { team: 'b' }, {}].map((labels) => matchesSelector(selector, labels))).toEqual(expected)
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
    const result = plan([gateway(), route([rule])])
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
    expect(rulesOf(plan([gateway(), route(rules)])).map(({ timeouts }) => timeouts)).toEqual([
      { requestMs: ms, backendRequestMs: Infinity },
      { requestMs: Infinity, backendRequestMs: ms },
    ])
  })

  test('an unsupported route rule stays in the routing table only if it has a filter', () => {
    expect(rulesOf(plan([gateway(), route([{ retry: { attempts: 2 } }])]))).toHaveLength(0)
    expect(rulesOf(plan([gateway(), route([rewrite])]))).toHaveLength(1)
  })

  test('a status update keeps foreign entries and unchanged transition times, and drops stale conditions', () => {
    const [ours] = statusOf(plan([gateway(), route([rewrite, {}])]), 'HTTPRoute route').parents
    expect(summary(ours)).toContain('PartiallyInvalid True UnsupportedValue')
    ours.conditions[0].lastTransitionTime = 'earlier'
    Object.assign(ours.conditions[1], { status: 'False', lastTransitionTime: 'earlier' })
    ours.conditions.push({ type: 'example.com/Audited' })
    const foreign = { ...ours, controllerName: 'example.com/other' }
    const next = (objects: Resource[], parents: object[]) =>
      statusOf(plan([...objects, { ...route(), status: { parents } }]), 'HTTPRoute route')?.parents

    const parents = next([gateway()], [ours, foreign])
    const conditions = [{ lastTransitionTime: 'earlier' }, { lastTransitionTime: NOW }, { type: 'example.com/Audited' }]
    expect(parents).toMatchObject([{ conditions }, foreign])
    expect(next([gateway()], parents)).toBeUndefined()
    expect(next([], parents)).toEqual([foreign])
  })

  test('the older route wins if two routes match equally well', () => {
    const routes = [route([{}], 'z'), route([{}], 'a')].reverse()
    expect(rulesOf(plan([gateway(), ...routes])).map((rule) => rule.route)).toEqual(['ns/z', 'ns/a'])
  })

  test("a route uses only ready endpoints, at the port whose name matches the Service's port", () => {
    const ports = [
      { name: 'admin', port: 80 },
      { name: 'web', port: 3000 },
    ]
    const endpoints = [{ addresses: ['192.0.2.1'] }, { addresses: ['192.0.2.2'], conditions: { ready: false } }]
    const endpointSlices = new Map([['ns/backend', [resource('EndpointSlice', 'a', { ports, endpoints })]]])
    const [rule] = rulesOf(plan([gateway(), route()], { endpointSlices }))
    expect(rule?.backends[0]?.backend?.endpoints).toEqual([{ host: '192.0.2.1', port: 3000 }])
  })
})

describe('BackendTLSPolicy', () => {
  const policy = (name: string, target: object = {}, validation: object = { wellKnownCACertificates: 'System' }) =>
    resource('BackendTLSPolicy', name, {
      spec: {
        targetRefs: [{ group: '', kind: 'Service', name: 'backend', ...target }],
        validation: { hostname: name, ...validation },
      },
    })
  const conditionsOf = (result: Plan, name: string) =>
    summary(statusOf(result, `BackendTLSPolicy ${name}`).ancestors[0])

  test('a TLS policy for a port wins over a Service-wide policy, and an older policy over a newer one', () => {
    const port = { sectionName: 'web' }
    const result = plan([
      gateway(),
      route(),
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
    const result = plan([gateway(), route(), policy('a', {}, validation)])
    expect(conditionsOf(result, 'a')).toContain(expected)
    expect(rulesOf(result)[0]?.backends).toEqual([{ weight: 1, backend: undefined }])
  })
})
