import { hash } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { inspect } from 'node:util'
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import { parseHostPort } from '../../../../../src/base/net/host-port.ts'
import { isWithdrawalError } from '../../../../../src/server/mirror/only-copies.ts'
import { LfsClient } from '../../../../../src/server/upstream/git/lfs/lfs-client.ts'
import type { OriginClientOptions } from '../../../../../src/server/upstream/http/origin-client.ts'
import { createTempDirectory } from '../../../store/temp-directory.ts'
import {
  catchMirrorError,
  createTestOriginClient,
  type RecordingHttpServer,
  startRecordingServer,
  TEST_ORIGIN_HOST,
} from '../../origin-fixture.ts'

const SITE = `https://${TEST_ORIGIN_HOST}`
const TOKEN = 'planted-token'
const BASIC = `Basic ${btoa(`x-access-token:${TOKEN}`)}`
const WITH_TOKEN = { hosts: new Map([[TEST_ORIGIN_HOST, { token: TOKEN }]]) }
const CONTENT = 'the file'
const LAST_RESORT = 'do without it'

type Handler = (request: IncomingMessage, response: ServerResponse) => boolean | ServerResponse | undefined

let server: RecordingHttpServer
/** Another host, at a private address. */
let store: RecordingHttpServer
let contents: Map<string, string>
let batches: number[]
let maxBatch: number
/** Adds to the batch response's entry for an object. */
let describeObject: (oid: string) => object
/** Returns something truthy if it has responded. */
let intercept: Handler

async function respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
  if (intercept(request, response)) return
  if (request.method === 'GET') {
    response.setHeader('content-type', 'text/plain')
    return void response.end(contents.get(/\w{64}/.exec(request.url ?? '')?.[0] ?? ''))
  }
  const { objects } = (await json(request)) as { objects: { oid: string }[] }
  batches.push(objects.length)
  if (objects.length > maxBatch) return void response.writeHead(413).end()
  response.end(JSON.stringify({ objects: objects.map(({ oid }) => ({ oid, ...describeObject(oid) })) }))
}

const linkTo = (href: string, header?: object) => ({ actions: { download: { href, header } } })
const storeUrl = () => `https://127.0.0.1:${store.port}`
const listLogins = ({ requests }: RecordingHttpServer) => requests.map(({ headers }) => headers.authorization)

beforeAll(async () => {
  server = await startRecordingServer(respond)
  store = await startRecordingServer(respond)
})
afterAll(() => Promise.all([server, store].map((each) => each[Symbol.asyncDispose]())))
beforeEach(() => {
  server.requests.length = 0
  store.requests.length = 0
  batches = []
  maxBatch = 100
  describeObject = (oid) => linkTo(`${SITE}/${oid}`)
  intercept = () => false
})

async function download(texts = [CONTENT], options: Partial<OriginClientOptions> = {}): Promise<string[]> {
  contents = new Map(texts.map((text) => [hash('sha256', text), text]))
  await using directory = await createTempDirectory()
  await using client = await createTestOriginClient(server, { allowPrivateAddresses: true, retries: 0, ...options })
  const downloads = [...contents].map(([oid, { length }]) => ({
    oid,
    size: length,
    name: 'code.zip',
    file: join(directory.path, oid),
  }))
  const endpoint = { url: new URL(`${SITE}/lfs/objects/batch`), login: undefined }
  const parts = { client, credentials: options.hosts ?? new Map(), signal: AbortSignal.timeout(60_000) }
  await new LfsClient(endpoint, { ...parts, lastResort: LAST_RESORT }).download(downloads)
  return await Promise.all(downloads.map(({ file }) => readFile(file, 'utf8')))
}

test('objects arrive in batches of at most 100, even if they look like web pages', async () => {
  const texts = Array.from({ length: 101 }, (_, index) => `<html>${index}`)
  expect(await download(texts)).toEqual(texts)
  expect(batches).toEqual([100, 1])
  const type = 'application/vnd.git-lfs+json'
  expect(server.requests[0]?.headers).toMatchObject({ accept: type, 'content-type': type })
})

test('a batch that the server finds too large is halved, down to one object', async () => {
  const texts = ['a', 'b', 'c', 'd', 'e']
  maxBatch = 2
  expect(await download(texts)).toEqual(texts)
  expect(batches).toEqual([5, 3, 2, 1, 2])
  maxBatch = 0
  await expect(download(texts)).rejects.toThrow('status 413')
})

