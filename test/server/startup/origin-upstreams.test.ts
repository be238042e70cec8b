import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { stringify } from 'yaml'
import { silentLog } from '../../../src/base/log.ts'
import { loadConfig } from '../../../src/config/load.ts'
import type { Config } from '../../../src/config/schema.ts'
import { findOriginConfig, OriginUpstreamPool } from '../../../src/server/startup/origin-upstreams.ts'
import { OriginHealthTracker } from '../../../src/server/upstream/health/origin-health-tracker.ts'
import type { UpstreamMetricsObserver } from '../../../src/server/upstream/http/observer.ts'
import { type Hostname, parseHostname } from '../../../src/terraform/protocol/hostname.ts'
import { matchConfiguredOrigin } from '../../../src/terraform/protocol/origin-key.ts'
import { parseProviderAddressText } from '../../../src/terraform/protocol/provider-address.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { captureRejection } from '../mirror/parts-fixture.ts'
import { MemoryMetadataCache } from '../store/memory/memory-metadata-cache.ts'
import { createTempDirectory } from '../store/temp-directory.ts'
import { STUB_ORIGIN_HEALTH_PARTS } from '../stub-parts.ts'

let stack: AsyncDisposableStack
let directory: string

beforeEach(async () => {
  stack = new AsyncDisposableStack()
  directory = stack.use(await createTempDirectory()).path
})
afterEach(() => stack.disposeAsync())

async function configOf(settings: object): Promise<Config> {
  const file = join(directory, 'config.yaml')
  await writeFile(file, stringify(settings))
  return loadConfig({ file, set: [], cwd: directory, env: {} })
}

const observer: UpstreamMetricsObserver = {
  sending: () => undefined,
  responded: () => undefined,
  received: () => undefined,
  retried: () => undefined,
}

function statesOf({ origins }: Config): OriginHealthTracker {
  return new OriginHealthTracker({
    ...STUB_ORIGIN_HEALTH_PARTS,
    origins,
    findOriginKey: (name) => matchConfiguredOrigin(Object.keys(origins), name),
    now: Date.now,
  })
}

async function create(config: Config, originHealth = statesOf(config)): Promise<OriginUpstreamPool> {
  const memory = new MemoryMetadataCache()
  const names = { instanceId: 'test', userAgent: 'Terramirror/test' }
  const upstreams = await OriginUpstreamPool.create({
    config,
    memory,
    workspaces: { create: () => Promise.reject(new Error('not used here')) },
    observer,
    originHealth,
    ...names,
    now: Date.now,
    log: silentLog(),
  })
  return stack.use(upstreams)
}

function host(text: string): Hostname {
  return parseHostname(text)
}

async function startHosts(...hosts: string[]): Promise<{ origin: TestOrigin; caFile: string }> {
  const origin = stack.use(await startOrigin({ hosts }))
  const caFile = join(directory, 'origin-ca.pem')
  await writeFile(caFile, origin.caPem)
  return { origin, caFile }
}

function versions(upstreams: OriginUpstreamPool, provider: string) {
  const address = parseProviderAddressText(provider)
  return upstreams.providersFor(address.hostname).versions(address, { signal: AbortSignal.timeout(30_000), hops: [] })
}

describe('findOriginConfig', () => {
  it('an origin uses its exact configuration entry, or else the longest matching pattern', async () => {
    const { origins } = await configOf({
      origins: {
        '*.example': { token: 'short' },
        '*.corp.example': { token: 'long' },
        'registry.corp.example': { token: 'own' },
        '*.registry.corp.example': { token: 'longest' },
      },
    })
    const tokenOf = (name: string) => findOriginConfig(origins, host(name))?.token
    expect(tokenOf('registry.corp.example')).toBe('own')
    expect(tokenOf('other.corp.example')).toBe('long')
    expect(tokenOf('a.registry.corp.example')).toBe('longest')
    expect(tokenOf('corp.example')).toBe('short')
    expect(findOriginConfig(origins, host('example.org'))).toBeUndefined()
    expect(findOriginConfig(origins, host('other.corp.example:8443'))).toBeUndefined()
  })

  it('the hostname "constructor" does not match an inherited object property', async () => {
    const { origins } = await configOf({})
    expect(findOriginConfig(origins, host('constructor'))).toBeUndefined()
  })
})

