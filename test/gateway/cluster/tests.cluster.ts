import { beforeEach, describe, expect, test } from 'vitest'
import {
  createResources,
  expectResourceStatus,
  GATEWAY_NAMESPACE,
  getResource,
  listResources,
  waitForGatewayAddress,
} from './api.ts'
import { applyConformanceBaseManifests } from './conformance.ts'
import { defineExtendedConformanceTests } from './conformance-extended.ts'
import { defineCoreRequestConformanceTests } from './conformance-requests.ts'
import { defineCoreStatusConformanceTests } from './conformance-statuses.ts'
import { defineApiOutageTests, defineControllerTests } from './controller.ts'
import { defineHelmChartTests } from './helm-chart.ts'
import { getShippedManifest, installCrds, installGateway, watchAllNamespaces } from './installation.ts'
import { gatewayReplicas } from './kubelet.ts'
import { defineMirrorRouteTests } from './mirror-route.ts'

/* `npm run test:cluster`. All tests share one cluster and run in this order. To run a part: `-- -t 'setup|Core'`. */

beforeEach(({ onTestFailed }) => {
  onTestFailed(() => {
    for (const [ip, { output }] of gatewayReplicas)
      console.error(ip, output.replace(/.*"reconciled".*\n/g, '').slice(-3000))
  })
})

describe('setup', () => {
  test('the gateway starts without the CRDs, and logs which are missing', async () => {
    await installGateway()
    for (const replica of gatewayReplicas.values())
      await expect.poll(() => replica.output).toMatch(/httproutes.*waiting for CRDs/)
  })

  test('the gateway accepts its GatewayClass once the CRDs are installed', async () => {
    await installCrds()
    await expectResourceStatus(getShippedManifest('GatewayClass'), { Accepted: true, SupportedVersion: true })
  })

  test('as shipped, the gateway serves a Gateway in its namespace, and ignores one in another namespace', async () => {
    const own = getShippedManifest('Gateway')
    const listeners = [{ name: 'http', port: 80, protocol: 'HTTP' }]
    const [foreign, watched] = ['default', own.metadata.namespace].map((namespace) => ({
      ...own,
      metadata: { namespace, name: 'scoped' },
      spec: { ...own.spec, listeners },
    }))
    await using _ = await createResources(foreign, watched)
    await waitForGatewayAddress(watched)
    expect(await listResources('Service', GATEWAY_NAMESPACE)).toHaveLength(1)
    expect((await getResource(foreign)).status.addresses).toBeUndefined()
  })

  test('the gateway can be changed to watch all namespaces', watchAllNamespaces)

  test("the gateway programs the Gateways in the conformance suite's base manifests", applyConformanceBaseManifests)
})

describe('Gateway API Core conformance: statuses', defineCoreStatusConformanceTests)
describe('Gateway API Core conformance: requests', defineCoreRequestConformanceTests)
describe('Gateway API Extended conformance', defineExtendedConformanceTests)
describe('the Helm chart', defineHelmChartTests)
describe('the route to the mirror', defineMirrorRouteTests)
describe('the controller', defineControllerTests)
describe('Kubernetes API outages', defineApiOutageTests)
