import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createMessage, generateKey, sign } from 'openpgp'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { PurgeResult } from '../../src/admin-api/changes.ts'
import { runCommand } from '../fixtures/run-command.ts'
import { createTempDirectory } from '../server/store/temp-directory.ts'
import { MockedAdminApi } from './mocked-admin-api.ts'
import { SAMPLE_STATISTICS, SAMPLE_TAR, samplePackage } from './samples.ts'
import { adminErrorBody, type StubRouteResponse } from './stub-admin-routes.ts'

let api: MockedAdminApi

beforeEach(() => {
  api = new MockedAdminApi()
})
afterEach(() => api[Symbol.dispose]())

const run = (...args: string[]) => runCommand([...args, ...api.options])
const TOO_OLD = { code: 1, stderr: expect.stringContaining('is too old') }

/** Stubs a route of the first release, which rejects unknown parameters with this exact message. */
function stubOldRoute(route: string, known: string, response: StubRouteResponse): void {
  api.route(route, ({ query, body }) => {
    const problems = Object.entries({ query, body }).flatMap(([part, values]) =>
      Object.keys(values ?? {}).flatMap((key) => (known.split(' ').includes(key) ? [] : `${part}.${key}: unknown`)),
    )
    const rejection = { ...Object(adminErrorBody('REQUEST_INVALID', 'the request is not valid')), problems }
    return problems.length === 0 ? response : { status: 400, body: rejection }
  })
}

function stubPackages(): void {
  const items = [{ version: '5.1.0' }, { version: '5.2.0' }, { version: '5.2.0', platform: 'darwin_arm64' }]
  stubOldRoute('GET packages', 'origin namespace type limit', { body: { items: items.map(samplePackage), next: null } })
}

test('show and purge filter by version and platform themselves if an older mirror cannot', async () => {
  stubPackages()
  const shown = await run('show', 'hashicorp/aws', '5.2.0', 'linux_amd64', '--json')
  expect(JSON.parse(shown.stdout).items).toMatchObject([{ version: '5.2.0', platform: 'linux_amd64' }])
  const path = 'packages/registry.terraform.io/hashicorp/aws/5.1.0'
  api.respondWith(`DELETE ${path}`, PurgeResult, { removed: ['x'], pinned: [], bytes: 1 })
  expect((await run('purge', 'hashicorp/aws', '5.1.0', '--yes')).code).toBe(0)
  expect((await run('purge', 'hashicorp/aws', '5.3.0', '--yes')).stderr).toContain('nothing is cached')
  expect(api.requests.filter(({ method }) => method === 'DELETE')).toMatchObject([{ path }])
})

test('an option that an older mirror lacks is reported as "too old", not as a usage error', async () => {
  stubPackages()
  expect(await run('show', 'hashicorp/aws', '5.2.0', '--fleet')).toMatchObject(TOO_OLD)
})

test.each([
  'not an address: "git::https://a.example/b"',
  'not a provider address: "registry.terraform.io/git::https://a.example/b"',
  'the record git-bundles/a.example/b belongs to no export',
  'body: needs a Content-Length',
  'strict: needs the result, so wait cannot be false',
])("an older mirror's error is recognized as a missing feature: %s", async (text) => {
  api.route('GET stats', () => ({ status: 400, body: adminErrorBody('REQUEST_INVALID', text) }))
  expect(await run('stats')).toMatchObject(TOO_OLD)
})

/** The standard error of an import that the mirror rejects with this body. */
async function rejectImport(body: { code: string; error: string; subcode?: string; unknown?: string[] }) {
  await using tempDir = await createTempDirectory()
  const file = join(tempDir.path, 'mirror.tar')
  await writeFile(file, '{}')
  const status = body.code === 'UNAUTHORIZED' ? 401 : 400
  api.route('POST import', () => ({ status, body: { ...body, request_id: 'req-1' } }))
  return (await run('import', file)).stderr
}

