import { once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import { PassThrough } from 'node:stream'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { GitRequestBodyReader } from '../../../src/server/http/requests/git-request-body.ts'
import { type InProcessTestMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin } from '../../fixtures/origin/origin.ts'
import { getTestToken, SHARED_REGISTRY_HOST } from '../access/two-teams.ts'

const MIB = 1024 * 1024
const CHUNKED = { 'transfer-encoding': 'chunked' }
const opened = new AsyncDisposableStack()
let mirror: InProcessTestMirror

beforeAll(async () => {
  const config = {
    listen: { port: 0, tls: 'off' },
    admin: { token: getTestToken('main') },
    git: { [SHARED_REGISTRY_HOST]: { include: ['acme/*'] } },
  }
  mirror = opened.use(await startMirror({ origin: opened.use(await startOrigin()), config }))
})
afterAll(() => opened.disposeAsync())

/** Sends the start of a body, and returns the status and text of the response. It does not end the request. */
async function startPost(url: URL, headers: Record<string, string | number>, start: string): Promise<string> {
  const options = { method: 'POST', host: '127.0.0.1', headers: { origin: url.origin, host: url.host, ...headers } }
  const post = request(url, options).on('error', () => undefined)
  onTestFinished(() => void post.destroy())
  post.write(start)
  const [response] = (await once(post, 'response')) as [IncomingMessage]
  return `${response.statusCode} ${await text(response)}`
}

test('a sign-in form may have 8 KiB', async () => {
  const form = `token=${getTestToken('main')}&padding=`.padEnd(8_192, 'x')
  const url = new URL('console/sign-in', mirror.adminUrl)
  expect(await startPost(url, { 'content-length': form.length }, form)).toMatch(/^303 /)
})

const UPLOAD_PACK = `git/${SHARED_REGISTRY_HOST}/acme/net.git/git-upload-pack`

test.for([
  ['a chunked sign-in form', 'adminUrl', 'console/sign-in', CHUNKED, 8_193, /^400 .*too large/s],
  ['a longer sign-in form', 'adminUrl', 'console/sign-in', { 'content-length': 8_193 }, 1, /^400 .*too large/s],
  ['a chunked console form', 'adminUrl', 'console/warm', CHUNKED, 1, /^401 /],
  ['a console form with a length', 'adminUrl', 'console/warm', { 'content-length': MIB }, 1, /^401 /],
  ['a chunked import', 'adminUrl', 'admin/api/v1/import', CHUNKED, 1, /^401 /],
  ['a chunked git request over 16 MiB', 'url', UPLOAD_PACK, CHUNKED, 16 * MIB + 1, /^400 .*16 MiB/],
  ['a git request that announces over 16 MiB', 'url', UPLOAD_PACK, { 'content-length': 17 * MIB }, 1, /^400 .*16 MiB/],
  ['any other chunked body on the public listener', 'url', 'sign-in', CHUNKED, 1, /^405 /],
] as const)(
  'without credentials, %s is rejected before it ends',
  async ([, listener, path, headers, bytes, response]) => {
    expect(await startPost(new URL(path, mirror[listener]), headers, 'x'.repeat(bytes))).toMatch(response)
  },
)

test('a stalled git request holds its memory for a minute, and another request waits 20 seconds for it', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  onTestFinished(() => void vi.useRealTimers())
  const reader = new GitRequestBodyReader()
  const outcomes: string[] = []
  const startLargeRequest = () => {
    const body = Object.assign(new PassThrough(), { headers: {} })
    body.write(Buffer.alloc(MIB))
    reader.read(body as unknown as IncomingMessage).then(
      () => outcomes.push('read'),
      ({ code }) => outcomes.push(code),
    )
    return body
  }
  const outcomesWithin = async (ms: number) => {
    await vi.advanceTimersByTimeAsync(ms)
    return outcomes.splice(0)
  }
  // Two requests of unknown length take all the memory.
  startLargeRequest()
  startLargeRequest()
  startLargeRequest().end()
  expect(await outcomesWithin(19_999)).toEqual([])
  expect(await outcomesWithin(1)).toEqual(['OVERLOADED'])
  expect(await outcomesWithin(39_999)).toEqual([])
  expect(await outcomesWithin(1)).toEqual(['REQUEST_INVALID', 'REQUEST_INVALID'])
  // A complete request keeps only the memory that it needs.
  for (let count = 0; count < 3; count++) startLargeRequest().end()
  expect(await outcomesWithin(0)).toEqual(['read', 'read', 'read'])
})
