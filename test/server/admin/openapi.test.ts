import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { MirrorError } from '../../../src/base/errors.ts'
import { listAdminRoutes } from '../../../src/server/admin/admin-app.ts'
import { type AdminTestRequest, type AdminTestServer, startAdminTestServer } from './admin-test-server.ts'
import { createOpenApiValidator, type OpenApiValidator } from './openapi-validator.ts'
import { SAMPLE_JOB_ID } from './stub-operations.ts'

// biome-ignore lint/suspicious/noExplicitAny: the document is what is tested
let document: any
let check: OpenApiValidator
let server: AdminTestServer

beforeAll(async () => {
  server = await startAdminTestServer({
    verify: {
      preview: async () => ({ count: 0, bytes: 0, canFetch: true }),
      start: () => Promise.reject(new MirrorError('STORAGE_FULL', 'the disk is full', { operation: 'write' })),
    },
    refresh: {
      refresh: async ({ address }, { accept }) => {
        const version = '1.0.0'
        const changes = [
          { filename: 'a.zip', held: 'a'.repeat(64), offered: 'b'.repeat(64) },
          { filename: 'b.zip', held: 'a'.repeat(64), offered: null },
        ]
        if (address === 'acme/gone') {
          const fields = { address, upstreamUrl: 'https://registry.example.test/v1/', upstreamStatus: 404 }
          throw new MirrorError('PROVIDER_NOT_FOUND', 'the origin has no such provider', fields)
        }
        if (!accept) throw new MirrorError('ACCEPT_REQUIRED', 'other bytes', { address, version, changes })
        return { address, version, added: [], outcome: 'replaced', changes }
      },
    },
  })
  document = (await server.request('/openapi.json')).json
  check = createOpenApiValidator(document)
})
afterAll(() => server[Symbol.asyncDispose]())

function problemsWith(template: string, method: string, status: number, json: unknown): string[] {
  return check({ template, method, status, json })
}

test('the OpenAPI document lists exactly the routes of the app', () => {
  const documented = Object.entries(document.paths).flatMap(([path, operations]) =>
    Object.keys(operations as object).map((method) => `${method.toUpperCase()} ${path}`),
  )
  const served = listAdminRoutes(server.app).map((route) => route.replaceAll(/:(\w+)/g, '{$1}'))
  expect(documented.toSorted()).toEqual(served.toSorted())
  expect(document).toMatchObject({ openapi: '3.1.0', security: [{ token: [] }] })
})

test('every OpenAPI $ref resolves, and every named schema is used', () => {
  const text = JSON.stringify(document)
  const named = Object.keys(document.components.schemas)
  const used = new Set([...text.matchAll(/"\$ref":"#\/components\/schemas\/(\w+)"/g)].map(([, name]) => name))
  // JobEvent is only mentioned in a description, because OpenAPI 3.1 cannot give event streams a schema.
  expect([...used, 'JobEvent'].toSorted()).toEqual(named.toSorted())
})

test('every OpenAPI operation has a unique ID, a summary and a default response', () => {
  const operations = Object.values(document.paths).flatMap((each) => Object.values(each as object))
  expect(new Set(operations.map(({ operationId }) => operationId)).size).toBe(operations.length)
  for (const { summary, responses } of operations) {
    expect(summary).toMatch(/^[A-Z].*\.$/)
    expect(Object.keys(responses)).toContain('default')
  }
})

const WIDGET = '/packages/registry.example.test/acme/widget'
const VPC = '/modules/registry.example.test/acme/vpc/aws'

