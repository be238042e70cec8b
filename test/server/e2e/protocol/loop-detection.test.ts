import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'

let origin: TestOrigin
let mirror: TestMirror
let instanceId: string

beforeAll(async () => {
  origin = await startOrigin()
  await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
  await origin.publish({ provider: 'acme/gadget', version: '1.0.0' })
  mirror = await startMirror({ origin })
  await mirror.index('acme/widget')
  instanceId = hopsSeen()[0] ?? ''
})
beforeEach(() => origin.reset())
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})

function hopsSeen(): string[] {
  return origin.requests.map(({ headers }) => String(headers['terramirror-hops']))
}

test('a mirror appends its instance ID to the Terramirror-Hops header of origin requests', async () => {
  expect(instanceId).toMatch(/^[0-9a-f-]{36}$/)
  const headers = { 'Terramirror-Hops': 'first, second' }
  expect((await mirror.archive('acme/gadget', '1.0.0', 'linux_amd64', { headers })).status).toBe(200)
  expect(origin.requests.length).toBeGreaterThan(5)
  expect(new Set(hopsSeen())).toEqual(new Set([`first, second, ${instanceId}`]))
})

test.each([
  '/providers/registry.example.test/acme/other/index.json',
  '/providers/registry.example.test/acme/other/1.0.0.json',
  '/providers/registry.example.test/acme/other/1.0.0/linux_amd64/other.zip',
  '/v1/providers/registry.example.test/acme/other/versions',
  '/v1/providers/registry.example.test/acme/other/1.0.0/download/linux/amd64',
  '/v1/providers/registry.example.test/acme/other/1.0.0/archives/linux_amd64/other.zip',
  `/v1/providers/registry.example.test/acme/other/1.0.0/checksums/${'0'.repeat(64)}/SHA256SUMS`,
])('a request that loops back to the same mirror returns 508 without contacting the origin (%s)', async (path) => {
  const response = await mirror.request(path, { headers: { 'Terramirror-Hops': `other, ${instanceId}, third` } })
  expect(response.status).toBe(508)
  expect(response.json()).toMatchObject({ code: 'MIRROR_LOOP' })
  expect(response.json().error).toContain(`other -> ${instanceId} -> third`)
  expect(origin.requests).toEqual([])
})

test('a malformed Terramirror-Hops header does not fail the request', async () => {
  const headers = { 'Terramirror-Hops': `${'x'.repeat(5_000)}, ;;, <script>` }
  expect((await mirror.index('acme/widget', { headers })).status).toBe(200)
})
