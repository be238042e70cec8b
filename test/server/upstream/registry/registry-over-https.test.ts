import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { isMirrorError } from '../../../../src/base/errors.ts'
import { silentLog } from '../../../../src/base/log.ts'
import { createOriginClient } from '../../../../src/server/upstream/http/origin-client.ts'
import type { OriginClient } from '../../../../src/server/upstream/http-client.ts'
import { ServiceDiscoveryClient } from '../../../../src/server/upstream/registry/discovery.ts'
import { RegistryProviderUpstream } from '../../../../src/server/upstream/registry/registry-provider-upstream.ts'
import { type Hostname, parseHostname } from '../../../../src/terraform/protocol/hostname.ts'
import { formatPlatform, parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { parseProviderAddressText } from '../../../../src/terraform/protocol/provider-address.ts'
import type { OriginPlatformMetadataResult } from '../../../../src/terraform/protocol/unverified-release.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'

/* Discovery and registry with the real client over real sockets. */

const HOST = parseHostname('registry.example.test')
const ADDRESS = parseProviderAddressText('registry.example.test/acme/widget')
const PLATFORMS = ['linux_amd64', 'linux_arm64', 'darwin_arm64', 'windows_amd64']

let origin: TestOrigin
const clients: OriginClient[] = []

beforeAll(async () => {
  origin = await startOrigin()
  await origin.publish({ provider: 'acme/widget', version: '1.0.0', platforms: [...PLATFORMS, 'openbsd_amd64'] })
})
afterEach(async () => {
  origin.reset()
  await Promise.all(clients.splice(0).map((client) => client.close()))
})
afterAll(() => origin[Symbol.asyncDispose]())

function connect(hostname: Hostname = HOST) {
  const client = createOriginClient({
    hostname,
    address: { host: '127.0.0.1', port: origin.port },
    allowHttp: false,
    allowPrivateAddresses: false,
    ca: [origin.caPem],
    hosts: new Map(),
    userAgent: 'test',
    terraformVersion: '1.11.4',
    instanceId: 'mirror-a',
    connectTimeoutMs: 2000,
    idleTimeoutMs: 5000,
    metadataTimeoutMs: 8_000,
    minBytesPerSecond: 0,
    retries: 0,
    concurrency: 32,
    observer: { sending() {}, responded() {}, received() {}, retried() {} },
    log: silentLog(),
  })
  clients.push(client)
  const store = { get: async () => undefined, set: async () => {} }
  const options = { hostname, client, overrides: {}, store, freshForMs: 60_000, graceMs: 1500 }
  const discovery = new ServiceDiscoveryClient({ url: undefined, ...options, now: Date.now, log: silentLog() })
  return { discovery, upstream: new RegistryProviderUpstream({ hostname, client, discovery, maxArchiveBytes: 1e9 }) }
}

function request() {
  return { signal: AbortSignal.timeout(20_000), hops: [] }
}

function query(platforms: readonly string[], softDeadline = AbortSignal.timeout(15_000)) {
  return {
    address: ADDRESS,
    spelling: '1.0.0',
    platforms: platforms.map(parsePlatform),
    includeUnlistedPlatforms: true,
    softDeadline,
  }
}

function name(metadata: OriginPlatformMetadataResult): string {
  return `${formatPlatform(metadata.platform)} ${metadata.kind}`
}

test.each([
  [3, undefined],
  [4, 'UPSTREAM_INVALID'],
])('service discovery follows at most three redirects: %i redirects give the error %s', async (redirects, code) => {
  const { discovery } = connect()
  let step = 0
  const redirect = () => `/.well-known/terraform.json?step=${++step}`
  origin.fault({ kind: 'discovery', times: redirects }, { redirect })
  const found = discovery.serviceBase('providers.v1', request()).then(
    ({ url }) => url.href,
    (error: unknown) => (isMirrorError(error) ? error.code : error),
  )
  expect(await found).toBe(code ?? 'https://registry.example.test/v1/providers/')
})

test('versions, a release with a platform listed only in SHA256SUMS, and an archive are fetched over HTTPS', async () => {
  const { upstream } = connect()
  const { versions } = await upstream.versions(ADDRESS, request())
  expect(versions.map(({ spelling }) => spelling)).toEqual(['1.0.0'])

  const metadata = await upstream.release(query([...PLATFORMS, 'plan9_386']), request())
  const published = PLATFORMS.map((platform) => `${platform} published`)
  expect(metadata.platforms.map(name)).toEqual([...published, 'plan9_386 absent', 'openbsd_amd64 published'])
  expect(metadata.checksums).toHaveLength(1)
  expect(Buffer.isBuffer(metadata.checksums[0]?.sums) && Buffer.isBuffer(metadata.checksums[0]?.signature)).toBe(true)
  expect([origin.count('discovery'), origin.count('sums'), origin.count('signature')]).toEqual([1, 1, 1])

  const [first] = metadata.platforms
  if (first?.kind !== 'published') throw new Error('not published')
  const chunks: Buffer[] = []
  for await (const chunk of await upstream.openArchive(first, request())) {
    if (chunk.kind === 'bytes') chunks.push(chunk.bytes)
  }
  expect(Buffer.concat(chunks).subarray(0, 2).toString()).toBe('PK')
})

test('after the soft deadline, a release is returned without waiting for a hanging platform', async () => {
  const { upstream } = connect()
  const softDeadline = new AbortController()
  origin.fault({ kind: 'download', platform: 'darwin_arm64' }, { hang: true })
  const fetching = upstream.release(query(PLATFORMS, softDeadline.signal), request())
  await origin.until(() => origin.count('signature') === 1 && origin.inFlight === 1)
  softDeadline.abort()
  const { platforms, checksums } = await fetching
  // Responses that are still in transit at the soft deadline may count as missing too.
  const failed = platforms.flatMap((metadata) =>
    metadata.kind === 'failed' ? [[formatPlatform(metadata.platform), metadata.error.code]] : [],
  )
  expect(failed).toContainEqual(['darwin_arm64', 'UPSTREAM_TIMEOUT'])
  expect(failed.every(([, code]) => code === 'UPSTREAM_TIMEOUT')).toBe(true)
  expect(platforms.some((metadata) => metadata.kind === 'published')).toBe(true)
  expect(checksums).toMatchObject([{ sums: expect.any(Buffer), signature: expect.any(Buffer) }])
  await origin.until(() => origin.inFlight === 0)
})
