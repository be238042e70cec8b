import { mkdir, writeFile } from 'node:fs/promises'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import type { FaultBehavior } from '../../fixtures/origin/fault.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { createZipArchive } from '../../fixtures/origin/provider-archive.ts'
import { fileReply, jsonReply } from '../../fixtures/origin/reply.ts'
import { TestClock } from '../../fixtures/test-clock.ts'

const DAY = 86_400_000
const [TERRAFORM, OPENTOFU] = ['registry.terraform.io', 'registry.opentofu.org']
const PAGE = { body: '<html>blocked</html>', contentType: 'text/html' }
const [SERVED, HIDDEN, OUTAGE] = [
  [200, 204],
  [404, 404],
  [502, 502],
]
const policy = { minimumAge: '3d' }
let origin: TestOrigin
let clock: TestClock

/** Each registry has a provider with a backdated signature and a module, both published a minute ago. */
beforeEach(async () => {
  origin = await startOrigin({ hosts: [TERRAFORM, OPENTOFU] })
  clock = new TestClock()
  const { body, sha256 } = await createZipArchive({ 'main.tf': Buffer.from('# net\n') })
  const details = jsonReply(200, { version: '1.0.0', published_at: new Date(Date.now() - 60_000) })
  for (const host of [TERRAFORM, OPENTOFU]) {
    const signedAt = new Date(Date.now() - 30 * DAY)
    await origin.publish({ provider: `${host}/acme/widget`, version: '1.0.0', platforms: ['linux_amd64'], signedAt })
    origin.publishModule({ module: `${host}/acme/net/aws`, version: '1.0.0', location: '/files/net.zip' })
    origin.page(host, '/files/net.zip', fileReply(body, sha256))
    origin.page(host, '/login', jsonReply(200, 'sign in'))
    for (const base of ['providers/acme/widget', 'modules/acme/net/aws'])
      origin.page(host, `/v1/${base}/1.0.0`, details)
  }
})
afterEach(() => origin[Symbol.asyncDispose]())

const start = (config: object) =>
  startMirror({ origin, now: clock.now, config: { upstream: { retries: 0 }, ...config } })
const blockDates = (behavior: FaultBehavior) => origin.fault({ when: ({ url }) => url.endsWith('/1.0.0') }, behavior)

/** The statuses for the provider and the module. */
async function install(mirror: TestMirror, host = TERRAFORM): Promise<number[]> {
  const provider = await mirror.archive(`${host}/acme/widget`, '1.0.0', 'linux_amd64')
  const module = await mirror.request(`/v1/modules/${host}/acme/net/aws/1.0.0/download`)
  return [provider.status, module.status]
}

test.each([policy, { ...policy, ageFromFirstSeen: true }])(
  'a blocked date at a public registry is an outage that admits nothing, and ends with its cause: %j',
  async (policy) => {
    await using mirror = await start({ policy })
    const statuses = [400, 401, 403, 405, 407, 410, 451, 501].map((status) => ({ status }))
    const bodies = [PAGE, { body: '{"blocked":true,"version":"7.2"}' }, { body: '[]' }, { redirect: '/login' }]
    for (const behavior of [...statuses, ...bodies]) {
      const fault = blockDates(behavior)
      for (const host of [TERRAFORM, OPENTOFU])
        expect(await install(mirror, host), `${host} ${JSON.stringify(behavior)}`).toEqual(OUTAGE)
      fault.clear()
      clock.advance(10_000)
    }
    for (const host of [TERRAFORM, OPENTOFU]) expect(await install(mirror, host)).toEqual(HIDDEN)
  },
)

test("a 404 web page is an outage at Terraform's registry, and means no date at OpenTofu's", async () => {
  blockDates({ ...PAGE, status: 404 })
  await using mirror = await start({ policy })
  expect([await install(mirror), await install(mirror, OPENTOFU)]).toEqual([OUTAGE, SERVED])
})

test('the error says that the minimum age needs the blocked request', async () => {
  blockDates({ status: 403 })
  await using mirror = await start({ policy })
  const response = await mirror.request(`/v1/modules/${TERRAFORM}/acme/net/aws/1.0.0/download`)
  expect(response.json().error).toMatch(/minimumAge needs the release date.*403.*firewall/)
})