describe('the upstream of an origin', () => {
  it('each host gets its own upstream, which is reused', async () => {
    const upstreams = await create(await configOf({ origins: { '*.corp.example': {}, 'a.example': {} } }))
    const first = upstreams.providersFor(host('x.corp.example'))
    expect(upstreams.providersFor(host('x.corp.example'))).toBe(first)
    expect(upstreams.providersFor(host('y.corp.example'))).not.toBe(first)
  })

  it('a host that is not configured is rejected with ORIGIN_NOT_ALLOWED', async () => {
    const upstreams = await create(await configOf({ origins: { 'a.example': {} } }))
    expect(() => upstreams.providersFor(host('b.example'))).toThrow(
      expect.objectContaining({ code: 'ORIGIN_NOT_ALLOWED', fields: { hostname: 'b.example' } }),
    )
  })

  it('each origin connects with the address, CA and token of its configuration entry', async () => {
    const { origin, caFile } = await startHosts('a.corp.example', 'b.corp.example')
    for (const hostname of origin.hosts) await origin.publish({ provider: `${hostname}/acme/widget`, version: '1.0.0' })
    const { address } = origin
    const config = await configOf({
      origins: {
        '*.corp.example': { address, caFile, token: 'of-the-pattern' },
        'a.corp.example': { address, caFile, token: 'of-its-own' },
      },
    })
    const upstreams = await create(config)
    await versions(upstreams, 'a.corp.example/acme/widget')
    await versions(upstreams, 'b.corp.example/acme/widget')
    const tokens = origin.requests.map((request) => [request.host, request.headers.authorization])
    expect(new Set(tokens.map(String))).toEqual(
      new Set(['a.corp.example,Bearer of-its-own', 'b.corp.example,Bearer of-the-pattern']),
    )
  })

  it('connections to an origin trust the CA in upstream.caFile', async () => {
    const { origin, caFile } = await startHosts('a.example')
    await origin.publish({ provider: 'a.example/acme/widget', version: '1.0.0' })
    const { address } = origin
    const trusting = await create(await configOf({ origins: { 'a.example': { address } }, upstream: { caFile } }))
    expect((await versions(trusting, 'a.example/acme/widget')).versions.length).toBe(1)
    const strict = await create(await configOf({ origins: { 'a.example': { address } }, upstream: { retries: 0 } }))
    expect(await captureRejection(versions(strict, 'a.example/acme/widget'))).toMatchObject({ code: 'UPSTREAM_TLS' })
  })
})

describe('the health of an origin', () => {
  async function startWatched() {
    const { origin, caFile } = await startHosts('a.example')
    await origin.publish({ provider: 'a.example/acme/widget', version: '1.0.0' })
    const settings = { address: origin.address, caFile }
    const config = await configOf({ origins: { 'a.example': settings }, upstream: { retries: 0 } })
    const states = statesOf(config)
    const upstreams = await create(config, states)
    const address = parseProviderAddressText('a.example/acme/widget')
    const query = {
      address,
      spelling: '1.0.0',
      platforms: [{ os: 'linux', arch: 'amd64' }],
      includeUnlistedPlatforms: false,
    }
    const release = async () => {
      const softDeadline = AbortSignal.timeout(20_000)
      const claim = await upstreams.providersFor(address.hostname).release({ ...query, softDeadline }, request())
      return claim.platforms[0]
    }
    return { origin, states, upstreams, release }
  }

  function request() {
    return { signal: AbortSignal.timeout(30_000), hops: [] }
  }

  it("an origin's health reflects successes, server errors, invalid responses and rate limits", async () => {
    const { origin, states, upstreams, release } = await startWatched()
    const health = () => states.list([])[0]?.health
    expect(health()).toBe('unknown')
    await versions(upstreams, 'a.example/acme/widget')
    expect(health()).toBe('well')
    {
      using _ = origin.fault({ kind: 'download' }, { status: 503 })
      await release()
      expect(states.list([])[0]).toMatchObject({ health: 'failing', lastError: { code: 'UPSTREAM_STATUS' } })
    }
    await release()
    expect(health()).toBe('well')
    {
      using _ = origin.fault({ kind: 'versions' }, { body: '<html>', contentType: 'text/html' })
      await captureRejection(versions(upstreams, 'a.example/acme/widget'))
      expect(states.list([])[0]).toMatchObject({ health: 'failing', lastError: { code: 'UPSTREAM_INVALID' } })
    }
    using _ = origin.fault({ kind: 'versions' }, { status: 429, headers: { 'Retry-After': '60' } })
    await captureRejection(versions(upstreams, 'a.example/acme/widget'))
    expect(health()).toBe('backingOff')
  })

  it('an origin is marked as failing when an archive download is cut off', async () => {
    const { origin, states, upstreams, release } = await startWatched()
    const published = await release()
    if (published?.kind !== 'published') throw new Error('it was not published')
    using _ = origin.fault({ kind: 'archive' }, { torn: 0.5 })
    const stream = await upstreams.providersFor(host('a.example')).openArchive(published, request())
    expect(states.list([])[0]?.health).toBe('well')
    const reading = async () => {
      for await (const _ of stream);
    }
    await captureRejection(reading())
    expect(states.list([])[0]?.health).toBe('failing')
  })

  it("an origin's last error omits the URL's query string", async () => {
    const { states, upstreams } = await startWatched()
    const archiveUrl = 'https://a.example/nothing.zip?signature=secret'
    await captureRejection(upstreams.providersFor(host('a.example')).openArchive({ archiveUrl }, request()))
    const { lastError } = states.list([])[0] ?? {}
    expect(lastError?.error).toContain('https://a.example/nothing.zip')
    expect(JSON.stringify(lastError)).not.toContain('secret')
  })
})

