import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { ProviderService } from '../../../../src/server/mirror/providers/provider-service.ts'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { type InProcessTestMirror, startMirror } from '../../../fixtures/mirror-fixture.ts'
import { DEFAULT_ORIGIN_HOSTS, startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'

const [FIRST, SECOND] = DEFAULT_ORIGIN_HOSTS
const VERSIONS = `/v1/providers/${FIRST}/acme/widget/versions`
const MINUTE_MS = 60_000

let origin: TestOrigin
let mirror: InProcessTestMirror
let time: number

const publish = (version: string, host: string = FIRST) =>
  origin.publish({ provider: `${host}/acme/widget`, version, platforms: ['linux_amd64'] })

beforeEach(async () => {
  origin = await startOrigin()
  await publish('1.0.0')
  await publish('1.1.0')
  await publish('7.0.0', SECOND)
  time = Date.now()
  mirror = await startMirror({ origin, config: { defaultOrigin: FIRST }, now: () => time })
})
afterEach(async () => {
  await mirror[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})

/** Repeats the request until both fast paths could serve it. Every response must have these versions. */
async function expectListed(expected: string[], path = VERSIONS, headers = {}): Promise<void> {
  for (let round = 0; round < 4; round++) {
    const response = await mirror.request(path, { headers: { ...headers, connection: 'keep-alive' } })
    expect(response.json().versions.map(({ version }: { version: string }) => version)).toEqual(expected)
  }
}

test('a repeated version list is not built again', async () => {
  await expectListed(['1.0.0', '1.1.0'])
  using build = vi.spyOn(ProviderService.prototype, 'describeVersions')
  await expectListed(['1.0.0', '1.1.0'])
  expect(build).not.toHaveBeenCalled()
})

test("a path without an origin never gets another registry's version list", async () => {
  const path = '/v1/providers/acme/widget/versions'
  await expectListed(['1.0.0', '1.1.0'], path)
  await expectListed(['7.0.0'], path, { 'x-forwarded-host': SECOND })
  await expectListed(['1.0.0', '1.1.0'], path)
})

test('a ban and its removal apply to the next version list', async () => {
  await expectListed(['1.0.0', '1.1.0'])
  await mirror.reload({ defaultOrigin: FIRST, policy: { versions: { '*/acme/widget': '!= 1.1.0' } } })
  await expectListed(['1.0.0'])
  await mirror.reload({ defaultOrigin: FIRST })
  await expectListed(['1.0.0', '1.1.0'])
})

test.each<[string, () => unknown]>([
  ['freshness.versions has passed', () => (time += 5 * MINUTE_MS)],
  ['a client requests it', () => mirror.version('acme/widget', '1.2.0')],
  [
    'an operator refreshes the provider',
    () => requestAdmin(mirror, '/refresh', { method: 'POST', body: { address: `${FIRST}/acme/widget` } }),
  ],
])('a new version is listed as soon as %s', async (_, event) => {
  await expectListed(['1.0.0', '1.1.0'])
  await publish('1.2.0')
  time += 1
  await event()
  await expectListed(['1.0.0', '1.1.0', '1.2.0'])
})
