import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { requestModuleDownload } from '../../../fixtures/module-client.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { publishModuleFiles } from '../../../fixtures/origin/sample-modules.ts'

const PUBLIC = 'registry.terraform.io'
const PRIVATE = 'registry.example.test'
const BLOCK = { status: 404, headers: { 'x-amzn-waf-reason': 'geo' }, contentType: 'text/html', body: '<html></html>' }

const getProvider = (mirror: TestMirror, host = PUBLIC) => mirror.archive(`${host}/acme/widget`, '1.0.0', 'linux_amd64')
const getModule = (mirror: TestMirror) => requestModuleDownload(mirror, `${PUBLIC}/acme/net/aws`, '1.0.0')

const STEPS = [
  ...(['discovery', 'versions', 'download', 'sums', 'signature', 'archive'] as const).map((kind) => ({
    kind,
    get: getProvider,
  })),
  ...(['module-versions', 'module-download', 'other'] as const).map((kind) => ({ kind, get: getModule })),
]

let origin: TestOrigin
beforeAll(async () => {
  origin = await startOrigin({ hosts: [PUBLIC, PRIVATE] })
  await origin.publish({ provider: 'acme/widget', version: '1.0.0', platforms: ['linux_amd64'] })
  publishModuleFiles(origin, 'acme/net/aws', '1.0.0', { 'main.tf': '' })
})
afterAll(() => origin[Symbol.asyncDispose]())
beforeEach(() => origin.reset())

test.each(STEPS)('a region block of the $kind request is an outage that ends with it', async ({ kind, get }) => {
  await using mirror = await startMirror({ origin })
  const block = origin.fault({ kind }, BLOCK)
  expect((await get(mirror)).json()).toMatchObject({
    code: 'UPSTREAM_UNREACHABLE',
    error: expect.stringContaining(`the firewall of ${PUBLIC} blocks this mirror's region`),
  })
  block.clear()
  expect((await get(mirror)).status).toBeLessThan(300)
})

test.each(STEPS)("a public registry's 403 for the $kind request does not advise a token", async ({ kind, get }) => {
  await using mirror = await startMirror({ origin })
  origin.fault({ kind }, { status: 403 })
  const { error } = (await get(mirror)).json()
  expect(error).toContain('403')
  expect(error).not.toContain('token')
})

test.each(['sums', 'signature'] as const)('a bare 403 for the %s does not blame only the publisher', async (kind) => {
  await using mirror = await startMirror({ origin })
  origin.fault({ kind }, { status: 403 })
  expect((await getProvider(mirror)).json().error).toContain(`check that no firewall blocks ${PUBLIC}`)
})

test("a private registry's 403 advises a token", async () => {
  await using mirror = await startMirror({ origin })
  origin.fault({ kind: 'versions' }, { status: 403 })
  expect((await getProvider(mirror, PRIVATE)).json().error).toContain('set or check the token')
})
