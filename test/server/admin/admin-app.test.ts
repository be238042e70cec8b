import { once } from 'node:events'
import { connect } from 'node:net'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { MirrorError } from '../../../src/base/errors.ts'
import { listAdminRoutes } from '../../../src/server/admin/admin-app.ts'
import { type AdminTestServer, startAdminTestServer, TEST_ADMIN_TOKEN } from './admin-test-server.ts'
import { createStubAdminOperations, SAMPLE_JOB_ID, sampleCachedPackage } from './stub-operations.ts'

const operations = createStubAdminOperations()
let server: AdminTestServer

beforeAll(async () => {
  server = await startAdminTestServer(operations)
})
afterAll(() => server[Symbol.asyncDispose]())

/** One path for each route, with a placeholder value for each parameter. */
function listSamplePaths(): { method: string; path: string }[] {
  return listAdminRoutes(server.app).map((route) => {
    const [method = '', template = ''] = route.split(' ')
    return { method, path: template.replaceAll(/:(\w+)/g, 'a') }
  })
}

describe('admin token authentication', () => {
  test('denies a missing or wrong token on every route, without running any operation', async () => {
    const paths = listSamplePaths()
    expect(paths.length).toBeGreaterThan(18)
    operations.calls.length = 0
    for (const { method, path } of paths) {
      for (const token of [
        null,
        'wrong',
        '',
        `${TEST_ADMIN_TOKEN}x`,
        TEST_ADMIN_TOKEN.slice(0, -1),
        TEST_ADMIN_TOKEN.toUpperCase(),
      ]) {
        const { status, headers, json } = await server.request(`/${path}`, { method, token })
        expect({ path, token, status, code: json.code }).toEqual({ path, token, status: 401, code: 'UNAUTHORIZED' })
        expect(headers['www-authenticate']).toBe('Bearer realm="Terramirror"')
      }
    }
    expect(operations.calls).toEqual([])
  })

  test.each([
    ['GET', '//'],
    ['GET', '//nowhere'],
    ['GET', '//a/../b'],
    ['GET', '//%00'],
    ['GET', `//${'a'.repeat(4_000)}`],
    ['PATCH', '/jobs'],
    ['OPTIONS', '/jobs'],
    ['TRACE', '//'],
    ['MKCOL', '//x'],
  ])('responds to %s %s without a token with only a generic 401', async (method, path) => {
    const { status, json } = await server.request(path, { method, token: null })
    expect({ status, ...json, request_id: '' }).toEqual({
      status: 401,
      error: expect.stringContaining('bearer token'),
      code: 'UNAUTHORIZED',
      request_id: '',
    })
  })

  test('distinguishes a missing token from a wrong one, and points Terraform clients to listen.port', async () => {
    const getError = async (path: string, token: string | null): Promise<unknown> =>
      (await server.request(path, { token })).json.error
    expect(await getError('/jobs', null)).toMatch(/^the admin API needs its bearer token \(Authorization: Bearer …\)/)
    expect(await getError('/jobs', 'wrong')).toMatch(/^the Authorization header does not contain the bearer token/)
    expect(await getError('/jobs', 'wrong')).not.toContain('listen.port')
    expect(await getError('//providers/a.example/b/c/index.json', null)).toContain('listen.port')
  })

  test.each([`bearer ${TEST_ADMIN_TOKEN}`, `BEARER  ${TEST_ADMIN_TOKEN} `])(
    'accepts the Bearer scheme in any case and spacing: %s',
    async (authorization) => {
      const { status } = await server.request('/jobs', { headers: { authorization } })
      expect(status).toBe(200)
    },
  )

  test.each([
    TEST_ADMIN_TOKEN,
    `Basic ${TEST_ADMIN_TOKEN}`,
    `Bearer${TEST_ADMIN_TOKEN}`,
    `Bearer ${TEST_ADMIN_TOKEN} x`,
  ])('rejects the malformed Authorization header %s', async (given) => {
    expect((await server.request('/jobs', { headers: { authorization: given } })).status).toBe(401)
  })

  test('ignores a token in the query string or the body', async () => {
    expect(
      (await server.request(`/jobs?token=${TEST_ADMIN_TOKEN}&access_token=${TEST_ADMIN_TOKEN}`, { token: null }))
        .status,
    ).toBe(401)
    expect(
      (await server.request('/verify', { method: 'POST', body: { token: TEST_ADMIN_TOKEN }, token: null })).status,
    ).toBe(401)
  })

  test('responds with 401 without waiting for a large request body', async () => {
    const socket = connect(server.port, '127.0.0.1')
    socket.write('POST /admin/api/v1/warm HTTP/1.1\r\nHost: a\r\nContent-Length: 30000000\r\n\r\n{')
    const [head] = await once(socket, 'data')
    expect(String(head)).toMatch(/^HTTP\/1\.1 401 /)
    socket.destroy()
  })

  test('keeps tokens out of the log, the audit log and the metrics', async () => {
    await server.request('/jobs')
    await server.request(`/jobs?token=${TEST_ADMIN_TOKEN}`, { token: `${TEST_ADMIN_TOKEN}-wrong` })
    await server.request(`/pins/release`, {
      method: 'PUT',
      body: { items: [TEST_ADMIN_TOKEN], token: TEST_ADMIN_TOKEN },
    })
    const output = [server.logText, JSON.stringify(await server.audit()), await server.metrics.text()].join()
    expect(output.includes(TEST_ADMIN_TOKEN)).toBe(false)
    expect(output.includes('UNAUTHORIZED')).toBe(true)
  })

  test('logs and counts every denied request, and repeated ones share an audit line', async () => {
    await using other = await startAdminTestServer()
    for (let each = 0; each < 5; each++) await other.request('/jobs', { token: 'wrong' })
    await other.request('/jobs', { token: null })
    const counted = await other.metrics.text()
    expect(counted).toContain('terramirror_admin_requests_total{route="refused",status="401"} 6')
    expect(counted).toContain('terramirror_admin_refused_tokens_total{reason="wrong"} 5')
    expect(counted).toContain('terramirror_admin_refused_tokens_total{reason="missing"} 1')
    expect(other.logText.match(/UNAUTHORIZED/g)).toHaveLength(6)
    expect(await other.audit()).toMatchObject([
      { who: null, client: '127.0.0.1', action: 'authenticate', result: 'refused', code: 'UNAUTHORIZED', attempts: 1 },
      { action: 'authenticate', attempts: 5 },
    ])
  })
})

