import { once } from 'node:events'
import { lstat, readFile, stat, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { join } from 'node:path'
import fc from 'fast-check'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { openAdminStream, readAdminToken, requestAdmin } from '../../../fixtures/admin-client.ts'
import { spawnMirror, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { publishSampleModules } from '../../../fixtures/origin/sample-modules.ts'
import { RUNS_REPETITIONS } from '../../../repetitions.ts'
import { arbitraryAdminRequest } from '../../admin/fuzz-requests.ts'
import { createOpenApiValidator } from '../../admin/openapi-validator.ts'

const HOST = 'registry.example.test'
const ITEM = `${HOST}/acme/widget 1.0.0 linux_amd64`

let origin: TestOrigin
let mirror: TestMirror
const opened = new AsyncDisposableStack()

beforeAll(async () => {
  origin = await startOrigin()
  await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
  await publishSampleModules(origin, opened)
  mirror = await startMirror({ origin, config: { origins: { [HOST]: { allowPrivateAddresses: true } } } })
  await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
})
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
  await opened.disposeAsync()
})

/** The routes in the mirror's own OpenAPI document. */
async function routes(): Promise<{ method: string; path: string }[]> {
  const { json } = await requestAdmin(mirror, '/openapi.json')
  return Object.entries<object>(json.paths).flatMap(([path, operations]) =>
    Object.keys(operations).map((method) => ({
      method: method.toUpperCase(),
      path: path.replaceAll(/\{\w+\}/g, 'a'),
    })),
  )
}

describe('admin API access', () => {
  test('every admin route returns 401 without the token or with a wrong token', async () => {
    const all = await routes()
    expect(all.length).toBeGreaterThan(18)
    for (const { method, path } of all) {
      for (const token of [null, 'wrong']) {
        const { status } = await requestAdmin(mirror, `/${path}`, { method, token })
        expect({ method, path, token, status }).toEqual({ method, path, token, status: 401 })
      }
    }
  })

  test('the public listener serves no admin route, even with the admin token', async () => {
    const authorization = `Bearer ${await readAdminToken(mirror)}`
    for (const { method, path } of await routes()) {
      const response = await mirror.request(path, { method, headers: { authorization } })
      const nowhere = await mirror.request('/nowhere/at/all', { method, headers: { authorization } })
      expect({ method, path, status: response.status }).toEqual({ method, path, status: nowhere.status })
      expect(response.status).toBe(method === 'GET' ? 404 : 405)
      expect(response.headers['www-authenticate']).toBeUndefined()
    }
  })

  test('the admin listener does not serve the home page, health check or provider routes', async () => {
    for (const path of ['//', '//healthz', `//providers/${HOST}/acme/widget/index.json`]) {
      expect((await requestAdmin(mirror, path)).status).toBe(404)
    }
  })

  test('the admin token is generated once with mode 0600, and appears in no log or metric', async () => {
    const file = join(mirror.dataDir, 'state', 'admin-token')
    const token = await readAdminToken(mirror)
    expect(token).toMatch(/^[\w-]{43}$/)
    expect((await stat(file)).mode & 0o777).toBe(0o600)
    await mirror.restart()
    expect(await readAdminToken(mirror)).toBe(token)
    await requestAdmin(mirror, '/stats')
    expect(`${mirror.logText}${await mirror.metrics()}`.includes(token)).toBe(false)
  })

  test('a configured admin token is accepted, and no token file is generated', async () => {
    await using other = await startMirror({ origin, config: { admin: { token: 'chosen' } } })
    expect((await requestAdmin(other, '/stats', { token: 'chosen' })).status).toBe(200)
    await expect(stat(join(other.dataDir, 'state', 'admin-token'))).rejects.toThrow('ENOENT')
  })
})

