import { once } from 'node:events'
import { connect } from 'node:net'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { sendFirstMirrorRequest } from '../../../../src/client/connect-to-mirror.ts'
import { MirrorConnection } from '../../../../src/client/mirror-connection.ts'
import { loadConfig } from '../../../../src/config/load.ts'
import { findLocalHealthzProblem } from '../../../../src/server/startup/health-check.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: TestMirror

beforeAll(async () => {
  origin = opened.use(await startOrigin({ hosts: ['registry.example.test', 'registry.opentofu.org'] }))
  mirror = opened.use(await startMirror({ origin }))
})
afterAll(() => opened.disposeAsync())

test.each(['GET', 'POST', 'DELETE'])('a %s over plain http gets a one-line 400 on both TLS ports', async (method) => {
  for (const url of [mirror.url, mirror.adminUrl]) {
    const response = await fetch(url.replace('https:', 'http:'), { method })
    expect([response.status, await response.text()]).toEqual([400, expect.stringMatching(/^.*https:\/\/\n$/)])
  }
})

test('a command with an http URL for the TLS port is told to use https', async () => {
  const endpoint = { url: new URL(mirror.url.replace('https:', 'http:')) }
  using connection = new MirrorConnection(endpoint)
  await expect(sendFirstMirrorRequest(endpoint, undefined, () => connection.fetchProfile())).rejects.toThrow(
    'try https',
  )
})

test('a health check without TLS at the TLS port names listen.tls', async () => {
  const set = ['listen.tls=off', `listen.port=${new URL(mirror.url).port}`]
  expect(await findLocalHealthzProblem(await loadConfig({ set, cwd: '/', env: {} }))).toContain('listen.tls')
})

test('the mirror survives a plain http client that leaves before the response', async () => {
  const socket = connect(Number(new URL(mirror.url).port), '127.0.0.1')
  socket.write('GET / HTTP/1.1\r\n\r\n', () => socket.resetAndDestroy())
  await once(socket, 'close')
  expect((await mirror.request('/healthz')).status).toBe(200)
})

test('the 404 at the printed URL shows a request that works', async () => {
  await origin.publish({ provider: 'registry.opentofu.org/hashicorp/random', version: '1.0.0' })
  const response = await mirror.request('/providers/')
  expect(response.status).toBe(404)
  expect(response.json()).toMatchObject({ code: 'ROUTE_NOT_FOUND', base_url: `${mirror.url}providers/` })
  const [example = ''] = /https:\S+/.exec(response.json().error) ?? []
  expect((await mirror.request(new URL(example).pathname)).json()).toEqual({ versions: { '1.0.0': {} } })
})

test('the example request names no private origin', async () => {
  await using privateOrigin = await startOrigin()
  await using other = await startMirror({ origin: privateOrigin })
  expect((await other.request('/providers/')).json().error).toContain('/providers/REGISTRY/NAMESPACE/TYPE/index.json')
})

test.each(['index.json', '1.0.0.json'])('the 404 for %s without a registry says that it is missing', async (file) => {
  const response = await mirror.request(`/providers/acme/hello/${file}`)
  expect(response.status).toBe(404)
  expect(response.json()).toMatchObject({
    code: 'ROUTE_NOT_FOUND',
    base_url: mirror.baseUrl,
    error: expect.stringContaining("the registry's host is missing"),
  })
})

test('the 404 for a guessed archive URL says where the real URLs are', async () => {
  const response = await mirror.request(
    '/providers/a.example/acme/hello/terraform-provider-hello_1.0.0_linux_amd64.zip',
  )
  expect([response.status, response.json().error]).toEqual([404, expect.stringMatching(/URLs are in .*VERSION\.json$/)])
})

test.each(['/health', '/ready'])('the 404 at %s names the real path', async (path) => {
  const response = await mirror.request(path)
  expect([response.status, response.json().error]).toEqual([404, expect.stringContaining(`${path}z`)])
})

test('only the first download logs how the archive was verified', async () => {
  await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
  await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
  await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
  expect(mirror.logLines.filter((line) => 'verification' in line)).toMatchObject([
    {
      archive: 'registry.example.test/acme/widget 1.0.0 linux_amd64',
      verification: expect.stringContaining(`verified by checksums signed with key ${origin.key.keyId}`),
    },
  ])
})