// These messages are copied from releases, so they never change.
test.each([
  [
    'REQUEST_INVALID',
    'cannot import this file: it is compressed with xz. Run "xz -d FILE", and import the result',
    /req-1\)$/,
  ],
  [
    'REQUEST_INVALID',
    'this is not a complete export of a mirror: it is damaged, incomplete, or not a tar file',
    /decompress it first/,
  ],
  [
    'REQUEST_INVALID',
    'this is not a complete export of a mirror: it is damaged or incomplete',
    /req-1\)\ncompare its SHA-256/,
  ],
  ['UNAUTHORIZED', 'the JWT was rejected: it is not valid yet', /--token\nthe JWT was rejected/],
  ['UNAUTHORIZED', 'acme/shop matches the identity jobs, which has no admin role', /--token\nacme\/shop matches/],
  ['UNAUTHORIZED', 'the Authorization header does not contain the bearer token of the admin API', /--token$/],
])('a released mirror that sends no subcode gets the right advice: %s, %s', async (code, error, advice) => {
  expect(await rejectImport({ code, error })).toMatch(advice)
})

test.each([
  [{ code: 'REQUEST_INVALID', error: 'other words', subcode: 'FILE_UNSUPPORTED' }, /req-1\)$/],
  [{ code: 'REQUEST_INVALID', error: 'other words', unknown: ['query.layout'] }, /too old .*\(query\.layout\)/],
  [{ code: 'REQUEST_INVALID', error: 'body: needs a Content-Length', subcode: 'LENGTH_REQUIRED' }, /: body: needs a/],
  [{ code: 'UNAUTHORIZED', error: 'other words', subcode: 'JWT_REJECTED' }, /--token\nother words/],
])("an error's fields decide the advice, whatever its message says: %j", async (body, advice) => {
  expect(await rejectImport(body)).toMatch(advice)
})

test.each([
  ['main.tf', [], { code: 0 }],
  ['main.tf', ['--strict'], TOO_OLD],
  ...['.terraform.lock.hcl', 'a.tofu', 'a.tftest.hcl', 'a.tfcomponent.hcl'].map((name) => [name, [], TOO_OLD]),
] as [string, string[], object][])(
  'warm fails only if an older mirror would silently skip something: %s %j',
  async (name, options, result) => {
    await using tempDir = await createTempDirectory()
    for (const each of ['main.tf', name]) await writeFile(join(tempDir.path, each), '')
    const plan = { items: [], bytes: 0, unknownSizes: 0 }
    stubOldRoute('POST warm', 'providers modules lockFiles configuration platforms followModules dryRun', {
      body: plan,
    })
    expect(await run('warm', tempDir.path, '--dry-run', ...options)).toMatchObject(result)
  },
)

test('warm flags -var arguments in its request, so that an older mirror cannot ignore them', async () => {
  await using tempDir = await createTempDirectory()
  await writeFile(join(tempDir.path, 'main.tf'), '')
  await run('warm', tempDir.path, '--env', 'TF_CLI_ARGS=-var a=1')
  expect(api.requests).toMatchObject([{ body: { checkout: { hasArguments: true } } }])
})

test('import does not let an older mirror silently ignore a signature', async () => {
  await using tempDir = await createTempDirectory()
  const file = join(tempDir.path, 'mirror.tar')
  const { privateKey } = await generateKey({ userIDs: { name: 'Transfers' }, format: 'object' })
  const message = await createMessage({ binary: Buffer.from('{}') })
  await writeFile(file, '{}')
  await writeFile(`${file}.asc`, await sign({ message, signingKeys: privateKey, detached: true }))
  stubOldRoute('POST import', '', { body: { items: [], next: null } })
  api.route('GET stats', () => ({ body: SAMPLE_STATISTICS }))
  expect(await run('import', file, '--signature', `${file}.asc`)).toMatchObject(TOO_OLD)
  expect(await run('import', file)).toMatchObject({ code: 0, stderr: expect.stringContaining('not verifying') })
})

test('export requires --replica if an older mirror cannot export its whole fleet', async () => {
  await using tempDir = await createTempDirectory()
  const file = join(tempDir.path, 'mirror.tar')
  stubOldRoute('GET export', 'prefix', { body: SAMPLE_TAR, headers: { 'terramirror-items': '1' } })
  let replica: string | undefined = 'a'
  api.route('GET stats', () => ({ body: { ...SAMPLE_STATISTICS, replica } }))
  expect(await run('export', file)).toMatchObject(TOO_OLD)
  expect((await run('export', file, '--replica')).code).toBe(0)
  replica = undefined
  expect((await run('export', file)).code).toBe(0)
  expect(await readFile(file)).toEqual(SAMPLE_TAR)
})
