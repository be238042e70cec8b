import { expect, test } from 'vitest'
import { silentLog } from '../../../src/base/log.ts'
import { ServiceDiscoveryClient } from '../../../src/server/upstream/registry/discovery.ts'
import { parseHostname } from '../../../src/terraform/protocol/hostname.ts'
import { MemoryOriginClient } from './memory-origin-client.ts'
import {
  catchMirrorError,
  createTestOriginClient,
  metadataRequest,
  startRecordingServer,
  TEST_ORIGIN_HOST,
} from './origin-fixture.ts'

const WELL_KNOWN = 'https://registry.acme.example/.well-known/terraform.json'
const url = `https://${TEST_ORIGIN_HOST}/doc`

test('setting the clock back does not prolong a rate limit pause', async () => {
  let nowMs = 100_000_000
  await using server = await startRecordingServer((_request, response) => {
    if (server.requests.length === 1) response.writeHead(429, { 'retry-after': '30' }).end()
    else response.end('{}')
  })
  await using client = await createTestOriginClient(server, { now: () => nowMs })
  expect((await catchMirrorError(client.fetchMetadata(metadataRequest(url)))).code).toBe('UPSTREAM_RATE_LIMITED')
  nowMs -= 3_600_000
  expect((await client.fetchMetadata(metadataRequest(url))).status).toBe(200)
})

test('a clock that is set back does not keep an old discovery document in use', async () => {
  let nowMs = 100_000_000
  const client = new MemoryOriginClient().on(WELL_KNOWN, { body: { 'providers.v1': '/old/' } })
  const store = { get: async () => undefined, set: async () => undefined }
  const hostname = parseHostname('registry.acme.example')
  const options = { hostname, client, store, overrides: {}, freshForMs: 1_000, graceMs: 1_000, log: silentLog() }
  const discovery = new ServiceDiscoveryClient({ url: undefined, ...options, now: () => nowMs })
  const discover = () => discovery.serviceBase('providers.v1', { signal: AbortSignal.timeout(20_000), hops: [] })
  expect((await discover()).url.pathname).toBe('/old/')
  nowMs += 2_000
  client.on(WELL_KNOWN, { status: 403, body: '' })
  expect((await discover()).url.pathname).toBe('/old/')
  nowMs -= 3_600_000
  client.on(WELL_KNOWN, { body: { 'providers.v1': '/new/' } })
  expect((await discover()).url.pathname).toBe('/new/')
})
