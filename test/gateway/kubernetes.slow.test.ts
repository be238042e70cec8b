import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { expect, test } from 'vitest'
import { createLog, silentLog } from '../../src/base/log.ts'
import { KubeApiClient } from '../../src/gateway/kubernetes/api-client.ts'
import { KubeReflector } from '../../src/gateway/kubernetes/reflector.ts'
import { KubeWatchCache, type KubeWatchCacheReader } from '../../src/gateway/kubernetes/watch-cache.ts'
import { KubeWriteQueue } from '../../src/gateway/kubernetes/write-queue.ts'

/** A fake API server whose responses the test controls, for cases that are rare or slow with a real one. */

async function startApi() {
  const waiting: ServerResponse[] = []
  const server = createServer((_, response) => waiting.push(response)).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const client = new KubeApiClient({ server: url, namespace: '', tls: {}, readToken: async () => undefined })
  return {
    client,
    log: silentLog(),
    onChange() {},
    async next(expected: string): Promise<ServerResponse> {
      await expect.poll(() => waiting.length).toBeGreaterThan(0)
      expect(waiting[0]?.req.url).toContain(expected)
      return waiting.shift() as ServerResponse
    },
    async respond(expected: string, status: number, ...lines: object[]): Promise<void> {
      const response = await this.next(expected)
      response.writeHead(status).end(lines.map((line) => `${JSON.stringify(line)}\n`).join(''))
    },
    async [Symbol.asyncDispose]() {
      await client[Symbol.asyncDispose]()
      server.close().closeAllConnections()
    },
  }
}

const item = (name: string, resourceVersion = '1') => ({ metadata: { name, resourceVersion } })
const page = (name: string, next = '') => ({ metadata: { resourceVersion: '5', continue: next }, items: [item(name)] })

test('a Kubernetes reflector lists in pages, resumes from a bookmark, and relists after 410', async () => {
  await using api = await startApi()
  using reflector = new KubeReflector({ path: '/things' }, api)
  const keys = () => [...(reflector.objects?.keys() ?? [])]
  await api.respond('limit=', 200, page('a', 'more'))
  await api.respond('continue=more', 200, page('b'))
  await api.respond(
    'resourceVersion=5',
    200,
    { type: 'ADDED', object: item('c', '6') },
    { type: 'DELETED', object: item('b', '7') },
    { type: 'BOOKMARK', object: item('', '90') },
  )
  await api.respond('resourceVersion=90', 200, { type: 'ERROR', object: { code: 410 } })
  await api.respond('limit=', 500)
  expect(keys()).toEqual(['/a', '/c'])
  await api.respond('limit=', 200, page('d'))
  await expect.poll(keys).toEqual(['/d'])
})

test('a Kubernetes list that is denied with 403 is never treated as empty', async () => {
  await using api = await startApi()
  using watches = new KubeWatchCache(api)
  const read = () => watches.read(async (reader) => reader.list({ path: '/things' }))
  await read()
  await api.respond('limit=', 403)
  await api.next('limit=')
  expect(await read()).toBeUndefined()
})

test('a watched Secret stays cached through a brief 403, and its watch stops when it is unused', async () => {
  await using api = await startApi()
  using watches = new KubeWatchCache(api)
  const find = async (reader: KubeWatchCacheReader) => reader.find({ path: '/secrets', name: 'a' })
  expect(await watches.read(find)).toBeUndefined()
  await api.respond('fieldSelector=metadata.name%3Da', 200, page('a'))
  await api.respond('watch=true', 403)
  const list = await api.next('limit=')
  expect((await watches.read(find))?.result).toEqual(item('a'))
  list.end(JSON.stringify(page('a')))
  const closed = once(await api.next('watch=true'), 'close')
  await watches.read(async () => undefined)
  await closed
})

test('a failed Kubernetes write is retried only after a backoff', async () => {
  await using api = await startApi()
  using writer = new KubeWriteQueue(api.client, api.log)
  const want = (resourceVersion: string) =>
    writer.replace([{ id: 'a', method: 'PATCH', path: '/a', body: { resourceVersion } }])
  const start = performance.now()
  want('1')
  await api.respond('/a', 500)
  want('2')
  await api.respond('/a', 200, {})
  expect(performance.now() - start).toBeGreaterThan(900)
})

test.each([
  ['the header Retry-After', 429, { 'retry-after': '1' }, {}],
  ['an error in the watch', 200, {}, { type: 'ERROR', object: { code: 429, details: { retryAfterSeconds: 1 } } }],
])('a Kubernetes reflector honors the retry delay from %s', async (_, status, headers, body) => {
  await using api = await startApi()
  using _reflector = new KubeReflector({ path: '/things' }, api)
  await api.respond('limit=', 200, page('a'))
  const watch = await api.next('watch=true')
  const start = performance.now()
  watch.writeHead(status, headers).end(`${JSON.stringify(body)}\n`)
  await api.next('limit=')
  expect(performance.now() - start).toBeGreaterThanOrEqual(1000)
})

test('a Retry-After response delays all Kubernetes writes', async () => {
  await using api = await startApi()
  const failed = Promise.withResolvers<void>()
  using writer = new KubeWriteQueue(
    api.client,
    createLog({ level: 'warn', format: 'json' }, { write: () => failed.resolve() }),
  )
  writer.replace([{ id: 'a', method: 'PATCH', path: '/a', body: {} }])
  const response = await api.next('/a')
  const start = performance.now()
  response.writeHead(429, { 'retry-after': '1' }).end()
  await failed.promise
  writer.replace([{ id: 'b', method: 'PATCH', path: '/b', body: {} }])
  await api.next('/b')
  expect(performance.now() - start).toBeGreaterThanOrEqual(1000)
})