describe('responses and the OpenAPI document', () => {
  const requests: [string, string, string, AdminTestRequest, number][] = [
    ['/jobs', 'get', '/jobs', {}, 200],
    ['/jobs', 'get', '/jobs?limit=0', {}, 400],
    ['/jobs', 'get', '/jobs', { token: null }, 401],
    ['/jobs/{id}', 'get', `/jobs/${SAMPLE_JOB_ID}`, {}, 200],
    ['/jobs/{id}', 'get', '/jobs/none', {}, 404],
    ['/jobs/{id}', 'delete', `/jobs/${SAMPLE_JOB_ID}`, {}, 200],
    ['/warm', 'post', '/warm', { body: { dryRun: true } }, 200],
    ['/warm', 'post', '/warm', { body: {} }, 202],
    ['/warm', 'post', '/warm?pin=release', { body: { providers: [{ source: 'acme/widget' }] } }, 201],
    ['/warm', 'post', '/warm', { body: { providers: [{}, { a: 1 }] } }, 400],
    ['/verify', 'post', '/verify', { body: {} }, 507],
    ['/packages', 'get', '/packages', {}, 200],
    ['/repositories', 'get', '/repositories', {}, 200],
    ['/repositories', 'delete', '/repositories?address=git::https://git.example.test/acme/net', {}, 200],
    ['/modules', 'get', '/modules', {}, 200],
    ['/stats', 'get', '/stats', {}, 200],
    ['/origins', 'get', '/origins', {}, 200],
    ['/usage', 'get', '/usage', {}, 200],
    ['/audit', 'get', '/audit', {}, 200],
    ['/wanted', 'get', '/wanted', {}, 200],
    ['/policy', 'get', '/policy', {}, 200],
    ['/explain', 'get', '/explain?address=acme/widget', {}, 200],
    ['/pins', 'get', '/pins', {}, 200],
    ['/pins/{name}', 'get', '/pins/release', {}, 200],
    ['/pins/{name}', 'put', '/pins/release', { body: { items: ['registry.example.test/acme/widget'] } }, 200],
    ['/refresh', 'post', '/refresh', { body: { address: 'acme/widget' } }, 409],
    ['/refresh', 'post', '/refresh', { body: { address: 'acme/widget', accept: true } }, 200],
    ['/refresh', 'post', '/refresh', { body: { address: 'acme/gone' } }, 404],
    ['/purge', 'post', '/purge', { body: { unusedFor: '90d' } }, 200],
    ['/packages/{origin}/{namespace}/{type}', 'delete', WIDGET, {}, 200],
    ['/packages/{origin}/{namespace}/{type}/{version}', 'delete', `${WIDGET}/1.0.0`, {}, 200],
    ['/packages/{origin}/{namespace}/{type}/{version}/{platform}', 'delete', `${WIDGET}/1.0.0/linux_amd64`, {}, 200],
    ['/modules/{origin}/{namespace}/{name}/{system}', 'delete', VPC, {}, 200],
    ['/modules/{origin}/{namespace}/{name}/{system}/{version}', 'delete', `${VPC}/1.0.0`, {}, 200],
    ['/banned', 'get', '/banned?item=registry.example.test/acme/widget+1.0.0', {}, 200],
    ['/import', 'post', '/import', { body: 'a tar' }, 422],
    ['/publish', 'post', '/publish?address=tf.acme.example/team/tool', { body: 'a tar' }, 200],
    ['/unpublish', 'get', '/unpublish?address=tf.acme.example/team/tool&version=1.0.0', {}, 200],
    ['/unpublish', 'post', '/unpublish?address=tf.acme.example/team/tool&version=1.0.0', {}, 200],
    ['/openapi.json', 'get', '/openapi.json', {}, 200],
  ]

  test.each(requests)(
    'the response of %s %s matches its OpenAPI schema (%s)',
    async (template, method, path, options, expected) => {
      const { status, json } = await server.request(path, { ...options, method: method.toUpperCase() })
      expect(status).toBe(expected)
      expect(problemsWith(`/admin/api/v1${template}`, method, status, json)).toEqual([])
    },
  )

  test('the schema checks cover every route that returns JSON', () => {
    const covered = new Set(requests.map(([template, method]) => `${method.toUpperCase()} /admin/api/v1${template}`))
    const served = listAdminRoutes(server.app).map((route) => route.replaceAll(/:(\w+)/g, '{$1}'))
    expect(served.filter((route) => !covered.has(route))).toEqual([
      'GET /admin/api/v1/jobs/{id}/events',
      'DELETE /admin/api/v1/wanted',
      'DELETE /admin/api/v1/pins/{name}',
      'GET /admin/api/v1/export',
      'POST /admin/api/v1/export/incremental',
    ])
  })

  test('each job event matches the JobEvent schema', async () => {
    const { text } = await server.request(`/jobs/${SAMPLE_JOB_ID}/events`)
    const events = [...text.matchAll(/^event: (\w+)\ndata: (.*)\n\n/gm)].map(([, event, data = '']) => ({
      event,
      data: JSON.parse(data),
    }))
    expect(events.map(({ event }) => event)).toEqual(['job', 'item', 'job'])
    for (const event of events) expect(check.named('JobEvent', event)).toEqual([])
  })

  test('the OpenAPI validator detects invalid responses', () => {
    expect(problemsWith('/admin/api/v1/jobs', 'get', 200, { items: [{}], next: null }).join()).toContain('required')
    expect(problemsWith('/admin/api/v1/jobs', 'get', 400, { error: 1 }).join()).toContain('must be string')
    expect(problemsWith('/admin/api/v1/jobs', 'get', 200, { items: [], next: 1 })).not.toEqual([])
  })
})
