import { createHook } from 'node:async_hooks'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { startMirror, type TestMirror, type TestMirrorResponse } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { TestProviderRelease } from '../../../fixtures/origin/release.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

const CACHED = 'acme/widget'
const PLATFORM = 'linux_amd64'
const YEAR = 365 * 24 * 3_600_000

let origin: TestOrigin
let directory: string
let release: TestProviderRelease
let clock: TestClock
let mirror: TestMirror

/** Caches one archive of one version, and only the checksums and signature of another. Then restarts sealed. */
beforeAll(async () => {
  origin = await startOrigin()
  directory = await mkdtemp(join(tmpdir(), 'test-sealed-'))
  release = await origin.publish({ provider: CACHED, version: '1.0.0' })
  await origin.publish({ provider: CACHED, version: '1.1.0' })
  await origin.publish({ provider: CACHED, version: '1.2.0' })
  await origin.publish({ provider: 'acme/listed', version: '1.0.0' })
  {
    await using online = await startMirror({ origin, directory })
    for (const response of [
      await online.index(CACHED),
      await online.index('acme/listed'),
      await online.index('acme/nothing'),
      await online.version(CACHED, '1.0.0'),
      await online.version(CACHED, '1.1.0'),
      await online.archive(CACHED, '1.0.0', PLATFORM),
    ]) {
      expect([200, 404]).toContain(response.status)
    }
  }
  clock = new TestClock()
  mirror = await startMirror({ origin, directory, now: clock.now, config: { mode: 'sealed' } })
})
beforeEach(() => origin.reset())
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
  await rm(directory, { recursive: true, force: true })
})

/** Runs `check` now and a year later, and expects no connection to the origin. */
async function expectNoOriginTraffic(check: () => Promise<void>): Promise<void> {
  await check()
  clock.advance(YEAR)
  await check()
  expect(origin.connections).toBe(0)
}

function expectNotCached(response: TestMirrorResponse): void {
  expect([response.status, response.json().code]).toEqual([404, 'NOT_CACHED'])
  expect(response.json().error).toMatch(/sealed.*warm/)
}

