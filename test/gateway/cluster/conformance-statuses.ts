import { expectResourceStatus, patchResource } from './api.ts'
import {
  ACCEPTED_CONDITIONS,
  BACKEND_V2,
  baseGateway,
  defineConformanceTest,
  expectRouteParentConditions,
} from './conformance.ts'

const HTTP_ROUTE = [{ group: 'gateway.networking.k8s.io', kind: 'HTTPRoute' }]
const READY = { ...ACCEPTED_CONDITIONS, Programmed: true, supportedKinds: HTTP_ROUTE }
const NEW_LISTENER = { name: 'added', port: 80, protocol: 'HTTP', hostname: 'data.test.com' }

const unresolved = (reason: string) => ({
  ResolvedRefs: `False/${reason}`,
  Programmed: 'False/Invalid',
  supportedKinds: HTTP_ROUTE,
})

/** The 15 Core tests that look only at statuses. */
export function defineCoreStatusConformanceTests(): void {
  defineConformanceTest(
    'GatewayListenerUnsupportedProtocol',
    'gateway-invalid-listeners-unsupported-protocol',
    async ({ all }) => {
      const invalid = { Accepted: 'False/UnsupportedProtocol', supportedKinds: [], attachedRoutes: 0 }
      await expectResourceStatus(all[0], { Accepted: 'False/ListenersNotValid', listeners: [invalid] })
      await expectResourceStatus(all[1], { Accepted: 'True/ListenersNotValid', listeners: [READY, invalid] })
    },
  )

  defineConformanceTest('GatewayInvalidParametersRef', 'gateway-invalid-parameters-ref', async ({ gateways }) => {
    await expectResourceStatus(gateways[0], { Accepted: 'False/InvalidParameters' })
  })

  defineConformanceTest('GatewayInvalidRouteKind', 'gateway-invalid-route-kind', async ({ gateways }) => {
    const listener = { ResolvedRefs: 'False/InvalidRouteKinds', attachedRoutes: 0 }
    await expectResourceStatus(gateways[0], { listeners: [{ ...listener, supportedKinds: [] }] })
    await expectResourceStatus(gateways[1], { listeners: [{ ...listener, supportedKinds: HTTP_ROUTE }] })
  })

  for (const [name, file, listener] of [
    ['GatewayInvalidTLSConfiguration', 'invalid-tls-configuration', unresolved('InvalidCertificateRef')],
    ['GatewaySecretInvalidReferenceGrant', 'secret-invalid-reference-grant', unresolved('RefNotPermitted')],
    ['GatewaySecretMissingReferenceGrant', 'secret-missing-reference-grant', unresolved('RefNotPermitted')],
    ['GatewaySecretReferenceGrantAllInNamespace', 'secret-reference-grant-all-in-namespace', READY],
    ['GatewaySecretReferenceGrantSpecific', 'secret-reference-grant-specific', READY],
  ] as const) {
    defineConformanceTest(name, `gateway-${file}`, async ({ gateways }) => {
      for (const each of gateways) await expectResourceStatus(each, { listeners: [{ ...listener, attachedRoutes: 0 }] })
    })
  }

  defineConformanceTest(
    'GatewayModifyListeners',
    'gateway-modify-listeners',
    async ({ gateways: [growing, shrinking] }) => {
      const having = (...names: string[]) => ({
        Programmed: true,
        listeners: names.map((name) => ({ name, ...READY, attachedRoutes: 1 })),
      })
      await expectResourceStatus(growing, having('https'))
      await patchResource(growing, { spec: { listeners: [...growing.spec.listeners, NEW_LISTENER] } })
      await expectResourceStatus(growing, having('https', 'added'))
      await expectResourceStatus(shrinking, having('https', 'http'))
      await patchResource(shrinking, { spec: { listeners: shrinking.spec.listeners.slice(1) } })
      await expectResourceStatus(shrinking, having('http'))
    },
  )

  defineConformanceTest(
    'GatewayObservedGenerationBump',
    'gateway-observed-generation-bump',
    async ({ gateways: [gateway] }) => {
      await expectResourceStatus(gateway, { Programmed: true, listeners: [READY] })
      await patchResource(gateway, { spec: { listeners: [...gateway.spec.listeners, NEW_LISTENER] } })
      await expectResourceStatus(gateway, { Programmed: true, listeners: [READY, READY] })
    },
  )

  defineConformanceTest(
    'GatewayClassObservedGenerationBump',
    'gatewayclass-observed-generation-bump',
    async ({ all }) => {
      await expectResourceStatus(all[0], { Accepted: true })
      await patchResource(all[0], { spec: { description: 'new' } })
      await expectResourceStatus(all[0], { Accepted: true })
    },
  )

  defineConformanceTest('HTTPRouteObservedGenerationBump', 'httproute-observed-generation-bump', async ({ routes }) => {
    await expectRouteParentConditions(routes)
    await patchResource(routes[0], { spec: { rules: [{ backendRefs: [{ name: BACKEND_V2, port: 8080 }] }] } })
    await expectRouteParentConditions(routes)
  })

  defineConformanceTest('GatewayWithAttachedRoutes', 'gateway-with-attached-routes', async ({ gateways, routes }) => {
    await expectRouteParentConditions([routes[3]], { Accepted: 'False/NoMatchingListenerHostname' })
    await expectRouteParentConditions([routes[4]], { Accepted: true, ResolvedRefs: 'False/BackendNotFound' })
    await expectResourceStatus(gateways[0], { listeners: [{ ...READY, attachedRoutes: 1 }] })
    await expectResourceStatus(gateways[1], { listeners: [{ ...READY, attachedRoutes: 2 }] })
    await expectResourceStatus(gateways[2], {
      listeners: [{ ...unresolved('InvalidCertificateRef'), attachedRoutes: 1 }],
    })
  })

  for (const [name, file, reason] of [
    ['HTTPRouteInvalidCrossNamespaceParentRef', 'cross-namespace-parent-ref', 'NotAllowedByListeners'],
    ['HTTPRouteInvalidParentRefNotMatchingSectionName', 'parentref-not-matching-section-name', 'NoMatchingParent'],
  ] as const) {
    defineConformanceTest(name, `httproute-invalid-${file}`, async ({ routes }) => {
      await expectRouteParentConditions(routes, { Accepted: `False/${reason}`, ResolvedRefs: true })
      await expectResourceStatus(baseGateway(), { listeners: [{ attachedRoutes: 0 }] })
    })
  }
}
