import { test } from 'vitest'
import type { Resource } from '../../deploy/kubernetes.ts'
import type { Question } from '../http.ts'
import { addressOf, create, expectStatus, GATEWAY_API, object, readManifests, roleFor, tlsSecret } from './api.ts'
import { authority } from './control-plane.ts'
import { expectEverywhere } from './installation.ts'

export const INFRA = 'gateway-conformance-infra'
export const V1 = 'infra-backend-v1'
export const V2 = 'infra-backend-v2'
export const V3 = 'infra-backend-v3'
export const ACCEPTED = { Accepted: true, ResolvedRefs: true }

/** The objects of one test, in the order of its file. */
export interface Manifests {
  readonly all: Resource[]
  readonly gateways: Resource[]
  readonly routes: Resource[]
}

/** Applies the base of the conformance suite, and the two Secrets that the suite generates. */
export async function applySuiteBase(): Promise<void> {
  const base = readManifests('suite/base/manifests')
  const names = ['example.org', 'second-example.org', 'unknown-example.org', '*.wildcard.org']
  const secrets = [
    await tlsSecret(`${INFRA}/tls-validity-checks-certificate`, names),
    await tlsSecret('gateway-conformance-web-backend/certificate', names),
  ]
  await create(...base, ...secrets, ...secrets.flatMap(roleFor))
  for (const each of base.filter(({ kind }) => kind === 'Gateway'))
    await expectStatus(each, { Accepted: true, Programmed: true })
}

/** Defines a test that applies a file of the suite, checks, and deletes the objects again. */
export function replay(name: string, file: string, check: (manifests: Manifests) => Promise<void>): void {
  test(name, async () => {
    const all = readManifests(`suite/tests/${file}`)
    const ofKind = (expected: string) => all.filter(({ kind }) => kind === expected)
    await using _ = await create(...ofKind('Secret').flatMap(roleFor), ...all)
    await check({ all, gateways: ofKind('Gateway'), routes: ofKind('HTTPRoute') })
  })
}

/** A Gateway of the suite's base. */
export function baseGateway(name = 'same-namespace'): Resource {
  return object(GATEWAY_API, 'Gateway', `${INFRA}/${name}`)
}

/** Waits until every parent of every route has these conditions. */
export async function expectParents(routes: Resource[], conditions: object = ACCEPTED): Promise<void> {
  for (const route of routes) {
    const parents = route.spec.parentRefs.map((parentRef: object) => ({
      controllerName: 'terramirror.dev/gateway',
      parentRef,
      ...conditions,
    }))
    await expectStatus(route, { parents })
  }
}

/** Checks outcomes by request. A request is `[METHOD ][https://][SERVERNAME@][HOST]/PATH[ HEADER=VALUE…]`. */
export async function expectOutcomes(outcomes: Record<string, unknown>, gateway = baseGateway()): Promise<void> {
  const address = await addressOf(gateway)
  for (const [request, outcome] of Object.entries(outcomes))
    await expectEverywhere(parseRequest(address, request), outcome)
}

function parseRequest(address: string, request: string): Question {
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
    ...(https && { ca: authority.caPem }),
  }
}