describe('admin API operations', () => {
  test('the packages, origins, stats and explain routes reflect the cache contents', async () => {
    const { json: page } = await requestAdmin(mirror, '/packages?q=widget')
    expect(page.items).toMatchObject([{ item: ITEM, authentication: { rule: 'signed-checksums' } }])
    const { json: origins } = await requestAdmin(mirror, '/origins')
    expect(origins.items[0]).toMatchObject({ host: HOST, packages: 1 })
    const { json: statistics } = await requestAdmin(mirror, '/stats')
    expect(statistics).toMatchObject({ mode: 'online', packages: { count: 1 } })
    const { json: explanation } = await requestAdmin(mirror, `/explain?address=${HOST}/acme/widget&version=1.0.0`)
    expect(explanation.findings.length).toBeGreaterThan(1)
  })

  test('warm caches the requested provider, streams job events, and writes an audit entry', async () => {
    await origin.publish({ provider: 'acme/gadget', version: '2.0.0', platforms: ['linux_amd64'] })
    const body = { providers: [{ source: `${HOST}/acme/gadget`, version: '~> 2.0' }], platforms: ['linux_amd64'] }
    const plan = await requestAdmin(mirror, '/warm', { method: 'POST', body: { ...body, dryRun: true } })
    expect(plan.json.items).toMatchObject([{ item: `${HOST}/acme/gadget 2.0.0 linux_amd64`, outcome: 'fetch' }])
    const { status, headers, json } = await requestAdmin(mirror, '/warm', { method: 'POST', body })
    expect([status, headers.location]).toEqual([202, `/admin/api/v1/jobs/${json.id}`])
    const { text } = await requestAdmin(mirror, `/jobs/${json.id}/events`)
    expect(text).toMatch(/event: job\ndata: .*"state":"done".*\n\n$/)
    expect((await requestAdmin(mirror, `/jobs/${json.id}`)).json.items).toMatchObject([{ outcome: 'done' }])
    const audit = await readFile(join(mirror.dataDir, 'state', 'journals', 'audit.ndjson'), 'utf8')
    expect(audit).toContain(`"action":"warm","target":"1 provider: job ${json.id}","result":"done"`)
  })

  test('purge keeps pinned items until their pin set is deleted', async () => {
    const path = '/packages/registry.example.test/acme/widget/1.0.0'
    const body = { items: [`${HOST}/acme/widget 1.0.0`] }
    const pinned = await requestAdmin(mirror, '/pins/release', { method: 'PUT', body })
    expect(pinned.json).toMatchObject({ name: 'release', held: 1 })
    expect((await requestAdmin(mirror, path, { method: 'DELETE' })).json).toMatchObject({ removed: [], pinned: [ITEM] })
    expect((await requestAdmin(mirror, '/pins/release', { method: 'DELETE' })).status).toBe(204)
    expect((await requestAdmin(mirror, '/pins/release', { method: 'DELETE' })).status).toBe(404)
    expect((await requestAdmin(mirror, path, { method: 'DELETE' })).json).toMatchObject({ removed: [ITEM], pinned: [] })
    expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)
  })

  test('an empty or invalid pin set is rejected, with all its problems listed', async () => {
    const put = (body: unknown) => requestAdmin(mirror, '/pins/none', { method: 'PUT', body })
    expect(await put({})).toMatchObject({ status: 400, json: { code: 'REQUEST_INVALID' } })
    const { json } = await put({ items: ['a', 'b/c/d e'] })
    expect(json.problems).toHaveLength(2)
    expect(await put({ jobs: ['none'] })).toMatchObject({ status: 404, json: { code: 'ITEM_NOT_FOUND' } })
    const lockFile = await put({ lockFiles: ['provider "x" {'] })
    expect(lockFile).toMatchObject({ status: 400, json: { code: 'CONFIGURATION_FILE_INVALID' } })
  })

  test('verify runs as a job that completes', async () => {
    const { json } = await requestAdmin(mirror, '/verify', { method: 'POST', body: { prefix: HOST } })
    const { text } = await requestAdmin(mirror, `/jobs/${json.id}/events`)
    expect(text).toMatch(/"state":"done".*\n\n$/)
  })

  test('refresh fetches the version list from the origin and reports new versions', async () => {
    await origin.publish({ provider: 'acme/widget', version: '1.1.0' })
    const body = { address: `${HOST}/acme/widget` }
    const { json } = await requestAdmin(mirror, '/refresh', { method: 'POST', body })
    expect(json).toMatchObject({ outcome: 'grown', added: ['1.1.0'] })
  })
})

