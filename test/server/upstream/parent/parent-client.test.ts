import { execFile } from 'node:child_process'
import { EventEmitter, once } from 'node:events'
import type { ServerResponse } from 'node:http'
import { promisify } from 'node:util'
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import { toErrorResponse } from '../../../../src/server/http/responses/error-response.ts'
import { GitFailed } from '../../../../src/server/upstream/git/git-command.ts'
import { translateGitError } from '../../../../src/server/upstream/git/git-failure.ts'
import { ParentMirrorClient } from '../../../../src/server/upstream/parent/parent-client.ts'
import { hasPrograms } from '../../../prerequisites.ts'
import { BASE_ENV } from '../../../programs.ts'
import {
  archiveRequest,
  createTestOriginClient,
  startRecordingServer,
  TEST_ORIGIN_HOST,
  type TestRequestHandler,
} from '../origin-fixture.ts'

const PARENT_URL = `https://${TEST_ORIGIN_HOST}/`
const TIMES = { ageMs: 0, graceMs: 1_500, maxMs: 7_000 }
const HOUR_MS = 3_600_000
const never = () => new Promise<void>(() => {})

/** A parent that responds only when the test does. Timers run only when the test advances them. */
async function startParent() {
  const opened = new AsyncDisposableStack()
  onTestFinished(() => opened.disposeAsync())
  const arrivals = new EventEmitter()
  const server = opened.use(await startRecordingServer((_, response) => arrivals.emit('request', response)))
  const limits = { idleTimeoutMs: HOUR_MS, connectTimeoutMs: HOUR_MS, metadataTimeoutMs: HOUR_MS }
  const client = opened.use(await createTestOriginClient(server, limits))
  const nextRequest = async (): Promise<ServerResponse> => (await once(arrivals, 'request'))[0]
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  return { parent: new ParentMirrorClient(PARENT_URL, client, undefined), nextRequest }
}

/** The result of `work` once `ms` have passed. */
async function after<T>(ms: number, work: Promise<T>): Promise<T | 'waiting'> {
  await vi.advanceTimersByTimeAsync(ms)
  return await Promise.race([work, 'waiting' as const])
}

afterEach(() => void vi.useRealTimers())

test('a silent parent gets only the grace period, and counts as hanging until its late response', async () => {
  const { parent, nextRequest } = await startParent()
  const [probe, wait] = [nextRequest(), parent.waitFor(never(), TIMES)]
  expect(await after(300, wait)).toBe('waiting')
  const response = await probe
  expect(await after(1_199, wait)).toBe('waiting')
  expect(await after(1, wait)).toBe(false)
  expect(parent.isHanging).toBe(true)
  expect(await after(200, parent.waitFor(never(), { ...TIMES, graceMs: 0 }))).toBe(false)
  vi.useRealTimers()
  response.end('{}')
  await expect.poll(() => parent.isHanging).toBe(false)
})

test('a parent that responds to the probe gets more time for its slow origin, up to the limit', async () => {
  const { parent, nextRequest } = await startParent()
  const probed = vi.spyOn(parent, 'get')
  const list = Promise.withResolvers<void>()
  const [probe, slow, stuck] = [nextRequest(), parent.waitFor(list.promise, TIMES), parent.waitFor(never(), TIMES)]
  await vi.advanceTimersByTimeAsync(299)
  expect(probed).not.toHaveBeenCalled()
  await vi.advanceTimersByTimeAsync(1)
  expect(probed).toHaveBeenCalledOnce()
  ;(await probe).end('{}')
  await probed.mock.results[0]?.value
  expect(await after(6_699, slow)).toBe('waiting')
  list.resolve()
  expect([await slow, await after(1, stuck), parent.isHanging]).toEqual([true, false, false])
})

test("the wait for the parent's download ends after 15 minutes, even during an attempt", async () => {
  const { parent, nextRequest } = await startParent()
  const download = parent.openArchive(archiveRequest(`${PARENT_URL}a.zip`, { ms: HOUR_MS })).catch(String)
  await nextRequest()
  expect(await after(15 * 60_000 - 1, download)).toBe('waiting')
  await vi.advanceTimersByTimeAsync(1)
  expect(await download).toContain('did not finish its download within 15 minutes')
})

test('that limit does not cut off an archive that is already arriving', async () => {
  const { parent, nextRequest } = await startParent()
  const download = parent.openArchive(archiveRequest(`${PARENT_URL}a.zip`, { ms: HOUR_MS }))
  const response = await nextRequest()
  response.flushHeaders()
  const archive = await download
  await vi.advanceTimersByTimeAsync(15 * 60_000)
  response.end('PK')
  expect(await Array.fromAsync(archive)).toEqual([{ kind: 'bytes', bytes: Buffer.from('PK') }])
})

describe.runIf(hasPrograms('git')).concurrent.for(['an archive', 'a repository'])('a 504 for %s', (item) => {
  const isGit = item === 'a repository'
  const timeout = new MirrorError('UPSTREAM_TIMEOUT', 'the origin is stuck', {})
  const fromProxy = (type: string, body: string) => ({ headers: { 'Content-Type': type }, body })

  /** The number of downloads that the sidecar starts, if the first gets `reply` and the second is denied. */
  async function countDownloads({ headers, body }: { headers: Record<string, string>; body: string }): Promise<number> {
    let downloads = 0
    const respond: TestRequestHandler = (request, response) => {
      if (!request.url?.startsWith('/item')) response.end('{}')
      else if (downloads === 1) response.writeHead(504, headers).end(body)
      else response.writeHead(403).end()
    }
    await using server = await startRecordingServer(respond)
    await using gitServer = await startRecordingServer(respond, { http: true })
    await using client = await createTestOriginClient(server, { retries: 0 })
    const download = (): Promise<unknown> => {
      downloads++
      if (!isGit) return client.openArchive(archiveRequest(`${PARENT_URL}item.zip`))
      const url = new URL(`http://127.0.0.1:${gitServer.port}/item.git`)
      return promisify(execFile)('git', ['ls-remote', url.href], { env: BASE_ENV }).catch(({ stderr }) =>
        Promise.reject(translateGitError(new GitFailed(stderr), url, undefined)),
      )
    }
    const parent = new ParentMirrorClient(PARENT_URL, client, undefined)
    await parent.awaitDownload(download, new AbortController().signal).catch(() => undefined)
    return downloads
  }

  test("ends the wait if it is the parent's own, whatever its words", async ({ expect }) => {
    expect(await countDownloads(toErrorResponse(timeout, 'id', { printsText: isGit }))).toBe(1)
  })

  test.for([
    fromProxy('text/plain', 'the upstream server did not respond'),
    fromProxy('application/json', '{"message":"the upstream did not respond","request_id":"1"}'),
    fromProxy('text/html', '<h1>504 Gateway Time-out</h1>'),
  ])('does not end the wait if a proxy has sent it: $body', async (reply, { expect }) => {
    expect(await countDownloads(reply)).toBe(2)
  })
})

test.each([401, 404])(
  "the parent's %i for an archive keeps its code, and only a 401 names the token",
  async (status) => {
    await using server = await startRecordingServer((_, response) => void response.writeHead(status).end())
    await using client = await createTestOriginClient(server, { retries: 0 })
    const parent = new ParentMirrorClient(PARENT_URL, client, undefined)
    const error = await parent.openArchive(archiveRequest(`${PARENT_URL}item.zip`)).catch((cause) => cause)
    expect([error.code, error.message.includes('set parent.tokenFile')]).toEqual(['UPSTREAM_STATUS', status === 401])
  },
)
