import { readFileSync } from 'node:fs'
import { setImmediate as turn } from 'node:timers/promises'
import { pino } from 'pino'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import { silentLog } from '../../../../src/base/log.ts'
import {
  ServiceDiscoveryClient,
  type ServiceDiscoveryOptions,
} from '../../../../src/server/upstream/registry/discovery.ts'
import type { UpstreamKeyValueStore } from '../../../../src/server/upstream/registry/discovery-cache.ts'
import { parseHostname } from '../../../../src/terraform/protocol/hostname.ts'
import { hasSharedData, sharedData } from '../../../shared-data.ts'
import { createUpstreamError, hangForever, MemoryOriginClient, type StubResponse } from '../memory-origin-client.ts'

const HOST = parseHostname('registry.acme.example')
const WELL_KNOWN = 'https://registry.acme.example/.well-known/terraform.json'
const BASE = 'https://registry.acme.example/v1/providers/'
const GOOD: StubResponse = { body: { 'providers.v1': '/v1/providers/' } }
const FRESH_FOR_MS = 1000

afterEach(() => {
  vi.restoreAllMocks()
})

class MapStore implements UpstreamKeyValueStore {
  readonly entries = new Map<string, string>()
  async get(key: string): Promise<unknown> {
    const text = this.entries.get(key)
    return text === undefined ? undefined : JSON.parse(text)
  }
  async set(key: string, value: unknown): Promise<void> {
    this.entries.set(key, JSON.stringify(value))
  }
}

class Clock {
  at = 1_000_000
  readonly now = () => this.at
}

function setUp(overrides: Partial<ServiceDiscoveryOptions> = {}) {
  const client = new MemoryOriginClient()
  const store = new MapStore()
  const clock = new Clock()
  const logged: Record<string, unknown>[] = []
  const log = pino({ level: 'warn' }, { write: (line: string) => logged.push(JSON.parse(line)) })
  const options = { hostname: HOST, client, overrides: {}, store, freshForMs: FRESH_FOR_MS, graceMs: 30, log }
  const create = (more: Partial<ServiceDiscoveryOptions> = {}) =>
    new ServiceDiscoveryClient({ url: undefined, ...options, now: clock.now, ...overrides, ...more })
  return { client, memory: store, clock, logged, create, discovery: create() }
}

function discoverModules(discovery: ServiceDiscoveryClient) {
  const request = { signal: AbortSignal.timeout(10_000), hops: [] }
  return discovery.serviceBase('modules.v1', request).then(({ url }) => url.href)
}

function discoverProviders(
  discovery: ServiceDiscoveryClient,
  signal = AbortSignal.timeout(10_000),
  hops: readonly string[] = [],
) {
  return discovery.serviceBase('providers.v1', { signal, hops }).then(({ url }) => url.href)
}

/** Fetches the good document once and lets it expire. */
async function setUpExpired() {
  const parts = setUp()
  parts.client.on(WELL_KNOWN, GOOD)
  expect(await discoverProviders(parts.discovery)).toBe(BASE)
  parts.clock.at += FRESH_FOR_MS
  return parts
}