describe('a sealed mirror, which never contacts an origin', () => {
  test('a sealed mirror lists only the versions that have a cached archive', () =>
    expectNoOriginTraffic(async () => {
      const index = await mirror.index(CACHED)
      expect([index.status, index.json()]).toEqual([200, { versions: { '1.0.0': {} } }])
      expect(index.headers['terramirror-cache']).toBe('hit')
    }))

  test('a sealed mirror lists only the cached platforms in VERSION.json', () =>
    expectNoOriginTraffic(async () => {
      const metadata = await mirror.version(CACHED, '1.0.0')
      expect(metadata.status).toBe(200)
      expect(Object.keys(metadata.json().archives)).toEqual([PLATFORM])
      expect(metadata.json().archives[PLATFORM].hashes[0]).toBe(`zh:${release.package(PLATFORM).sha256}`)
    }))

  test('a sealed mirror serves a cached archive for GET, HEAD and range requests', () =>
    expectNoOriginTraffic(async () => {
      const bytes = await release.package(PLATFORM).bytes()
      expect((await mirror.archive(CACHED, '1.0.0', PLATFORM)).body.equals(bytes)).toBe(true)
      const head = await mirror.archive(CACHED, '1.0.0', PLATFORM, { method: 'HEAD' })
      expect(head.headers['content-length']).toBe(String(bytes.length))
      const range = await mirror.archive(CACHED, '1.0.0', PLATFORM, { headers: { range: 'bytes=0-9' } })
      expect([range.status, range.body.length]).toEqual([206, 10])
    }))

  test('a sealed mirror returns 404 with a remedy, or an empty VERSION.json, for anything uncached', () =>
    expectNoOriginTraffic(async () => {
      for (const provider of ['acme/listed', 'acme/nothing', 'acme/unknown', 'other.example.test/acme/widget']) {
        expectNotCached(await mirror.index(provider))
        expect((await mirror.version(provider, '1.0.0')).body.toString()).toBe('{"archives":{}}')
        expectNotCached(await mirror.archive(provider, '1.0.0', PLATFORM))
      }
      // A version with only its checksums cached, a version that was only listed, and one that does not exist.
      for (const version of ['1.1.0', '1.2.0', '9.9.9']) {
        expect((await mirror.version(CACHED, version)).body.toString()).toBe('{"archives":{}}')
        expectNotCached(await mirror.archive(CACHED, version, PLATFORM))
      }
      expectNotCached(await mirror.archive(CACHED, '1.0.0', 'darwin_arm64'))
      expect((await mirror.archive(CACHED, '1.0.0', 'darwin_arm64', { method: 'HEAD' })).status).toBe(404)
    }))

  test('a sealed mirror rejects invalid origins, routes and methods as an online mirror does', () =>
    expectNoOriginTraffic(async () => {
      expect((await mirror.index('elsewhere.example/acme/widget')).json().code).toBe('ORIGIN_NOT_ALLOWED')
      expect((await mirror.index('127.0.0.1/acme/widget')).status).toBe(400)
      expect((await mirror.request('/v1/providers/acme/widget/versions')).json().code).toBe('ROUTE_NOT_FOUND')
      expect((await mirror.request('/healthz', { method: 'POST' })).status).toBe(405)
    }))

  test('a sealed mirror reports healthy and ready, with no origin requests in its metrics', () =>
    expectNoOriginTraffic(async () => {
      expect((await mirror.request('/healthz')).status).toBe(200)
      expect((await mirror.request('/readyz')).json()).toEqual({ status: 'ready' })
      expect(await mirror.metrics()).not.toContain('terramirror_upstream_requests_total{')
    }))

  test('a sealed mirror handles two hundred concurrent requests', () =>
    expectNoOriginTraffic(async () => {
      const responses = Array.from({ length: 100 }, () => mirror.archive(CACHED, '1.0.0', PLATFORM))
      const missing = Array.from({ length: 100 }, (_, each) => mirror.index(`acme/unknown${each}`))
      expect(new Set((await Promise.all(responses)).map(({ status }) => status))).toEqual(new Set([200]))
      expect(new Set((await Promise.all(missing)).map(({ status }) => status))).toEqual(new Set([404]))
    }))

  test('a sealed mirror serves its cache after a restart', () =>
    expectNoOriginTraffic(async () => {
      await mirror.restart()
      expect((await mirror.index(CACHED)).json()).toEqual({ versions: { '1.0.0': {} } })
      expect((await mirror.archive(CACHED, '1.0.0', PLATFORM)).status).toBe(200)
    }))
})

test('a sealed mirror performs no DNS lookups for its origins', async () => {
  await using own = await startMirror({
    origin,
    config: { mode: 'sealed', origins: { 'no-such-name.invalid': {}, '*.invalid': {} } },
  })
  const started: string[] = []
  const hook = createHook({ init: (_id, type) => void started.push(type) }).enable()
  onTestFinished(() => void hook.disable())
  for (const host of ['no-such-name.invalid', 'any.invalid']) expectNotCached(await own.index(`${host}/acme/widget`))
  expect(started).toContain('TCPCONNECTWRAP')
  expect(started).not.toContain('GETADDRINFOREQWRAP')
})

test('a sealed data directory can go online again, and then serves new versions', async () => {
  const copy = await mkdtemp(join(tmpdir(), 'test-reopened-'))
  try {
    {
      await using first = await startMirror({ origin, directory: copy })
      await first.archive(CACHED, '1.0.0', PLATFORM)
    }
    {
      await using sealed = await startMirror({ origin, directory: copy, config: { mode: 'sealed' } })
      expect(Object.keys((await sealed.index(CACHED)).json().versions)).toEqual(['1.0.0'])
    }
    await using again = await startMirror({ origin, directory: copy, now: () => Date.now() + 3_600_000 })
    expect(Object.keys((await again.index(CACHED)).json().versions)).toEqual(['1.0.0', '1.1.0', '1.2.0'])
    expect((await again.archive(CACHED, '1.1.0', PLATFORM)).status).toBe(200)
  } finally {
    await rm(copy, { recursive: true, force: true })
  }
})