test.each([
  ['acme', BASIC],
  ['acme:own', `Basic ${btoa('acme:own')}`],
])('a link with the user %s is followed', async (user, login) => {
  describeObject = (oid) => linkTo(`https://${user}@${TEST_ORIGIN_HOST}/${oid}`)
  expect(await download([CONTENT], WITH_TOKEN)).toEqual([CONTENT])
  expect(listLogins(server)).toEqual([BASIC, login])
})

test.each([
  ['a password', BASIC, [BASIC]],
  ['a bearer token', `Bearer ${TOKEN}`, [BASIC, `Bearer ${TOKEN}`]],
  ['no login', undefined, [BASIC, `Bearer ${TOKEN}`, undefined]],
])('a server that accepts only %s gets it, also for the download', async (_, accepted, tried) => {
  intercept = ({ headers }, response) => headers.authorization !== accepted && response.writeHead(401).end()
  await download([CONTENT], WITH_TOKEN)
  expect(listLogins(server)).toEqual([...tried, accepted])
})

test("a link to another host does not get the server's login", async () => {
  describeObject = (oid) => linkTo(`${storeUrl()}/${oid}`)
  await download([CONTENT], WITH_TOKEN)
  expect(listLogins(store)).toEqual([undefined])
})

test("a link's headers replace the login, cannot disturb the request, and do not follow a redirect", async () => {
  const header = { Authorization: 'RemoteAuth ticket', 'X-Key': 'key', Host: 'other.test', 'Content-Length': '9' }
  describeObject = (oid) => linkTo(`${SITE}/moved/${oid}`, header)
  intercept = ({ url = '' }, response) =>
    url.startsWith('/moved') && response.writeHead(302, { location: url.replace('/moved', storeUrl()) }).end()
  expect(await download([CONTENT], WITH_TOKEN)).toEqual([CONTENT])
  const expected = { authorization: 'RemoteAuth ticket', 'x-key': 'key', host: TEST_ORIGIN_HOST }
  expect(server.requests[1]?.headers).toMatchObject(expected)
  expect(store.requests.map(({ headers }) => headers.authorization ?? headers['x-key'])).toEqual([undefined])
})

test('a batch follows a redirect, and leaves its login behind', async () => {
  intercept = ({ url }, response) =>
    url === '/lfs/objects/batch' && response.writeHead(307, { location: `${storeUrl()}/renamed` }).end()
  expect(await download([CONTENT], WITH_TOKEN)).toEqual([CONTENT])
  expect(listLogins(store)).toEqual([undefined])
})

test('a link to a private address is rejected before any request', async () => {
  describeObject = (oid) => linkTo(`${storeUrl()}/${oid}`)
  const error = await catchMirrorError(download([CONTENT], { allowPrivateAddresses: false }))
  expect([error.code, store.requests]).toEqual(['UPSTREAM_REFUSED', []])
})

test('a link to a host that allowedHosts does not name is rejected before any request', async () => {
  describeObject = (oid) => linkTo(`${storeUrl()}/${oid}`)
  const error = await catchMirrorError(download([CONTENT], { allowedHosts: [] }))
  expect([error.code, store.requests]).toEqual(['UPSTREAM_REFUSED', []])
})

test('a link without TLS is rejected before any request', async () => {
  await using plain = await startRecordingServer(respond, { http: true })
  describeObject = (oid) => linkTo(`http://127.0.0.1:${plain.port}/${oid}`)
  const error = await catchMirrorError(download([CONTENT]))
  expect([error.code, plain.requests]).toEqual(['UPSTREAM_REFUSED', []])
})

test('an expired link is replaced with a new one', async () => {
  describeObject = (oid) => linkTo(`${SITE}/${oid}?issue=${batches.length}`)
  intercept = ({ url }, response) => url?.endsWith('issue=1') && response.writeHead(403).end()
  expect(await download()).toEqual([CONTENT])
})

test.each(['POST', 'GET'])('a %s is retried after an outage', async (failing) => {
  let left = 1
  intercept = ({ method }, response) => method === failing && left-- > 0 && response.writeHead(503).end()
  expect(await download([CONTENT], { retries: 1 })).toEqual([CONTENT])
})

const onMethod =
  (wanted: string, status: number, body = ''): Handler =>
  ({ method }, response) =>
    method === wanted && response.writeHead(status, { 'content-type': 'application/json' }).end(body)
const batchOf = (entry: object) =>
  onMethod('POST', 200, JSON.stringify({ objects: [{ oid: hash('sha256', CONTENT), ...entry }] }))