test("admin API responses conform to the mirror's OpenAPI document", async () => {
  const document = (await requestAdmin(mirror, '/openapi.json')).json
  const check = createOpenApiValidator(document)
  await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')
  const modules = [{ source: `${HOST}/acme/net/aws`, version: '1.0.0' }]
  const { json: job } = await requestAdmin(mirror, '/warm', { method: 'POST', body: { modules } })
  await requestAdmin(mirror, `/jobs/${job.id}/events`)
  const provider = { template: '/packages/{origin}/{namespace}/{type}', path: `/packages/${HOST}/acme/widget` }
  const module = { template: '/modules/{origin}/{namespace}/{name}/{system}', path: `/modules/${HOST}/acme/net/aws` }
  const requests: [method: string, template: string, path: string, body?: unknown][] = [
    ['get', '/packages', '/packages'],
    ['get', '/modules', '/modules'],
    ['get', '/stats', '/stats'],
    ['get', '/origins', '/origins'],
    ['get', '/explain', `/explain?address=${HOST}/acme/widget&version=1.0.0`],
    ['get', '/explain', `/explain?address=${HOST}/acme/net/aws&version=1.0.0`],
    ['get', '/explain', `/explain?address=${HOST}/acme/none`],
    ['get', '/jobs', '/jobs'],
    ['get', '/jobs/{id}', `/jobs/${job.id}`],
    ['delete', '/jobs/{id}', `/jobs/${job.id}`],
    ['post', '/warm', '/warm', { modules }],
    ['post', '/warm', '/warm', { modules, dryRun: true }],
    ['post', '/verify', '/verify', {}],
    ['put', '/pins/{name}', '/pins/checked', { items: [`${HOST}/acme/widget`] }],
    ['get', '/pins', '/pins'],
    ['get', '/pins/{name}', '/pins/checked'],
    ['delete', provider.template, provider.path],
    ['post', '/refresh', '/refresh', { address: `${HOST}/acme/widget`, version: '1.0.0' }],
    ['post', '/refresh', '/refresh', { address: `${HOST}/acme/none` }],
    ['delete', `${provider.template}/{version}`, `${provider.path}/1.0.0`],
    ['delete', `${provider.template}/{version}/{platform}`, `${provider.path}/1.0.0/linux_amd64`],
    ['delete', `${module.template}/{version}`, `${module.path}/1.0.0`],
    ['delete', module.template, module.path],
  ]
  const wrong: string[] = []
  for (const [method, template, path, body] of requests) {
    const { status, json } = await requestAdmin(mirror, path, { method: method.toUpperCase(), body })
    const problems = check({ template: `/admin/api/v1${template}`, method, status, json })
    wrong.push(...problems.map((problem) => `${method} ${path} (${status}): ${problem}`))
    if (status >= 500) wrong.push(`${method} ${path}: ${status}`)
  }
  expect(wrong).toEqual([])
  await requestAdmin(mirror, '/pins/checked', { method: 'DELETE' })
})

test('fuzzed admin requests never cause a 500, and the mirror keeps serving', async () => {
  const { json: document } = await requestAdmin(mirror, '/openapi.json')
  const token = await readAdminToken(mirror)
  const property = fc.asyncProperty(arbitraryAdminRequest(document), async ({ method, path, headers, body }) => {
    const hasBody = body !== undefined && body !== '' && method !== 'GET' && method !== 'HEAD'
    const options = { method, headers, token, ...(hasBody ? { body } : {}) }
    const response = await openAdminStream(mirror, `/${path}`, options)
    const isStream = response.headers['content-type'] === 'text/event-stream'
    if (isStream) response.destroy()
    else await response.toArray()
    expect([200, 201, 202, 204, 400, 404, 405, 409, 422, 502, 503, 504]).toContain(response.statusCode)
  })
  await fc.assert(property, { numRuns: RUNS_REPETITIONS ? 400 : 150 })
  expect(mirror.logLines.filter(({ level }) => level === 'error').map(({ err }) => err)).toEqual([])
  expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)
}, 180_000)