describe('discovery of the module service', () => {
  const MODULES = 'https://registry.acme.example/m/'

  test('the error code for a missing service names the service that was requested', async () => {
    const { client, discovery } = setUp()
    const fields = { upstreamUrl: WELL_KNOWN, upstreamStatus: 404 }
    await expect(discoverModules(discovery)).rejects.toMatchObject({ code: 'NO_MODULE_SERVICE', fields })
    client.on(WELL_KNOWN, GOOD)
    await expect(discoverModules(discovery)).rejects.toMatchObject({ code: 'NO_MODULE_SERVICE' })
    client.on(WELL_KNOWN, { body: { 'modules.v1': '/m/' } })
    expect(await discoverModules(discovery)).toBe(MODULES)
    await expect(discoverProviders(discovery)).rejects.toMatchObject({ code: 'NO_PROVIDER_SERVICE' })
  })

  test('an invalid modules.v1 URL fails only module discovery, and never replaces a valid URL', async () => {
    const { client, discovery, clock } = setUp()
    client.on(WELL_KNOWN, { body: { 'providers.v1': '/v1/providers/', 'modules.v1': 'ftp://registry.acme.example/' } })
    await expect(discoverModules(discovery)).rejects.toMatchObject({ code: 'UPSTREAM_INVALID' })
    expect(await discoverProviders(discovery)).toBe(BASE)
    client.on(WELL_KNOWN, { body: { 'modules.v1': '/m/', 'providers.v1': '/v1/providers/' } })
    expect(await discoverModules(discovery)).toBe(MODULES)
    clock.at += FRESH_FOR_MS
    client.on(WELL_KNOWN, { body: { 'providers.v1': '/v1/providers/', 'modules.v1': 'ftp://registry.acme.example/' } })
    expect(await discoverModules(discovery)).toBe(MODULES)
  })
})

describe('the service discovery request', () => {
  test("goes to the well-known URL with Terraform's limits and the hops, and is not marked as trusted", async () => {
    const { client, discovery } = setUp()
    client.on(WELL_KNOWN, GOOD)
    expect(await discoverProviders(discovery, undefined, ['mirror-a'])).toBe(BASE)
    const expected = { url: WELL_KNOWN, accept: 'application/json', maxBytes: 1024 * 1024, maxRedirects: 3 }
    expect(client.requests).toHaveLength(1)
    expect(client.requests[0]).toMatchObject({ ...expected, hops: ['mirror-a'] })
    expect(client.requests[0]?.trusted).toBeUndefined()
  })

  test("keeps the port of the origin's host name", async () => {
    const { client, create } = setUp()
    client.on('https://registry.acme.example:8443/.well-known/terraform.json', GOOD)
    const discovery = create({ hostname: parseHostname('registry.acme.example:8443') })
    expect(await discoverProviders(discovery)).toBe('https://registry.acme.example:8443/v1/providers/')
  })

  test('follows three redirects, not four', async () => {
    const { client, discovery } = setUp()
    client.on(WELL_KNOWN, { redirect: '/1' })
    client.on('https://registry.acme.example/1', { redirect: '/2' })
    client.on('https://registry.acme.example/2', { redirect: 'https://other.example/x/3' })
    client.on('https://other.example/x/3', GOOD)
    expect(await discoverProviders(discovery)).toBe('https://other.example/v1/providers/')

    const longer = setUp()
    longer.client.on(WELL_KNOWN, { redirect: '/0' })
    longer.client.on('https://registry.acme.example/0', { redirect: '/1' })
    longer.client.on('https://registry.acme.example/1', { redirect: '/2' })
    longer.client.on('https://registry.acme.example/2', { redirect: '/3' })
    longer.client.on('https://registry.acme.example/3', GOOD)
    await expect(discoverProviders(longer.discovery)).rejects.toMatchObject({ code: 'UPSTREAM_INVALID' })
  })

  test('rejects a discovery document over 1 MiB', async () => {
    const { client, discovery } = setUp()
    client.on(WELL_KNOWN, { body: { 'providers.v1': '/', padding: 'x'.repeat(1024 * 1024) } })
    await expect(discoverProviders(discovery)).rejects.toMatchObject({ code: 'UPSTREAM_TOO_LARGE' })
  })
})