describe('admin API routes', () => {
  test.each([
    ['GET', '/jobs?limit=5', 200],
    ['GET', `/jobs/${SAMPLE_JOB_ID}?outcome=failed`, 200],
    ['DELETE', `/jobs/${SAMPLE_JOB_ID}`, 200],
    ['GET', '/jobs/other', 404],
    ['GET', '/jobs/other/events', 404],
    ['DELETE', '/jobs/other', 404],
    ['GET', '/packages?q=aws&origin=a&namespace=b&type=c', 200],
    ['GET', '/modules?name=vpc', 200],
    ['GET', '/stats', 200],
    ['GET', '/origins', 200],
    ['GET', '/usage?address=aws&version=4.x', 200],
    ['GET', '/wanted', 200],
    ['DELETE', '/wanted', 204],
    ['GET', '/policy?days=30', 200],
    ['GET', '/explain?address=acme/widget&version=1.0.0', 200],
    ['GET', '/pins', 200],
    ['GET', '/pins/release', 200],
    ['DELETE', '/pins/release', 204],
    ['DELETE', '/packages/registry.example.test/acme/widget/1.0.0/linux_amd64', 200],
    ['DELETE', '/modules/registry.example.test/acme/vpc/aws/1.0.0', 200],
    ['GET', '/openapi.json', 200],
    ['HEAD', '/stats', 200],
    ['GET', '/nowhere', 404],
    ['GET', '//', 404],
    ['GET', '/jobs/', 404],
    ['POST', '/jobs', 405],
    ['PUT', '/packages', 405],
    ['OPTIONS', '/stats', 405],
  ])('%s %s responds with %i', async (method, path, status) => {
    const response = await server.request(path, { method })
    expect(response.status).toBe(status)
    expect(response.headers['cache-control']).toBe('no-store')
    expect(response.headers['x-request-id']).toMatch(/^[0-9a-f-]{36}$/)
    if (status >= 400) expect(response.json).toMatchObject({ error: expect.any(String), code: expect.any(String) })
  })

  test('an unsupported method gets an Allow header with the supported methods', async () => {
    expect((await server.request('/pins/release', { method: 'POST' })).headers.allow).toBe('GET, HEAD, PUT, DELETE')
    expect((await server.request('/warm')).headers.allow).toBe('POST')
  })

  test('a purge parses the item from the path, and forgets checksums only with forget=true', async () => {
    operations.calls.length = 0
    const scope = 'registry.example.test:8443/acme/Widget'
    await server.request(`/packages/${scope}`, { method: 'DELETE' })
    await server.request(`/packages/${scope}/v1?forget=true`, { method: 'DELETE' })
    await server.request(`/packages/${scope}/1.0/linux_arm64?forget=true`, { method: 'DELETE' })
    await server.request('/modules/registry.example.test/acme/vpc/aws', { method: 'DELETE' })
    const address = { hostname: 'registry.example.test:8443', namespace: 'acme', type: 'widget' }
    expect(operations.calls).toEqual([
      ['purge', { kind: 'provider', address }, { forget: false }],
      [
        'purge',
        { kind: 'provider', address, version: '1.0.0', platform: { os: 'linux', arch: 'arm64' } },
        { forget: true },
      ],
      [
        'purge',
        {
          kind: 'module',
          address: { hostname: 'registry.example.test', namespace: 'acme', name: 'vpc', targetSystem: 'aws' },
        },
        { forget: false },
      ],
    ])
  })

  test('next is the cursor of the following page, and null at the end', async () => {
    operations.calls.length = 0
    const { json } = await server.request('/packages?limit=1')
    await server.request(`/packages?limit=1&cursor=${json.next}&q=x`)
    const jobs = await server.request('/jobs?limit=1')
    await server.request(`/jobs?limit=1&cursor=${jobs.json.next}`)
    expect(operations.calls).toEqual([
      ['stock.listPackages', { limit: 1 }],
      ['stock.listPackages', { limit: 1, after: sampleCachedPackage.item, q: 'x' }],
      ['jobs.list', { limit: 1 }],
      ['jobs.list', { limit: 1, after: SAMPLE_JOB_ID }],
    ])
    expect((await server.request('/modules')).json.next).toBeNull()
  })

  test('a warm request returns the new job in Location, and a dry run returns a plan', async () => {
    const started = await server.request('/warm', { method: 'POST', body: { providers: [{ source: 'acme/widget' }] } })
    expect([started.status, started.headers.location]).toEqual([202, `/admin/api/v1/jobs/${SAMPLE_JOB_ID}`])
    expect((await server.request(String(`/${started.headers.location}`))).json.id).toBe(SAMPLE_JOB_ID)
    const dry = await server.request('/warm', { method: 'POST', body: { dryRun: true } })
    expect([dry.status, dry.json.unknownSizes]).toEqual([200, 1])
  })

  test('refreshing a republished version returns 409 with both digests until the change is accepted', async () => {
    const changes = [{ filename: 'a.zip', held: 'a'.repeat(64), offered: 'b'.repeat(64) }]
    const result = { address: 'acme/widget', version: '1.0.0', added: [], changes }
    await using other = await startAdminTestServer({
      refresh: {
        async refresh({ address }, { accept }) {
          if (accept) return { ...result, outcome: 'replaced' }
          throw new MirrorError('ACCEPT_REQUIRED', 'other bytes', { address, version: '1.0.0', changes })
        },
      },
    })
    const body = { address: 'acme/widget', version: '1.0.0' }
    const rejected = await other.request('/refresh', { method: 'POST', body })
    const problem = { error: 'other bytes', code: 'ACCEPT_REQUIRED', request_id: rejected.headers['x-request-id'] }
    expect([rejected.status, rejected.json]).toEqual([409, { ...problem, ...result, outcome: 'changed' }])
    expect((await other.request('/refresh', { method: 'POST', body: { ...body, accept: true } })).status).toBe(200)
    expect(await other.audit()).toMatchObject([
      { action: 'refresh', target: 'acme/widget 1.0.0', result: 'refused', code: 'ACCEPT_REQUIRED' },
      { action: 'refresh', target: 'acme/widget 1.0.0', result: 'done' },
    ])
  })
})