describe('caFile settings', () => {
  const cases = [
    { key: 'upstream.caFile', settings: (caFile: string) => ({ upstream: { caFile } }) },
    { key: 'origins["a.example"].caFile', settings: (caFile: string) => ({ origins: { 'a.example': { caFile } } }) },
    { key: 'hosts["b.example"].caFile', settings: (caFile: string) => ({ hosts: { 'b.example': { caFile } } }) },
  ]

  it.each(cases)(
    'an unreadable $key fails startup, and the error names the setting and the file',
    async ({ key, settings }) => {
      const file = join(directory, 'missing.pem')
      expect(await captureRejection(create(await configOf(settings(file))))).toMatchObject({
        code: 'CONFIGURATION',
        fields: { key },
        message: `${key}: ${file} cannot be read (ENOENT)`,
      })
    },
  )

  it.each(cases)(
    'a $key without a certificate fails startup, and the error names the setting and the file',
    async ({ key, settings }) => {
      const file = join(directory, 'key.pem')
      await writeFile(file, '-----BEGIN PRIVATE KEY-----\n')
      expect(await captureRejection(create(await configOf(settings(file))))).toMatchObject({
        code: 'CONFIGURATION',
        fields: { key },
        message: `${key}: ${file} contains no PEM certificate`,
      })
    },
  )
})

describe('connections to origins', () => {
  it("closes the least recently used host's connections when too many hosts match a wildcard origin", async () => {
    const { origin, caFile } = await startHosts('first.corp.example')
    origin.fault({ kind: 'discovery' }, { hang: true })
    const upstreams = await create(
      await configOf({ origins: { '*.corp.example': { address: origin.address, caFile } } }),
    )
    const first = upstreams.providersFor(host('first.corp.example'))
    const pending = captureRejection(versions(upstreams, 'first.corp.example/acme/widget'))
    await origin.until(() => origin.inFlight === 1)
    for (let made = 0; made < 255; made++) upstreams.providersFor(host(`made-up-${made}.corp.example`))
    expect(upstreams.providersFor(host('first.corp.example'))).toBe(first)
    for (let made = 255; made < 511; made++) upstreams.providersFor(host(`made-up-${made}.corp.example`))
    // Without the eviction, this would be a timeout.
    expect(await pending).toMatchObject({ code: 'SHUTTING_DOWN' })
    await origin.until(() => origin.inFlight === 0)
    expect(upstreams.providersFor(host('first.corp.example'))).not.toBe(first)
  })

  it('connections to explicitly configured hosts stay open when many hosts match a wildcard origin', async () => {
    const { origin, caFile } = await startHosts('a.corp.example')
    await origin.publish({ provider: 'a.corp.example/acme/widget', version: '1.0.0' })
    const settings = { address: origin.address, caFile }
    const upstreams = await create(await configOf({ origins: { '*.corp.example': {}, 'a.corp.example': settings } }))
    origin.fault({ kind: 'discovery' }, { delayMs: 1_000 })
    const pending = versions(upstreams, 'a.corp.example/acme/widget')
    await origin.until(() => origin.inFlight === 1)
    for (let made = 0; made < 300; made++) upstreams.providersFor(host(`made-up-${made}.corp.example`))
    expect((await pending).versions.length).toBe(1)
  })

  it('shutdown closes all origin connections, even those in use', async () => {
    const { origin, caFile } = await startHosts('a.example', 'b.example')
    origin.fault({ kind: 'discovery' }, { hang: true })
    const { address } = origin
    const config = await configOf({ origins: { 'a.example': { address, caFile }, 'b.example': { address, caFile } } })
    const upstreams = await create(config)
    const pending = ['a.example', 'b.example'].map((name) =>
      captureRejection(versions(upstreams, `${name}/acme/widget`)),
    )
    await origin.until(() => origin.inFlight === 2)
    await upstreams[Symbol.asyncDispose]()
    for (const error of await Promise.all(pending)) expect(error).toMatchObject({ code: 'SHUTTING_DOWN' })
    await origin.until(() => origin.inFlight === 0)
    await upstreams[Symbol.asyncDispose]()
  })
})