describe("a service's base URL", () => {
  test.each([
    ['/v1/providers/', BASE],
    ['v1/providers/', 'https://registry.acme.example/.well-known/v1/providers/'],
    ['https://third.example/tf/', 'https://third.example/tf/'],
    ['https://third.example/tf', 'https://third.example/tf/'],
    ['http://third.example/tf/?token=secret#x', 'http://third.example/tf/'],
  ])('the service URL %s resolves to %s', async (value, expected) => {
    const { client, discovery } = setUp()
    client.on(WELL_KNOWN, { body: { 'providers.v1': value } })
    expect(await discoverProviders(discovery)).toBe(expected)
  })

  test('a relative service URL resolves against the final URL after redirects, and gets a trailing slash', async () => {
    for (const value of ['../api/tf/', '../api/tf']) {
      const { client, discovery } = setUp()
      client.on(WELL_KNOWN, { redirect: 'https://cdn.example/docs/terraform.json' })
      client.on('https://cdn.example/docs/terraform.json', { body: { 'providers.v1': value } })
      expect(await discoverProviders(discovery)).toBe('https://cdn.example/api/tf/')
    }
  })

  test('a configured service URL is used without a discovery request', async () => {
    const { client, create } = setUp()
    const fixed = create({ overrides: { 'providers.v1': 'https://mirror.acme.example/tf' } })
    expect(await discoverProviders(fixed)).toBe('https://mirror.acme.example/tf/')
    expect(await discoverProviders(create({ overrides: { 'providers.v1': '/tf/' } }))).toBe(
      'https://registry.acme.example/tf/',
    )
    expect(client.requests).toHaveLength(0)
    const wrong = create({ overrides: { 'providers.v1': 'https://user:secret@mirror.acme.example/' } })
    await expect(discoverProviders(wrong)).rejects.toMatchObject({ code: 'CONFIGURATION' })
    await expect(discoverProviders(wrong)).rejects.not.toThrow(/secret/)
  })

  test('overriding modules.v1 does not affect the discovery of providers.v1', async () => {
    const { client, create } = setUp()
    client.on(WELL_KNOWN, GOOD)
    expect(await discoverProviders(create({ overrides: { 'modules.v1': 'https://mirror.acme.example/m/' } }))).toBe(
      BASE,
    )
  })
})

describe('a host that is not a registry', () => {
  test.each<[string, StubResponse]>([
    ['a web page', { mediaType: 'text/html', body: '<html></html>' }],
    ['JSON under another media type', { mediaType: 'text/plain', body: { 'providers.v1': '/' } }],
    ['an array', { body: [] }],
    ['trailing data', { body: '{"providers.v1":"/"} x' }],
    ['a URL with user name and password', { body: { 'providers.v1': 'https://user:secret@x.example/' } }],
  ])('a discovery response with %s fails with UPSTREAM_INVALID', async (_name, reply) => {
    const { client, discovery, memory } = setUp()
    client.on(WELL_KNOWN, reply)
    await expect(discoverProviders(discovery)).rejects.toMatchObject({ code: 'UPSTREAM_INVALID' })
    expect(memory.entries.size).toBe(0)
  })

  test.each([401, 403, 418, 204])('a discovery response with status %i fails with UPSTREAM_STATUS', async (status) => {
    const { client, discovery } = setUp()
    client.on(WELL_KNOWN, { status, body: '' })
    const fields = { upstreamStatus: status, upstreamUrl: WELL_KNOWN }
    await expect(discoverProviders(discovery)).rejects.toMatchObject({ code: 'UPSTREAM_STATUS', fields })
  })

  test('a 404 from a host that never had a discovery document means "no services", and is not cached', async () => {
    const { client, discovery } = setUp()
    const expected = { code: 'NO_PROVIDER_SERVICE', message: expect.stringContaining('offers no Terraform services') }
    await expect(discoverProviders(discovery)).rejects.toMatchObject({ ...expected, fields: { upstreamStatus: 404 } })
    await expect(discoverProviders(discovery)).rejects.toMatchObject(expected)
    expect(client.count(WELL_KNOWN)).toBe(2)
    client.on(WELL_KNOWN, GOOD)
    expect(await discoverProviders(discovery)).toBe(BASE)
  })

  test('without providers.v1, the error lists the offered services, and discovery is repeated each time', async () => {
    const { client, discovery } = setUp()
    client.on(WELL_KNOWN, { body: { 'modules.v1': '/m/', 'providers.v2': '/p/', 'providers.v1': 7 } })
    const expected = { code: 'NO_PROVIDER_SERVICE', message: expect.stringContaining('modules.v1, providers.v2') }
    await expect(discoverProviders(discovery)).rejects.toMatchObject(expected)
    client.on(WELL_KNOWN, { status: 404, body: '' })
    await expect(discoverProviders(discovery)).rejects.toMatchObject({
      code: 'UPSTREAM_STATUS',
      fields: { upstreamStatus: 404 },
    })
    client.on(WELL_KNOWN, GOOD)
    expect(await discoverProviders(discovery)).toBe(BASE)
  })
})