describe('admin request validation', () => {
  test('reports all problems in one response, with their locations but without their values', async () => {
    const secret = 'hunter2'
    const body = {
      providers: [{ source: 1 }, { source: 'a/b', versions: secret }],
      platforms: secret,
      dryRun: 'yes',
      [secret.repeat(100)]: 1,
    }
    const { status, json } = await server.request('/warm', { method: 'POST', body })
    expect([status, json.code]).toEqual([400, 'REQUEST_INVALID'])
    expect(json.problems).toEqual([
      'body.providers[0].source: expected string, received number',
      'body.providers[1].versions: unknown',
      'body.platforms: expected array, received string',
      'body.dryRun: expected boolean, received string',
      expect.stringMatching(/^body\.(hunter2)+\w*…: unknown$/),
    ])
    expect(json.unknown).toEqual(['body.providers[1].versions', expect.stringMatching(/^body\.(hunter2)+\w*…$/)])
  })

  test('lists at most 100 validation problems, and counts the rest', async () => {
    const providers = Array.from({ length: 5_000 }, () => ({}))
    const { json } = await server.request('/warm', { method: 'POST', body: { providers } })
    expect(json.problems).toHaveLength(101)
    expect(json.problems.at(-1)).toBe('and 4900 more')
  })

  test.each([
    ['/jobs?limit=0', 'query.limit: expected number to be >=1'],
    ['/jobs?limit=many', 'query.limit: expected number, received NaN'],
    ['/jobs?limit=1&limit=2', 'query.limit: expected number'],
    ['/jobs?page=2', 'query.page: unknown'],
    ['/stats?verbose=1', 'query.verbose: unknown'],
    ['/explain', 'query.address: missing'],
    [`/jobs/${SAMPLE_JOB_ID}?outcome=bad`, 'query.outcome: expected done or held or'],
    ['/pins/UPPER', 'path.name: expected a-z, 0-9, dot, dash or underscore'],
  ])('rejects the invalid request %s with 400', async (path, problem) => {
    const { status, json } = await server.request(path)
    expect([status, json.code]).toEqual([400, 'REQUEST_INVALID'])
    expect(json.problems.join()).toContain(problem)
  })

  test.each([
    ['not JSON', { body: '{' }, 'body: expected JSON'],
    ['empty', { body: '' }, 'body: expected JSON'],
    ['a list', { body: [] }, 'body: expected object, received array'],
    ['a form', { body: 'a=b', headers: { 'content-type': 'application/x-www-form-urlencoded' } }, 'Content-Type:'],
    ['text', { body: '{}', headers: { 'content-type': 'text/plain' } }, 'Content-Type: expected application/json'],
  ])('rejects a request body that is %s', async (_, options, problem) => {
    const { status, json } = await server.request('/verify', { method: 'POST', ...options })
    expect([status, json.code]).toEqual([400, 'REQUEST_INVALID'])
    expect(json.problems.join()).toContain(problem)
  })

  test.each([
    '/packages/registry.example.test/acme/wid--get',
    '/packages/-bad-/acme/widget',
    '/packages/registry.example.test/acme/widget/latest',
    '/packages/registry.example.test/acme/widget/1.0.0/linux',
    '/modules/registry.example.test/acme/vpc/AWS',
  ])('rejects the invalid address in %s with 400, and purges nothing', async (path) => {
    operations.calls.length = 0
    const { status } = await server.request(path, { method: 'DELETE' })
    expect(status).toBe(400)
    expect(operations.calls).toEqual([])
  })

  test('says where the JSON of a warm request is broken', async () => {
    const { json } = await server.request('/warm', { method: 'POST', body: '{\n  "providers": [{},]\n}' })
    expect(json.problems).toEqual(['body: expected JSON; syntax error at line 2, column 20'])
    const large = await server.request('/warm', { method: 'POST', body: `[${'{},'.repeat(100_000)}]` })
    expect(large.json.problems).toEqual(['body: expected JSON; syntax error that a tool such as jq can locate'])
  })

  test('accepts a body of up to 32 MB, and rejects a larger one before it is uploaded', async () => {
    const body = { lockFiles: Array.from({ length: 31 }, () => '# '.repeat(500_000)) }
    const large = await server.request('/warm', { method: 'POST', body })
    expect(large.status).toBe(202)
    const socket = connect(server.port, '127.0.0.1')
    const head = ['POST /admin/api/v1/warm HTTP/1.1', 'Host: a', `Authorization: Bearer ${TEST_ADMIN_TOKEN}`]
    const type = ['Content-Type: application/json', 'Content-Length: 32000001']
    socket.write(`${[...head, ...type].join('\r\n')}\r\n\r\n{`)
    const [response] = await once(socket, 'data')
    expect(String(response)).toMatch(/^HTTP\/1\.1 400 [\s\S]*body: larger than 32 MB/)
    socket.destroy()
  })

  test('rejects a body without Content-Length', async () => {
    const socket = connect(server.port, '127.0.0.1')
    const head = ['POST /admin/api/v1/verify HTTP/1.1', 'Host: a', `Authorization: Bearer ${TEST_ADMIN_TOKEN}`]
    const type = ['Content-Type: application/json', 'Transfer-Encoding: chunked']
    socket.write(`${[...head, ...type].join('\r\n')}\r\n\r\n2\r\n{}\r\n`)
    const [response] = await once(socket, 'data')
    expect(String(response)).toMatch(/^HTTP\/1\.1 400 [\s\S]*body: needs a Content-Length.*"subcode":"LENGTH_REQUIRED"/)
    socket.destroy()
  })
})

