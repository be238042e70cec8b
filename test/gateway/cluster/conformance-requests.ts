import { expect } from 'vitest'
import { fetchFullResponse, fetchRoutingOutcome } from '../http.ts'
import { deleteResources, expectResourceStatus, listResources, patchResource, waitForGatewayAddress } from './api.ts'
import {
  BACKEND_V1,
  BACKEND_V2,
  BACKEND_V3,
  baseGateway,
  defineConformanceTest,
  expectRouteParentConditions,
  expectRoutingOutcomes,
  INFRA_NAMESPACE,
} from './conformance.ts'

/** Defines a test whose routes are all accepted, and whose requests go to the parent of its first route. */
export function defineRoutingConformanceTest(name: string, file: string, outcomes: Record<string, unknown>): void {
  defineConformanceTest(name, file, async ({ routes }) => {
    await expectRouteParentConditions(routes)
    await expectRoutingOutcomes(outcomes, baseGateway(routes[0].spec.parentRefs[0].name))
  })
}

/** The 22 Core tests that send requests. */
export function defineCoreRequestConformanceTests(): void {
  defineRoutingConformanceTest('HTTPRouteSimpleSameNamespace', 'httproute-simple-same-namespace', { '/': BACKEND_V1 })
  defineRoutingConformanceTest('HTTPRouteCrossNamespace', 'httproute-cross-namespace', { '/': 'web-backend' })
  defineRoutingConformanceTest('HTTPRouteExactPathMatching', 'httproute-exact-path-matching', {
    '/one': BACKEND_V1,
    '/two': BACKEND_V2,
    '/': 404,
    '/one/example': 404,
    '/two/': 404,
    '/Two': 404,
  })
  defineRoutingConformanceTest('HTTPRouteHeaderMatching', 'httproute-header-matching', {
    '/ Version=one': BACKEND_V1,
    '/ Version=two': BACKEND_V2,
    '/ Version=two Color=orange': BACKEND_V1,
    '/ Version=two Color=blue': BACKEND_V2,
    '/ Color=orange': 404,
    '/ Other=one': 404,
    '/ Color=blue': BACKEND_V1,
    '/ Color=green': BACKEND_V1,
    '/ Color=red': BACKEND_V2,
    '/ Color=yellow': BACKEND_V2,
    '/ Color=purple': 404,
  })
  defineRoutingConformanceTest('HTTPRouteMatching', 'httproute-matching', {
    '/': BACKEND_V1,
    '/example': BACKEND_V1,
    '/ Version=one': BACKEND_V1,
    '/v2': BACKEND_V2,
    '/v2/': BACKEND_V2,
    '/v2/example': BACKEND_V2,
    '/ Version=two': BACKEND_V2,
    '/v2example': BACKEND_V1,
    '/foo/v2/example': BACKEND_V1,
  })
  defineRoutingConformanceTest('HTTPRouteMatchingAcrossRoutes', 'httproute-matching-across-routes', {
    'example.com/': BACKEND_V1,
    'example.net/example': BACKEND_V1,
    'example.com/example Version=one': BACKEND_V1,
    'example.com/v2': BACKEND_V2,
    'example.net/v2': BACKEND_V1,
    'example.com/v2/example Version=one': BACKEND_V2,
    'example.com/ Version=two': BACKEND_V2,
  })
  defineRoutingConformanceTest('HTTPRoutePathMatchOrder', 'httproute-path-match-order', {
    '/match/exact/one': BACKEND_V3,
    '/match/exact': BACKEND_V2,
    '/match': BACKEND_V1,
    '/match/prefix/one/any': BACKEND_V2,
    '/match/prefix/any': BACKEND_V1,
    '/match/any': BACKEND_V3,
  })
  defineRoutingConformanceTest('HTTPRouteListenerHostnameMatching', 'httproute-listener-hostname-matching', {
    'bar.com/': BACKEND_V1,
    'foo.bar.com/': BACKEND_V2,
    'baz.bar.com/': BACKEND_V3,
    'a.b.bar.com/': BACKEND_V3,
    'a.b.foo.com/': BACKEND_V3,
    'foo.com/': 404,
    'other.example/': 404,
  })
  defineRoutingConformanceTest('HTTPRouteHTTPSListener', 'httproute-https-listener', {
    'https://example.org/': BACKEND_V1,
    'https://second-example.org/': BACKEND_V2,
    'https://unknown-example.org/': 404,
  })
  defineRoutingConformanceTest('HTTPRouteNoBackendRefs', 'httproute-omitted-backendrefs', {
    '/omitted-no-forward': 500,
    '/empty-no-forward': 500,
    '/': BACKEND_V1,
  })
  defineRoutingConformanceTest('HTTPRouteRedirectHostAndStatus', 'httproute-redirect-host-and-status', {
    '/hostname-redirect': '302 http://example.org/hostname-redirect',
    '/host-and-status': '301 http://example.org/host-and-status',
  })

  defineConformanceTest(
    'HTTPRouteHostnameIntersection',
    'httproute-hostname-intersection',
    async ({ gateways, routes }) => {
      await expectRouteParentConditions(routes.toSpliced(4, 1))
      await expectRouteParentConditions([routes[4]], { Accepted: 'False/NoMatchingListenerHostname' })
      await expectResourceStatus(gateways[0], { listeners: [2, 1, 1].map((attachedRoutes) => ({ attachedRoutes })) })
      const served: Record<string, string> = {
        'very.specific.com/s1': BACKEND_V1,
        'very.specific.com:1234/s1': BACKEND_V1,
        'very.specific.com/s3': BACKEND_V3,
        'foo.wildcard.io/s2': BACKEND_V2,
        'bar.wildcard.io/s2': BACKEND_V2,
        'foo.bar.wildcard.io/s2': BACKEND_V2,
        'foo.anotherwildcard.io/s4': BACKEND_V1,
        'foo.bar.anotherwildcard.io/s4': BACKEND_V1,
      }
      const hosts = [
        'very.specific.com',
        'foo.specific.com',
        'non.matching.com',
        'foo.nonmatchingwildcard.io',
        'wildcard.io',
        'foo.wildcard.io',
        'anotherwildcard.io',
        'specific.but.wrong.com',
      ]
      const others = hosts.flatMap((host) => [1, 2, 3, 4, 5].map((n) => [`${host}/s${n}`, 404]))
      await expectRoutingOutcomes({ ...Object.fromEntries(others), ...served }, gateways[0])
      await expectRoutingOutcomes(
        { 'first.com/': BACKEND_V2, 'sub.first.com/': BACKEND_V2, 'second.com/': BACKEND_V2, 'third.com/': 404 },
        gateways[1],
      )
    },
  )

  defineConformanceTest('HTTPRouteMultipleGateways', 'httproute-multiple-gateways', async ({ routes }) => {
    await expectRouteParentConditions(routes)
    await expectRoutingOutcomes({ '/shared': BACKEND_V1, '/': BACKEND_V2 })
    await expectRoutingOutcomes({ '/shared': BACKEND_V1, '/': BACKEND_V3 }, baseGateway('all-namespaces'))
  })

  for (const [name, file, reason] of [
    ['HTTPRouteInvalidBackendRefUnknownKind', 'backendref-unknown-kind', 'InvalidKind'],
    ['HTTPRouteInvalidNonExistentBackendRef', 'nonexistent-backendref', 'BackendNotFound'],
    ['HTTPRouteInvalidCrossNamespaceBackendRef', 'cross-namespace-backend-ref', 'RefNotPermitted'],
    ['HTTPRouteInvalidReferenceGrant', 'reference-grant', 'RefNotPermitted'],
  ] as const) {
    defineConformanceTest(name, `httproute-invalid-${file}`, async ({ routes }) => {
      await expectRouteParentConditions(routes, { Accepted: true, ResolvedRefs: `False/${reason}` })
      await expectRoutingOutcomes({ '/': 500 })
    })
  }

  defineConformanceTest(
    'HTTPRoutePartiallyInvalidViaInvalidReferenceGrant',
    'httproute-partially-invalid-via-invalid-reference-grant',
    async ({ routes }) => {
      await expectRouteParentConditions(routes, { Accepted: true, ResolvedRefs: 'False/RefNotPermitted' })
      await expectRoutingOutcomes({ '/': 'app-backend-v1', '/v2': 500 })
    },
  )

  defineConformanceTest('HTTPRouteReferenceGrant', 'httproute-reference-grant', async ({ all: [grant], routes }) => {
    await expectRouteParentConditions(routes)
    await expectRoutingOutcomes({ '/': 'web-backend' })
    await deleteResources(grant)
    await expectRoutingOutcomes({ '/': 500 })
  })

  defineConformanceTest('HTTPRouteRequestHeaderModifier', 'httproute-request-header-modifier', async ({ routes }) => {
    await expectRouteParentConditions(routes)
    await expectRoutingOutcomes({ '/set': BACKEND_V1 })
    const address = await waitForGatewayAddress(baseGateway())
    const received = async (path: string, ...sent: string[]) => {
      const headers = Object.fromEntries(sent.map((name) => [`X-Header-${name}`, 'old']))
      const all = Object.entries((await fetchFullResponse({ address, path, headers })).echoed.headers)
      return Object.fromEntries(
        all.flatMap(([name, value]) => (name.startsWith('x-header-') ? [[name.replace('x-header-', ''), value]] : [])),
      )
    }
    expect(await received('/set', 'Other')).toEqual({ set: 'set-overwrites-values', other: 'old' })
    expect(await received('/set', 'Set')).toEqual({ set: 'set-overwrites-values' })
    expect(await received('/add')).toEqual({ add: 'add-appends-values' })
    expect(await received('/add', 'Add')).toEqual({ add: 'old,add-appends-values' })
    expect(await received('/remove', 'Remove')).toEqual({})
    expect(await received('/case-insensitivity', 'SET', 'add', 'remove')).toEqual({
      set: 'header-set',
      add: 'old,header-add',
    })
    expect(await received('/multiple', 'Set-2', 'Add-2', 'Remove-1', 'Remove-2')).toEqual({
      'set-1': 'header-set-1',
      'set-2': 'header-set-2',
      'add-1': 'header-add-1',
      'add-2': 'old,header-add-2',
      'add-3': 'header-add-3',
    })
  })

  defineConformanceTest('HTTPRouteServiceTypes', 'httproute-service-types', async ({ all, routes }) => {
    await expectRouteParentConditions(routes)
    await expectRoutingOutcomes({ '/headless': BACKEND_V1, '/manual-endpointslices': 503 })
    const pods = (await listResources('Pod', INFRA_NAMESPACE)).filter(
      ({ metadata, status }) => metadata.labels.app === BACKEND_V1 && status.podIP,
    )
    const endpoints = pods.map(({ status }) => ({ addresses: [status.podIP] }))
    for (const slice of all.filter(({ addressType }) => addressType === 'IPv4'))
      await patchResource(slice, { endpoints })
    await expectRoutingOutcomes({ '/manual-endpointslices': BACKEND_V1, '/headless-manual-endpointslices': BACKEND_V1 })
  })

  defineConformanceTest('HTTPRouteWeight', 'httproute-weight', async ({ routes }) => {
    await expectRouteParentConditions(routes)
    await expectRoutingOutcomes({ '/': BACKEND_V1 })
    const address = await waitForGatewayAddress(baseGateway())
    const outcomes: unknown[] = []
    while (outcomes.length < 500)
      outcomes.push(...(await Promise.all(Array.from({ length: 10 }, () => fetchRoutingOutcome({ address })))))
    expect(new Set(outcomes)).toEqual(new Set([BACKEND_V1, BACKEND_V2]))
    expect(outcomes.filter((each) => each === BACKEND_V1).length / 500).toBeCloseTo(0.7, 1)
  })
}