test.each<[string, Handler, string, string]>([
  ['a server without Git LFS', onMethod('POST', 404), 'UPSTREAM_INVALID', 'git lfs push'],
  [
    'a missing object',
    batchOf({ error: { code: 404, message: 'No such object' } }),
    'UPSTREAM_INVALID',
    'No such object',
  ],
  ['a dead link', onMethod('GET', 404), 'UPSTREAM_INVALID', 'git lfs push'],
  ['a denial', onMethod('POST', 401), 'UPSTREAM_STATUS', `hosts.${TEST_ORIGIN_HOST}.token`],
  ['a used-up quota', onMethod('POST', 403, '{"message":"over quota"}'), 'UPSTREAM_STATUS', 'over quota'],
  ['an outage', onMethod('POST', 500), 'UPSTREAM_STATUS', 'status 500'],
  ['a web page', onMethod('POST', 200, '<html>'), 'UPSTREAM_INVALID', 'batch API'],
  ['an entry without a link', batchOf({}), 'UPSTREAM_INVALID', 'no link'],
  ['a broken header', batchOf(linkTo(SITE, { a: 'b\r\nc: d' })), 'UPSTREAM_INVALID', 'batch API'],
  ['other bytes', onMethod('GET', 200, 'THE FILE'), 'CHECKSUM_MISMATCH', 'the pointer states'],
  ['too few bytes', onMethod('GET', 200, 'the'), 'UPSTREAM_INVALID', '3 bytes instead of 8'],
  ['too many bytes', onMethod('GET', 200, 'the file and more'), 'UPSTREAM_INVALID', 'size that its pointer states'],
])('%s fails with the name of the file, and never as a withdrawn version', async (_, handler, code, advice) => {
  intercept = handler
  const error = await catchMirrorError(download())
  expect([error.code, isWithdrawalError(error)]).toEqual([code, false])
  expect(error.message).toContain('cannot fetch "code.zip" from Git LFS')
  expect(error.message).toContain(advice)
})

test.each<[string, boolean, Handler]>([
  ['a denial', true, onMethod('POST', 401)],
  ['a used-up quota', true, onMethod('POST', 403)],
  ['a used-up bandwidth', true, onMethod('POST', 509)],
  ['a missing object', true, batchOf({ error: { code: 404 } })],
  ['other bytes', true, onMethod('GET', 200, 'THE FILE')],
  ['a link that the mirror must not follow', true, batchOf(linkTo(`http://${TEST_ORIGIN_HOST}/`))],
  ['an outage of the server', false, onMethod('POST', 503)],
  ['an outage of a link', false, onMethod('GET', 500)],
  ['a limited object', false, batchOf({ error: { code: 429 } })],
  ['a web page', false, onMethod('POST', 200, '<html>')],
  ['a lost connection', false, (_, response) => response.destroy()],
])('the error for %s offers the last resort: %s', async (_, isOffered, handler) => {
  intercept = handler
  const { message } = await catchMirrorError(download())
  expect(message.endsWith(LAST_RESORT), message).toBe(isOffered)
})

test('a used-up quota is reported as such, even if the server rejects another form of the login', async () => {
  intercept = (request, response) =>
    onMethod('POST', request.headers.authorization === BASIC ? 401 : 403, '{"message":"over quota"}')(request, response)
  const { message } = await catchMirrorError(download([CONTENT], WITH_TOKEN))
  expect(message).toMatch(new RegExp(`status 403: over quota; ${LAST_RESORT}$`))
})

test('a used-up quota does not blame a withheld login', async () => {
  intercept = onMethod('POST', 403, '{"message":"over quota"}')
  const hosts = new Map([[parseHostPort(TEST_ORIGIN_HOST), { token: TOKEN }]])
  const withheld = { hosts, setting: '', remedy: '', note: '; a login is withheld' }
  const { message } = await catchMirrorError(download([CONTENT], { withheld }))
  expect(message).toMatch(new RegExp(`status 403: over quota; ${LAST_RESORT}$`))
})

test.each([
  ['POST', 401],
  ['POST', 500],
  ['GET', 403],
  ['GET', 500],
])('an error has no secret if a %s gets status %i with an echo', async (failing, status) => {
  describeObject = (oid) => linkTo(`${SITE}/${oid}?key=planted-link`, { Authorization: 'RemoteAuth planted-ticket' })
  intercept = (request, response) => {
    const message = `echo ${request.url} ${request.headers.authorization}`
    return onMethod(failing, status, JSON.stringify({ message }))(request, response)
  }
  const shown = inspect(await catchMirrorError(download([CONTENT], WITH_TOKEN)), { depth: 9 })
  expect(shown).toContain('echo')
  expect(shown).not.toMatch(new RegExp(`planted|${BASIC.slice(6, -2)}`))
})