describe('discovery caching', () => {
  test('a discovery document is requested again only after it expires', async () => {
    const { client, clock, discovery } = setUp()
    client.on(WELL_KNOWN, GOOD)
    await discoverProviders(discovery)
    clock.at += FRESH_FOR_MS - 1
    await discoverProviders(discovery)
    expect(client.count(WELL_KNOWN)).toBe(1)
    clock.at += 1
    client.on(WELL_KNOWN, { body: { 'providers.v1': '/v2/' } })
    expect(await discoverProviders(discovery)).toBe('https://registry.acme.example/v2/')
    expect(client.count(WELL_KNOWN)).toBe(2)
  })

  test('setting the clock back does not keep a discovery document fresh forever', async () => {
    const { client, clock, discovery } = setUp()
    client.on(WELL_KNOWN, GOOD)
    await discoverProviders(discovery)
    clock.at -= 10 * FRESH_FOR_MS
    await discoverProviders(discovery)
    expect(client.count(WELL_KNOWN)).toBe(2)
  })

  test('concurrent callers share one discovery request', async () => {
    const { client, discovery } = setUp()
    client.on(WELL_KNOWN, async () => {
      await turn()
      return GOOD
    })
    const urls = await Promise.all(Array.from({ length: 50 }, () => discoverProviders(discovery)))
    expect(new Set(urls)).toEqual(new Set([BASE]))
    expect(client.count(WELL_KNOWN)).toBe(1)
  })

  test('a caller that aborts gets UPSTREAM_TIMEOUT, and discovery continues for other callers', async () => {
    const { client, discovery } = setUp()
    const gate = Promise.withResolvers<StubResponse>()
    client.on(WELL_KNOWN, () => gate.promise)
    const caller = new AbortController()
    const impatient = discoverProviders(discovery, caller.signal)
    const patient = discoverProviders(discovery)
    await expect.poll(() => client.inFlight).toBe(1)
    caller.abort()
    await expect(impatient).rejects.toMatchObject({ code: 'UPSTREAM_TIMEOUT', fields: { upstreamUrl: WELL_KNOWN } })
    expect(client.requests[0]?.signal.aborted).toBe(false)
    gate.resolve(GOOD)
    expect(await patient).toBe(BASE)
    await expect(discoverProviders(setUp().discovery, caller.signal)).rejects.toMatchObject({
      code: 'UPSTREAM_TIMEOUT',
    })

    const stopping = AbortSignal.abort(new MirrorError('SHUTTING_DOWN', 'stopping', {}))
    await expect(discoverProviders(setUp().discovery, stopping)).rejects.toMatchObject({ code: 'SHUTTING_DOWN' })
  })

  test('a discovery refresh has its own timeout of five minutes', async () => {
    const { client, discovery } = setUp()
    client.on(WELL_KNOWN, hangForever)
    const caller = AbortSignal.timeout(60_000)
    const deadline = AbortSignal.timeout(20)
    const timeout = vi.spyOn(AbortSignal, 'timeout').mockReturnValue(deadline)
    await expect(discoverProviders(discovery, caller)).rejects.toMatchObject({ code: 'UPSTREAM_TIMEOUT' })
    expect(timeout).toHaveBeenCalledExactlyOnceWith(300_000)
  })
})

