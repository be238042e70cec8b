import { patchResource } from './api.ts'
import {
  BACKEND_V1,
  BACKEND_V2,
  BACKEND_V3,
  defineConformanceTest,
  expectRouteParentConditions,
  expectRoutingOutcomes,
} from './conformance.ts'
import { defineRoutingConformanceTest } from './conformance-requests.ts'

const LISTENER_BY_HOST = {
  'bar.com': 'empty-hostname',
  'bar.example.com': 'wildcard-example-com',
  'bar.foo.example.com': 'wildcard-foo-example-com',
  'abc.foo.example.com': 'abc-foo-example-com',
}

/** The tests of Extended features. */
export function defineExtendedConformanceTests(): void {
  const isolated = Object.entries(LISTENER_BY_HOST).flatMap(([host, own]) =>
    Object.values(LISTENER_BY_HOST).map((listener) => [`${host}/${listener}`, listener === own ? BACKEND_V1 : 404]),
  )
  for (const variant of ['', '-with-hostname-intersection']) {
    defineRoutingConformanceTest(
      `GatewayHTTPListenerIsolation${variant}`,
      `gateway-http-listener-isolation${variant}`,
      Object.fromEntries(isolated),
    )
  }

  const misdirected = Object.entries({
    'example.org': BACKEND_V1,
    'second-example.org': BACKEND_V2,
    'third.wildcard.org@fifth.wildcard.org': BACKEND_V3,
    'fourth-example.wildcard.org': BACKEND_V1,
    'example.org@second-example.org': 421,
    'example.org@unknown-example.org': 404,
    'second-example.org@example.org': 421,
    'second-example.org@unknown-example.org': 421,
    'third.wildcard.org@fourth-example.wildcard.org': 421,
    'fourth-example.wildcard.org@third.wildcard.org': 421,
  }).map(([names, outcome]) => [`https://${names}/detect-misdirected-requests`, outcome])
  defineRoutingConformanceTest(
    'HTTPRouteHTTPSListenerDetectMisdirectedRequests',
    'httproute-https-listener-detect-misdirected-requests',
    Object.fromEntries(misdirected),
  )

  defineRoutingConformanceTest('HTTPRouteMethodMatching', 'httproute-method-matching', {
    'POST /': BACKEND_V1,
    'GET /': BACKEND_V2,
    'HEAD /': 404,
    'GET /path1': BACKEND_V1,
    'PUT / version=one': BACKEND_V2,
    'POST /path2 version=two': BACKEND_V3,
    'DELETE /path4 version=three': BACKEND_V1,
    'DELETE /path4': 404,
    'PATCH /path5': BACKEND_V1,
    'PATCH / version=four': BACKEND_V2,
  })
  defineRoutingConformanceTest('HTTPRouteQueryParamMatching', 'httproute-query-param-matching', {
    '/?animal=whale': BACKEND_V1,
    '/?animal=dolphin': BACKEND_V2,
    '/?animal=dolphin&color=blue': BACKEND_V3,
    '/?ANIMAL=Whale': BACKEND_V3,
    '/?animal=whaledolphin': 404,
    '/?animal=whale version=one': BACKEND_V2,
    '/path4?animal=kraken': 404,
    '/path5?animal=hydra': BACKEND_V1,
    '/?animal=hydra version=four': BACKEND_V3,
  })
  defineRoutingConformanceTest('HTTPRouteRedirectScheme', 'httproute-redirect-scheme', {
    'a.example/scheme': '302 https://a.example/scheme',
    'a.example/scheme-and-status': '301 https://a.example/scheme-and-status',
    '/scheme-and-host': '302 https://example.org/scheme-and-host',
  })

  for (const [name, field] of [
    ['HTTPRouteTimeoutRequest', 'request'],
    ['HTTPRouteTimeoutBackendRequest', 'backendRequest'],
  ] as const) {
    defineConformanceTest(name, 'httproute-timeout-request', async ({ routes: [route] }) => {
      for (const rule of route.spec.rules) rule.timeouts = { [field]: rule.timeouts.request }
      await patchResource(route, { spec: route.spec })
      await expectRouteParentConditions([route])
      await expectRoutingOutcomes({
        '/request-timeout': BACKEND_V1,
        '/request-timeout?delay=1s': 504,
        '/disable-request-timeout?delay=1s': BACKEND_V1,
      })
    })
  }

  for (const [name, file] of [
    ['NotMatchingListenerPort', 'not-matching-listener-port'],
    ['SectionNameNotMatchingPort', 'section-name-not-matching-port'],
  ]) {
    defineConformanceTest(
      `HTTPRouteInvalidParentRef${name}`,
      `httproute-invalid-parentref-${file}`,
      async ({ routes }) => {
        await expectRouteParentConditions(routes, { Accepted: 'False/NoMatchingParent' })
      },
    )
  }
}