test('a version that the mirror has listed for the minimum age needs no date', async () => {
  blockDates({ status: 403 })
  await using mirror = await start({ policy })
  expect(await install(mirror)).toEqual(OUTAGE)
  clock.advance(3 * DAY)
  expect(await install(mirror)).toEqual(SERVED)
})

test('a version that was cached before any minimum age is served while its date is blocked', async () => {
  blockDates({ status: 403 })
  await using mirror = await start({})
  expect(await install(mirror)).toEqual(SERVED)
  clock.advance(3_600_000)
  await mirror.reload({ policy })
  expect(await install(mirror)).toEqual(SERVED)
})

test('a version that was cached under an exception is not admitted while its date is blocked', async () => {
  blockDates({ status: 403 })
  await using mirror = await start({ policy: { ...policy, minimumAgeFor: { '*/acme/*': '0s', '*/acme/*/*': '0s' } } })
  expect(await install(mirror)).toEqual(SERVED)
  await mirror.reload({ policy })
  expect(await install(mirror)).toEqual(OUTAGE)
})

test("a date that is stored as missing is requested again at Terraform's registry", async () => {
  await using mirror = await start({ policy })
  const directory = `${mirror.dataDir}/records/history/modules/${TERRAFORM}/acme/net`
  await mkdir(directory, { recursive: true })
  await writeFile(
    `${directory}/aws.json`,
    '{"format":1,"appeared":{"1.0.0":0},"published":{},"undated":{"1.0.0":true}}',
  )
  expect(await install(mirror)).toEqual(HIDDEN)
})

test.each([404, 405, 501])(
  "a server at a public registry's url may say with %i that it has no dates",
  async (status) => {
    blockDates({ status })
    await using mirror = await start({
      policy,
      origins: { [TERRAFORM]: { url: origin.url(), caFile: './origin-ca.pem' } },
    })
    expect(await install(mirror)).toEqual(SERVED)
  },
)

test('a warm fails if clients cannot install a version because its date is blocked', async () => {
  blockDates({ status: 403 })
  await using mirror = await start({ policy })
  const { code, stdout } = await runAdminCommand(mirror, 'warm', `${TERRAFORM}/acme/net/aws@1.0.0`)
  expect([code, stdout]).toEqual([1, expect.stringMatching(/not covered: 1\n.*under a minimum age yet.*403/)])
  expect(await install(mirror)).toEqual(OUTAGE)
})

test.each([
  { policy: { ...policy, minimumAgeFor: { '*/acme/net/aws': '0s' } } },
  { policy: { ...policy, minimumAgeFor: { '*/acme/net/aws 1.0.0': '0s' } } },
  { policy: { ...policy, enforce: false } },
  {
    auth: { anonymous: 'all' },
    policies: {
      all: { providers: {}, modules: {} },
      slow: { ...policy, providers: {}, modules: { include: ['*/other/*/*'] } },
    },
  },
])('a warm does not report a blocked date that no client needs: %j', async (config) => {
  blockDates({ status: 403 })
  await using mirror = await start(config)
  const { code, stdout, stderr } = await runAdminCommand(mirror, 'warm', `${TERRAFORM}/acme/net/aws@1.0.0`)
  expect(code).toBe(0)
  expect(stdout + stderr).not.toContain('cannot be installed')
  expect((await mirror.request(`/v1/modules/${TERRAFORM}/acme/net/aws/1.0.0/download`)).status).toBe(204)
})

test.each([{ policy }, { auth: { anonymous: 'slow' }, policies: { slow: { ...policy, providers: {}, modules: {} } } }])(
  'an old version that a warm has pinned installs while its origin is down: %j',
  async (config) => {
    const details = jsonReply(200, { version: '1.0.0', published_at: new Date(Date.now() - 30 * DAY) })
    for (const base of ['providers/acme/widget', 'modules/acme/net/aws'])
      origin.page(TERRAFORM, `/v1/${base}/1.0.0`, details)
    await using mirror = await start(config)
    const items = [`${TERRAFORM}/acme/widget@1.0.0`, `${TERRAFORM}/acme/net/aws@1.0.0`]
    const warmed = await runAdminCommand(mirror, 'warm', ...items, '--platform=linux_amd64', '--pin=infra')
    expect(warmed).toMatchObject({ code: 0 })
    origin.fault({ when: () => true }, { status: 503 })
    expect(await install(mirror)).toEqual(SERVED)
  },
)