describe('a failing origin with a cached discovery document', () => {
  test.each<[string, () => StubResponse | Promise<StubResponse>]>([
    ['404', () => ({ status: 404, body: '' })],
    ['403', () => ({ status: 403, body: '' })],
    ['500', () => ({ status: 500, body: '' })],
    ['a web page', () => ({ mediaType: 'text/html', body: '<html>' })],
    ['an unusable service URL', () => ({ body: { 'providers.v1': 'ftp://x.example/' } })],
    ['no connection', () => Promise.reject(createUpstreamError('UPSTREAM_UNREACHABLE', new URL(WELL_KNOWN)))],
  ])(
    'after %s, the cached discovery document stays in use, with one warning for each attempt',
    async (_name, route) => {
      const { client, clock, discovery, logged } = await setUpExpired()
      client.on(WELL_KNOWN, route)
      expect(await discoverProviders(discovery)).toBe(BASE)
      expect(logged).toHaveLength(1)
      expect(logged[0]).toMatchObject({ level: 40, hostname: HOST, code: expect.stringMatching(/^UPSTREAM_/) })

      await discoverProviders(discovery)
      clock.at += 9_999
      await discoverProviders(discovery)
      expect(client.count(WELL_KNOWN)).toBe(2) // no new try for ten seconds
      clock.at += 1
      await discoverProviders(discovery)
      expect(client.count(WELL_KNOWN)).toBe(3)
      expect(logged).toHaveLength(2)
      clock.at += 10_000
      client.on(WELL_KNOWN, { body: { 'providers.v1': '/new/' } })
      expect(await discoverProviders(discovery)).toBe('https://registry.acme.example/new/')
    },
  )

  test('if discovery hangs, only the first request waits, and the refresh continues in the background', async () => {
    const { client, discovery, logged } = await setUpExpired()
    const gate = Promise.withResolvers<StubResponse>()
    client.on(WELL_KNOWN, () => gate.promise)
    expect(await discoverProviders(discovery)).toBe(BASE)
    expect(client.inFlight).toBe(1)

    // The grace period of this refresh is over, so further requests resolve without any timer.
    let hasResolved = false
    const second = discoverProviders(discovery).then(() => {
      hasResolved = true
    })
    await turn()
    expect(hasResolved).toBe(true)
    await second
    expect(client.count(WELL_KNOWN)).toBe(2)
    gate.resolve({ body: { 'providers.v1': '/new/' } })
    await expect.poll(() => discoverProviders(discovery)).toBe('https://registry.acme.example/new/')
    expect(client.count(WELL_KNOWN)).toBe(2)
    expect(logged).toEqual([])
  })

  test('a service becomes unavailable when a valid discovery document no longer lists it', async () => {
    const { client, discovery } = await setUpExpired()
    client.on(WELL_KNOWN, { body: { 'modules.v1': '/m/' } })
    await expect(discoverProviders(discovery)).rejects.toMatchObject({ code: 'NO_PROVIDER_SERVICE' })
    // From then on an outage is an outage, not "no such service".
    client.on(WELL_KNOWN, { status: 500, body: '' })
    await expect(discoverProviders(discovery)).rejects.toMatchObject({ code: 'UPSTREAM_STATUS' })
  })
})