describe('the admin listener', () => {
  test('listens on an owner-only Unix socket without TLS, and replaces a stale socket file', async () => {
    const config = { admin: { listen: { socket: './run/admin.sock' } } }
    await using other = await spawnMirror({ origin, config })
    const path = join(other.directory, 'run', 'admin.sock')
    expect(other.adminUrl).toBe(`unix:${path}`)
    expect((await lstat(path)).mode & 0o777).toBe(0o600)
    expect((await requestAdmin(other, '/stats', { token: null })).status).toBe(401)
    await other.kill()
    expect((await lstat(path)).isSocket()).toBe(true)
    await other.start()
    expect((await requestAdmin(other, '/stats')).status).toBe(200)
    const purge = await requestAdmin(other, `/packages/${HOST}/acme/none`, { method: 'DELETE' })
    expect(purge.status).toBe(404)
    const audit = await readFile(join(other.dataDir, 'state', 'journals', 'audit.ndjson'), 'utf8')
    expect(audit).toContain('"client":"socket","action":"purgeProvider"')
    await other.restart()
    expect((await requestAdmin(other, '/stats')).status).toBe(200)
  })

  test('uses plain http on loopback if TLS is off', async () => {
    await using other = await startMirror({ origin, config: { listen: { port: 0, tls: 'off' } } })
    expect(other.adminUrl).toMatch(/^http:\/\/localhost:\d+\/$/)
    expect((await requestAdmin(other, '/stats')).status).toBe(200)
  })

  test('`admin: off` disables the admin listener and creates no token', async () => {
    await using other = await startMirror({ origin, config: { admin: 'off' } })
    expect(other.adminUrl).toBe('')
    await expect(stat(join(other.dataDir, 'state', 'admin-token'))).rejects.toThrow('ENOENT')
  })

  test('startup fails with a remedy if the admin port is in use', async () => {
    await using taken = createServer().listen(0, '127.0.0.1')
    await once(taken, 'listening')
    const address = taken.address()
    const port = typeof address === 'object' ? address?.port : undefined
    const started = startMirror({ origin, config: { admin: { listen: { port } } } })
    await expect(started).rejects.toThrow(
      `cannot listen on 127.0.0.1 port ${port}: another process listens there; stop it or set admin.listen.port (admin: off disables the admin API)`,
    )
  })

  test('startup fails with a remedy if the admin token file contains no valid token', async () => {
    await using other = await startMirror({ origin })
    await writeFile(join(other.dataDir, 'state', 'admin-token'), 'two words\n')
    await expect(other.restart()).rejects.toThrow(
      /admin-token contains no token; delete the file, and the next start creates a new one/,
    )
    await writeFile(join(other.dataDir, 'state', 'admin-token'), 'one-word\n', { mode: 0o644 })
    await other.restart()
    expect((await stat(join(other.dataDir, 'state', 'admin-token'))).mode & 0o777).toBe(0o600)
  })
})

test('all earlier jobs are available in the first response after a restart', async () => {
  await using other = await startMirror({ origin, config: { admin: { listen: { socket: './admin.sock' } } } })
  // Jobs are loaded oldest first, so with many jobs the request for the newest arrives before it is loaded.
  let newest = ''
  for (let count = 0; count < 100; count++) {
    newest = (await requestAdmin(other, '/verify', { method: 'POST', body: {} })).json.id
  }
  await other.restart()
  const [job, list] = await Promise.all([
    requestAdmin(other, `/jobs/${newest}`),
    requestAdmin(other, '/jobs?limit=200'),
  ])
  expect(job.status, job.text).toBe(200)
  expect(list.json.items).toHaveLength(100)
})

test('SIGTERM closes job event streams cleanly, and the process then exits promptly', async () => {
  await using other = await spawnMirror({ origin })
  origin.fault({ kind: 'archive' }, { trickle: 20_000 })
  await origin.publish({ provider: 'acme/slow', version: '1.0.0', platforms: ['linux_amd64'], archiveBytes: 900_000 })
  const body = { providers: [{ source: `${HOST}/acme/slow` }], platforms: ['linux_amd64'] }
  const { json } = await requestAdmin(other, '/warm', { method: 'POST', body })
  const stream = await openAdminStream(other, `/jobs/${json.id}/events`)
  const text = stream.toArray()
  await origin.until(() => origin.count('archive') > 0)
  expect(await other.stopWith('SIGTERM')).toBe(0)
  expect(String(Buffer.concat(await text))).not.toContain('"state":"done"')
  origin.reset()
})