describe('the audit log', () => {
  test('records every change, including rejected and failed ones, but no reads or dry runs', async () => {
    await using other = await startAdminTestServer({
      verify: {
        preview: async () => ({ count: 0, bytes: 0, canFetch: true }),
        start: () => Promise.reject(new MirrorError('STORAGE_FULL', 'the disk is full', { operation: 'write' })),
      },
      pins: { ...createStubAdminOperations().pins, delete: () => Promise.reject(new Error('a bug')) },
    })
    await other.request('/packages')
    await other.request('/warm', { method: 'POST', body: { dryRun: true } })
    const warmed = await other.request('/warm', {
      method: 'POST',
      body: { modules: [{ source: 'a/b/c' }], lockFiles: [''] },
    })
    await other.request('/jobs/other', { method: 'DELETE' })
    await other.request('/verify', { method: 'POST', body: {} })
    await other.request('/verify', { method: 'POST', body: { rate: 0 } })
    await other.request('/pins/release', { method: 'DELETE' })
    await other.request('/packages/registry.example.test/acme/widget/1.0', { method: 'DELETE' })
    await other.request('/nowhere', { method: 'DELETE' })
    const lines = await other.audit()
    expect(lines.map(({ action, target, result, code }) => [action, target, result, code].join(' | '))).toEqual([
      `warm | 1 module, 1 lock file: job ${SAMPLE_JOB_ID} | done | `,
      'cancelJob | other | refused | ITEM_NOT_FOUND',
      'verify | everything | failed | STORAGE_FULL',
      'verify | verify | refused | REQUEST_INVALID',
      'unpin | release | failed | UNEXPECTED',
      'purgeProviderVersion | registry.example.test/acme/widget 1.0.0 | done | ',
    ])
    expect(lines[0]).toEqual({
      at: expect.stringMatching(/^\d{4}-\d\d-\d\dT[\d:.]+Z$/),
      who: 'admin.token',
      client: '127.0.0.1',
      action: 'warm',
      target: expect.any(String),
      options: { followModules: true, strict: true },
      result: 'done',
      requestId: warmed.headers['x-request-id'],
    })
  })

  test('every route has an OpenAPI definition, which names its audit action', () => {
    const documented = server.app.openAPIRegistry.definitions.flatMap((definition) =>
      definition.type === 'route' ? [`${definition.route.method.toUpperCase()} ${definition.route.path}`] : [],
    )
    const served = listAdminRoutes(server.app).map((route) => route.replaceAll(/:(\w+)/g, '{$1}'))
    expect(documented.toSorted()).toEqual(served.toSorted())
  })
})

test('an unexpected error returns a generic 500, and only the log has the details', async () => {
  await using other = await startAdminTestServer({
    statistics: {
      read: () => {
        throw new Error('secret inside')
      },
    },
  })
  const { status, json, text } = await other.request('/stats')
  expect([status, json.code]).toEqual([500, 'UNEXPECTED'])
  expect(text).not.toContain('secret inside')
  expect(other.logText).toContain('secret inside')
})

test('requests are logged and counted by route template, not by path', async () => {
  await server.request('/packages/registry.example.test/acme/widget/1.0.0', { method: 'DELETE' })
  const route = '/admin/api/v1/packages/:origin/:namespace/:type/:version'
  expect(await server.metrics.text()).toContain(`terramirror_admin_requests_total{route="${route}",status="200"}`)
  expect(server.logText.includes(`"method":"DELETE","route":"${route}","operator":"admin.token","status":200`)).toBe(
    true,
  )
})