describe('the stored discovery document', () => {
  test('after a restart, the stored discovery document is used while it is fresh or the origin is down', async () => {
    const { client, clock, discovery, create } = setUp()
    client.on(WELL_KNOWN, GOOD)
    await discoverProviders(discovery)
    client.on(WELL_KNOWN, { status: 404, body: '' })

    expect(await discoverProviders(create())).toBe(BASE)
    expect(client.count(WELL_KNOWN)).toBe(1)
    clock.at += 365 * 24 * 3_600_000
    expect(await discoverProviders(create())).toBe(BASE)
    expect(client.count(WELL_KNOWN)).toBe(2)
    client.on(WELL_KNOWN, hangForever)
    expect(await discoverProviders(create())).toBe(BASE)
  })

  test.each<[string, unknown]>([
    ['text', 'x'],
    ['another shape', { document: { url: WELL_KNOWN, services: { 'providers.v1': 1 } }, fetchedAt: 1_000_000 }],
    ['no time', { document: { url: WELL_KNOWN, services: { 'providers.v1': BASE } } }],
    ['an unusable URL', { document: { url: WELL_KNOWN, services: { 'providers.v1': 'file:///x' } }, fetchedAt: 1e6 }],
  ])('a stored discovery entry with %s is ignored', async (_name, content) => {
    const { client, memory, discovery } = setUp()
    await memory.set(`discovery/${HOST}`, content)
    await expect(discoverProviders(discovery)).rejects.toMatchObject({ code: 'NO_PROVIDER_SERVICE' })
    client.on(WELL_KNOWN, GOOD)
    expect(await discoverProviders(discovery)).toBe(BASE)
  })

  test('the discovery document of a modules-only origin is reused after a restart', async () => {
    const { client, create } = setUp()
    client.on(WELL_KNOWN, { body: { 'modules.v1': '/m/' } })
    const discoverModules = async () => {
      const { url } = await create().serviceBase('modules.v1', { signal: AbortSignal.timeout(10_000), hops: [] })
      return url.href
    }
    expect(await discoverModules()).toBe(`https://${HOST}/m/`)
    expect(await discoverModules()).toBe(`https://${HOST}/m/`)
    expect(client.count(WELL_KNOWN)).toBe(1)
  })

  test('errors of the discovery store are logged, and fail no request', async () => {
    const broken = { get: () => Promise.reject(new Error('disk')), set: () => Promise.reject(new Error('disk')) }
    const { client, create, logged } = setUp()
    client.on(WELL_KNOWN, GOOD)
    const discovery = create({ store: broken })
    expect(await discoverProviders(discovery)).toBe(BASE)
    expect(await discoverProviders(discovery)).toBe(BASE)
    expect(logged.map((line) => line.msg)).toEqual([
      'the discovery document could not be read',
      'the discovery document could not be saved',
    ])
  })

  test('the stored discovery document contains no secrets from URLs', async () => {
    const { client, memory, discovery } = setUp()
    const body = { 'providers.v1': '/p/?key=s3cret', 'tfe.v2': 'https://me:s3cret@x.example/' }
    client.on(WELL_KNOWN, { redirect: '/d.json?sig=s3cret' })
    client.on('https://registry.acme.example/d.json?sig=s3cret', { body })
    expect(await discoverProviders(discovery)).toBe('https://registry.acme.example/p/')
    expect([...memory.entries.values()].join()).not.toContain('s3cret')
  })
})

const vectors = sharedData('vectors/responses/discovery.json')
const hasVectors = hasSharedData('vectors')

test.skipIf(!hasVectors)('real discovery documents resolve to a provider URL that ends with a slash', async () => {
  const cases: { host: string; body: Record<string, unknown> | null }[] = JSON.parse(readFileSync(vectors, 'utf8'))
  const documents = cases.flatMap(({ host, body }) => (body === null ? [] : [{ host, body }]))
  expect(documents.length).toBeGreaterThan(10)
  for (const [index, { host, body }] of documents.entries()) {
    const hostname = parseHostname(/^[a-z.\d-]+\.[a-z]+$/.test(host) ? host : `host-${index}.example`)
    const url = `https://${hostname}/.well-known/terraform.json`
    const client = new MemoryOriginClient().on(url, { body })
    const { discovery } = setUp({ hostname, client, log: silentLog() })
    const value = body['providers.v1']
    if (typeof value !== 'string') {
      await expect(discoverProviders(discovery), host).rejects.toMatchObject({ code: 'NO_PROVIDER_SERVICE' })
      continue
    }
    const expected = new URL(value, url).href
    expect(await discoverProviders(discovery), host).toBe(expected.endsWith('/') ? expected : `${expected}/`)
  }
})
