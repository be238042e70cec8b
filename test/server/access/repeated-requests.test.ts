import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { Agent, get } from 'node:https'
import { text } from 'node:stream/consumers'
import { inspect } from 'node:util'
import { LRUCache } from 'lru-cache'
import { afterAll, beforeAll, beforeEach, describe, expect, test, vi } from 'vitest'
import { ParsedRequest } from '../../../src/server/http/requests/parsed-request.ts'
import { SocketWriteBatch } from '../../../src/server/http/responses/write-batch.ts'
import { OIDC_CLOCK_SKEW_SECONDS } from '../../../src/terraform/protocol/login.ts'
import { type InProcessTestMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import { ManualClock } from '../mirror/parts-fixture.ts'
import { createIdentityConfig, TestJwtSigningKey } from './issuer.ts'
import {
  createTokenConfig,
  fetchDownloadLinks,
  getMetadataPaths,
  getTestToken,
  SHARED_REGISTRY_HOST,
  startTwoTeamsOrigin,
  stripLinkSignature,
  twoTeamsConfig,
  withTestToken,
} from './two-teams.ts'

interface Request {
  readonly path: string
  readonly headers?: Record<string, string>
}

const HOUR_MS = 3_600_000
const NAMESPACE = `${SHARED_REGISTRY_HOST}/red`
const PATHS = getMetadataPaths(NAMESPACE)
const TOKEN = getTestToken('red')

const opened = new AsyncDisposableStack()
const key = new TestJwtSigningKey()
const clock = new ManualClock()
let origin: TestOrigin
let mirror: InProcessTestMirror

beforeAll(async () => {
  clock.nowMs = Date.now()
  origin = opened.use(await startTwoTeamsOrigin())
  key.publishAt(origin)
  mirror = opened.use(await startMirror({ origin, now: clock.now, config: createConfig() }))
})
afterAll(() => opened.disposeAsync())
beforeEach(() => mirror.reload(createConfig()))

/** The red token expires in an hour, like links and JWTs. Lists outlast them all. */
function createConfig({ isRevoked = false } = {}) {
  const expires = new Date(clock.now() + HOUR_MS).toISOString()
  const red = createTokenConfig('red', { policy: 'red', inPath: true, expires, revoked: isRevoked })
  const identities = isRevoked ? [] : [createIdentityConfig(origin)]
  return { ...twoTeamsConfig({ tokens: { red }, identities }), freshness: { versions: '24h' } }
}

function withJwt(claims: object = {}): Pick<Request, 'headers'> {
  const iat = Math.floor(clock.now() / 1_000)
  return { headers: { authorization: `Bearer ${key.jwt({ iat, nbf: iat, exp: iat + 1_800, ...claims })}` } }
}

/** Sends the request on a new connection, because a connection leaves the socket fast path at its first miss. */
async function send({ path, headers }: Request) {
  const agent = new Agent({ keepAlive: true, ca: mirror.caPem })
  using socketWrite = vi.spyOn(SocketWriteBatch.prototype, 'add')
  const [response] = (await once(get(new URL(path, mirror.url), { agent, headers }), 'response')) as [IncomingMessage]
  const body = await text(response).finally(() => agent.destroy())
  const { statusCode: status, headers: { 'x-request-id': requestId } = {} } = response
  return { status, body, requestId, isFromSocket: socketWrite.mock.calls.length > 0 }
}

/** Repeats a request until the socket fast path serves it. */
async function learn(request: Request) {
  for (let each = 0; each < 3; each++) await send(request)
  const response = await send(request)
  expect(response).toMatchObject({ status: 200, isFromSocket: true })
  return response
}

const linkToSums = async (options: Pick<Request, 'headers'>) => ({
  path: (await fetchDownloadLinks(mirror, NAMESPACE, options)).sums,
})
const basic = `Basic ${Buffer.from(`user:${TOKEN}`).toString('base64')}`

describe.each<[string, string, () => Request | Promise<Request>]>([
  ['a bearer token', 'red', () => ({ path: PATHS.versions, ...withTestToken('red') })],
  ['a token as the password', 'red', () => ({ path: PATHS.index, headers: { authorization: basic } })],
  ['a token in the path', 'red', () => ({ path: `/t/${TOKEN}${PATHS.moduleVersions}` })],
  ['a JWT', 'ci', () => ({ path: PATHS.versions, ...withJwt() })],
  ["a token's signed link", 'red', () => linkToSums(withTestToken('red'))],
  ["a JWT's signed link", 'ci', () => linkToSums(withJwt())],
])('a repeated request with %s', (_kind, caller, createRequest) => {
  test("gets the app's response on the socket, and is logged under its caller", async () => {
    const request = await createRequest()
    const { body } = await send(request)
    const repeated = await learn(request)
    expect(repeated.body).toBe(body)
    const findLine = () => mirror.logLines.find(({ requestId }) => requestId === repeated.requestId)
    await expect.poll(findLine).toMatchObject({ status: 200, caller })
    expect(mirror.logText).not.toContain(TOKEN)
  })

  test('is rejected as soon as it is revoked', async () => {
    const request = await createRequest()
    await learn(request)
    await mirror.reload(createConfig({ isRevoked: true }))
    expect([401, 403]).toContain((await send(request)).status)
  })

  test('is rejected as soon as it has expired, although its response is still cached', async () => {
    const request = await createRequest()
    clock.nowMs = findExpiry(request) - 1
    await learn(request)
    clock.advance(1)
    expect([401, 403]).toContain((await send(request)).status)
  })

  test('leaves no secret in a cache', async () => {
    const request = await createRequest()
    const secret = request.headers?.authorization?.split(' ')[1] ?? /~[^/]+|planted[^/]+/.exec(request.path)?.[0] ?? ''
    using cacheWrite = vi.spyOn(LRUCache.prototype, 'set')
    await learn(request)
    const entries = cacheWrite.mock.calls.map(([name, value]) => [name, value])
    expect(entries.some(([, value]) => Object(value).parsed instanceof ParsedRequest)).toBe(true)
    expect(inspect(entries, { depth: 4, maxArrayLength: null, maxStringLength: null })).not.toContain(secret)
  })
})

/** The first millisecond at which the mirror rejects a request that it accepts now. */
function findExpiry(request: Request): number {
  const [, linkExpiry] = /~\w+\.(\d+)\./.exec(request.path) ?? []
  if (linkExpiry !== undefined) return Number(linkExpiry) * 1_000
  const [, claims] = request.headers?.authorization?.split('.') ?? []
  if (claims === undefined) return clock.now() + HOUR_MS
  return (JSON.parse(Buffer.from(claims, 'base64url').toString()).exp + OIDC_CLOCK_SKEW_SECONDS) * 1_000
}

describe('a cached response for a signed link', () => {
  test('is not served without that link, or for the link to another release', async () => {
    const { path } = await linkToSums(withTestToken('red'))
    const other = (await fetchDownloadLinks(mirror, `${SHARED_REGISTRY_HOST}/acme`, withTestToken('red'))).sums
    const [otherLink = ''] = /\/~[^/]+/.exec(other) ?? []
    await learn({ path })
    await learn({ path: other })
    for (let each = 0; each < 3; each++) {
      expect((await send({ path: stripLinkSignature(path) })).status).toBe(401)
      expect((await send({ path: path.replace(/\/~[^/]+/, otherLink) })).status).toBe(403)
    }
  })

  test("does not give the link its owner's cached metadata", async () => {
    const [link = ''] = /\/~[^/]+/.exec((await linkToSums(withTestToken('red'))).path) ?? []
    await learn({ path: PATHS.download, ...withTestToken('red') })
    const path = PATHS.download.replace('/1.0.0/', `/1.0.0${link}/`)
    for (let each = 0; each < 3; each++) expect((await send({ path })).status).toBe(403)
  })
})

test("each holder of an identity's JWTs is logged as itself", async () => {
  for (const subject of ['one', 'two']) {
    const { requestId } = await learn({ path: PATHS.download, ...withJwt({ sub: subject }) })
    await expect.poll(() => mirror.logLines.find((line) => line.requestId === requestId)).toMatchObject({ subject })
  }
})

test.each(['download', 'location'] as const)('a cached %s ends when its links would be signed anew', async (route) => {
  const stepMs = HOUR_MS / 12
  clock.nowMs = Math.ceil(clock.now() / stepMs + 1) * stepMs - 1
  const request = async () => {
    const { body, headers } = await mirror.request(PATHS[route], withTestToken('red'))
    return `${headers['x-terraform-get']} ${body}`
  }
  await fetchDownloadLinks(mirror, NAMESPACE, withTestToken('red'))
  await request()
  const before = await request()
  clock.advance(1)
  expect(await request()).not.toBe(before)
})
