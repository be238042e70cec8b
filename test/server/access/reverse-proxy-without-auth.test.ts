import { afterAll, beforeAll, expect, test } from 'vitest'
import { type InProcessTestMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { NO_UPSTREAM_ORIGIN } from '../in-house/in-house-fixture.ts'

const PROVIDER = 'acme/widget'
/** The socket's fast path replays only requests that keep their connection. */
const KEEP_ALIVE = { connection: 'keep-alive' }
const REMOTE = { ...KEEP_ALIVE, 'x-forwarded-for': '192.0.2.1' }

let origin: TestOrigin
let mirror: InProcessTestMirror

beforeAll(async () => {
  origin = await startOrigin()
  await origin.publish({ provider: PROVIDER, version: '1.0.0', platforms: ['linux_amd64'] })
  mirror = await startMirror({ origin })
})
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})

test.for([
  { 'x-forwarded-for': '192.0.2.1' },
  { 'x-forwarded-for': '127.0.0.1, 192.0.2.1' },
  { 'x-forwarded-for': '192.0.2.1, 127.0.0.1' },
  { 'x-forwarded-for': '127.0.0.1', 'x-real-ip': '192.0.2.1' },
  { forwarded: 'for="[2001:db8::1]:4711"' },
  { forwarded: 'for=_hidden' },
])('a mirror on loopback without auth denies private items to a proxy that sends %o', async (headers) => {
  expect((await mirror.index(PROVIDER)).status).toBe(200)
  for (const _ of ['first', 'repeated']) {
    const response = await mirror.index(PROVIDER, { headers: { ...KEEP_ALIVE, ...headers } })
    expect([response.status, response.json().code]).toEqual([403, 'AUTH_NOT_CONFIGURED'])
  }
})

test.for(['127.0.0.1', '::1', '::ffff:127.0.0.1'])("a proxy's client at %s is on this machine", async (address) => {
  expect((await mirror.index(PROVIDER, { headers: { 'x-forwarded-for': address } })).status).toBe(200)
})

test('the health checks stay open, but the setup page and the metrics do not name the origins', async () => {
  const statuses = ['/readyz', '/', '/metrics'].map(
    async (path) => (await mirror.request(path, { headers: { ...REMOTE, accept: 'text/html' } })).status,
  )
  expect(await Promise.all(statuses)).toEqual([200, 403, 403])
})

test('a reload opens the mirror with auth: off, and closes it again without', async () => {
  await mirror.reload({ auth: 'off' })
  for (const _ of ['first', 'repeated']) expect((await mirror.index(PROVIDER, { headers: REMOTE })).status).toBe(200)
  await mirror.reload({})
  expect((await mirror.index(PROVIDER, { headers: REMOTE })).status).toBe(403)
})

test('a mirror of the public registries needs no auth behind a proxy', async () => {
  const config = { mode: 'sealed', origins: { 'registry.terraform.io': {} } }
  await using open = await startMirror({ origin: NO_UPSTREAM_ORIGIN, config })
  expect((await open.request('/', { headers: REMOTE })).status).toBe(200)
})
