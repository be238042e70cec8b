import { beforeEach, describe, expect, test } from 'vitest'
import { expectStatus } from './api.ts'
import { testController, testOutages } from './controller.ts'
import { testHelmChart } from './helm-chart.ts'
import { installCrds, installGateway, shipped } from './installation.ts'
import { replicas } from './kubelet.ts'
import { testMirrorRoute } from './mirror-route.ts'
import { applySuiteBase } from './replay.ts'
import { replayExtendedTests } from './replay-extended.ts'
import { replayRequestTests } from './replay-requests.ts'
import { replayStatusTests } from './replay-statuses.ts'

/* `npm run test:cluster`. All tests share one cluster and run in this order. To run a part: `-- -t 'setup|Core'`. */

beforeEach(({ onTestFailed }) => {
  onTestFailed(() => {
    for (const [ip, { output }] of replicas) console.error(ip, output.replace(/.*"reconciled".*\n/g, '').slice(-3000))
  })
})

describe('setup', () => {
  test('the gateway starts without the CRDs, and logs which are missing', async () => {
    await installGateway()
    for (const replica of replicas.values())
      await expect.poll(() => replica.output).toMatch(/httproutes.*waiting for CRDs/)
  })

  test('the gateway accepts its GatewayClass once the CRDs are installed', async () => {
    await installCrds()
    await expectStatus(shipped('GatewayClass'), { Accepted: true, SupportedVersion: true })
  })

  test("the gateway programs the Gateways in the conformance suite's base manifests", applySuiteBase)
})

describe('Gateway API Core conformance: statuses', replayStatusTests)
describe('Gateway API Core conformance: requests', replayRequestTests)
describe('Gateway API Extended conformance', replayExtendedTests)
describe('the Helm chart', testHelmChart)
describe('the route to the mirror', testMirrorRoute)
describe('the controller', testController)
describe('Kubernetes API outages', testOutages)
