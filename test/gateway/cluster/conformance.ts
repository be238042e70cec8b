import { test } from 'vitest'
import type { KubernetesResource } from '../../deploy/kubernetes.ts'
import type { GatewayTestRequest } from '../http.ts'
import {
  buildSecretReaderRole,
  buildTlsSecret,
  createResources,
  expectResourceStatus,
  GATEWAY_API_VERSION,
  kubeObject,
  readManifests,
  waitForGatewayAddress,
} from './api.ts'
import { clusterCa } from './control-plane.ts'
import { expectOutcomeOnAllReplicas } from './installation.ts'

export const INFRA_NAMESPACE = 'gateway-conformance-infra'
export const BACKEND_V1 = 'infra-backend-v1'
export const BACKEND_V2 = 'infra-backend-v2'
export const BACKEND_V3 = 'infra-backend-v3'
export const ACCEPTED_CONDITIONS = { Accepted: true, ResolvedRefs: true }

/** The objects of one test, in the order of its file. */
export interface ConformanceManifests {
  readonly all: KubernetesResource[]
  readonly gateways: KubernetesResource[]
  readonly routes: KubernetesResource[]
}

/** Applies the base of the conformance suite, and the two Secrets that the suite generates. */
export async function applyConformanceBaseManifests(): Promise<void> {
  const base = readManifests('suite/base/manifests')
  const names = ['example.org', 'second-example.org', 'unknown-example.org', '*.wildcard.org']
  const secrets = [
    await buildTlsSecret(`${INFRA_NAMESPACE}/tls-validity-checks-certificate`, names),
    await buildTlsSecret('gateway-conformance-web-backend/certificate', names),
  ]
  await createResources(...base, ...secrets, ...secrets.flatMap(buildSecretReaderRole))
  for (const each of base.filter(({ kind }) => kind === 'Gateway'))
    await expectResourceStatus(each, { Accepted: true, Programmed: true })
}

/** Defines a test that applies a file of the suite, checks, and deletes the objects again. */
export function defineConformanceTest(
  name: string,
  file: string,
  check: (manifests: ConformanceManifests) => Promise<void>,
): void {
  test(name, async () => {
    const all = readManifests(`suite/tests/${file}`)
    const ofKind = (expected: string) => all.filter(({ kind }) => kind === expected)
    await using _ = await createResources(...ofKind('Secret').flatMap(buildSecretReaderRole), ...all)
    await check({ all, gateways: ofKind('Gateway'), routes: ofKind('HTTPRoute') })
  })
}

/** A Gateway of the suite's base. */
export function baseGateway(name = 'same-namespace'): KubernetesResource {
  return kubeObject(GATEWAY_API_VERSION, 'Gateway', `${INFRA_NAMESPACE}/${name}`)
}

/** Waits until every parent of every route has these conditions. */
export async function expectRouteParentConditions(
  routes: KubernetesResource[],
  conditions: object = ACCEPTED_CONDITIONS,
): Promise<void> {
  for (const route of routes) {
    const parents = route.spec.parentRefs.map((parentRef: object) => ({
      controllerName: 'terramirror.dev/gateway',
      parentRef,
      ...conditions,
    }))
    await expectResourceStatus(route, { parents })
  }
}

/** Checks outcomes by request. A request is `[METHOD ][https://][SERVERNAME@][HOST]/PATH[ HEADER=VALUE…]`. */
export async function expectRoutingOutcomes(outcomes: Record<string, unknown>, gateway = baseGateway()): Promise<void> {
  const address = await waitForGatewayAddress(gateway)
  for (const [request, outcome] of Object.entries(outcomes))
    await expectOutcomeOnAllReplicas(parseRequest(address, request), outcome)
}

function parseRequest(address: string, request: string): GatewayTestRequest {
  const [, method = 'GET', https, servername, host, path = '', rest] =
    /^(?:([A-Z]+) )?(https:\/\/)?(?:(\S+)@)?([^/]*)(\S+) ?(.*)$/.exec(request) ?? []
  const headers = Object.fromEntries(rest ? rest.split(' ').map((pair) => pair.split('=')) : [])
  return {
    address,
    method,
    path,
    headers,
    ...(host && { host }),
    ...(servername && { servername }),
    ...(https && { ca: clusterCa.caPem }),
  }
}
