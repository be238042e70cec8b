import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { ARCHIVE_FAILURE_OUTPUT, SELF_SIGNED_LABEL } from '../../../fixtures/client-differences.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import {
  createMirrorWorkspace,
  formatLoggedErrors,
  REGISTRY_HOST,
  requireWidgetProvider,
} from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import {
  CURRENT_PLATFORM,
  formatHostBlock,
  networkMirrorConfig,
  terraformAvailable,
} from '../../../fixtures/terraform-cli.ts'

const OUTSIDE = 'outside.example.test'
const widget100 = `${REGISTRY_HOST}/acme/widget/1.0.0/${CURRENT_PLATFORM}`
const widget110 = `${REGISTRY_HOST}/acme/widget/1.1.0/${CURRENT_PLATFORM}`

describe.skipIf(terraformAvailable() === undefined)('terraform with a network mirror and a `direct` fallback', () => {
  test('a version that the mirror has not fetched yet installs through the mirror', async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await origin.publish({ provider: 'acme/widget', version: '1.1.0' })
    await using mirror = await startMirror({ origin })
    await using warm = await createMirrorWorkspace(mirror, { version: '1.0.0' })
    await warm.run(['init'])
    origin.reset()

    await using terraform = await createFallbackWorkspace(mirror, origin, { version: '1.1.0' })
    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(run.output).toContain('verified checksum')
    expect(await terraform.installed()).toEqual([widget110])
    expect(origin.count('archive acme/widget 1.1.0')).toBe(1)
  })

  test('a version that is newer than the cached version list installs through the mirror', async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    await mirror.index('acme/widget')
    await origin.publish({ provider: 'acme/widget', version: '1.1.0' })

    await using terraform = await createFallbackWorkspace(mirror, origin, { version: '1.1.0' })
    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(run.output).toContain('verified checksum')
    expect(await terraform.installed()).toEqual([widget110])
  })

  test("init falls back to `direct` for a version that the mirror's origin does not have", async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using other = await startOrigin()
    await other.publish({ provider: 'acme/widget', version: '1.1.0' })
    await using mirror = await startMirror({ origin })

    await using terraform = await createFallbackWorkspace(mirror, other)
    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(run.output).toContain(`${SELF_SIGNED_LABEL}, key ID ${other.key.keyId}`)
    expect(await terraform.installed()).toEqual([widget110])
    expect(origin.count('archive')).toBe(0)
  })

  test("init falls back to `direct` for a provider that the mirror's origin does not have", async () => {
    await using origin = await startOrigin()
    await using other = await startOrigin()
    await other.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin })

    await using terraform = await createFallbackWorkspace(mirror, other)
    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(await terraform.installed()).toEqual([widget100])
  })

  test('init falls back to `direct` only for the host that the mirror does not allow', async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using outside = await startOrigin({ hosts: [OUTSIDE] })
    await outside.publish({ provider: 'corp/secret', version: '0.1.0' })
    await using mirror = await startMirror({ origin })

    await using terraform = await createMirrorWorkspace(mirror, {
      providers: { ...requireWidgetProvider(), secret: { source: `${OUTSIDE}/corp/secret` } },
      cliConfig:
        networkMirrorConfig(mirror.baseUrl, { direct: true }) +
        formatHostBlock(REGISTRY_HOST, origin.services()) +
        formatHostBlock(OUTSIDE, outside.services()),
      caPem: `${origin.caPem}\n${outside.caPem}`,
    })
    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(await terraform.installed()).toEqual([`${OUTSIDE}/corp/secret/0.1.0/${CURRENT_PLATFORM}`, widget100])
    expect(outside.count('archive')).toBe(1)
    expect(origin.count('archive')).toBe(1)
    await expect.poll(() => formatLoggedErrors(mirror)).toContain('ORIGIN_NOT_ALLOWED')
  })

  test("init falls back to `direct` for a platform that the mirror's origin does not have", async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0', platforms: ['plan9_386'] })
    await using other = await startOrigin()
    await other.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin })

    await using terraform = await createFallbackWorkspace(mirror, other)
    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(other.count('archive acme/widget 1.0.0')).toBe(1)
  })

  test("init fails with 502 and does not fall back to `direct` while the mirror's origin is down", async () => {
    await using origin = await startOrigin()
    await using other = await startOrigin()
    await other.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin, config: { upstream: { retries: 0 } } })
    await origin.stop()

    await using terraform = await createFallbackWorkspace(mirror, other)
    const run = await terraform.run(['init'])
    expect(run.code).toBe(1)
    expect(run.output).toMatch(/unsuccessful request to .*index\.json.*502|502 Bad Gateway/)
    expect(await terraform.installed()).toEqual([])
    expect(other.count('archive')).toBe(0)
    await expect
      .poll(() => formatLoggedErrors(mirror))
      .toMatch(/UPSTREAM_UNREACHABLE: .*registry\.example\.test.*ECONNREFUSED/)
  })

  test.each([
    ['checksums', { kind: 'sums', provider: 'acme/widget' }],
    ['download metadata', { kind: 'download', provider: 'acme/widget' }],
    ['archives', { kind: 'archive', provider: 'acme/widget' }],
  ] as const)('init does not fall back to `direct` if the origin fails only for %s', async (_, matcher) => {
    await using origin = await startOrigin()
    await using other = await startOrigin()
    for (const each of [origin, other]) await each.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin, config: { upstream: { retries: 0 } } })
    origin.fault(matcher, { status: 503, body: 'maintenance' })

    await using terraform = await createFallbackWorkspace(mirror, other)
    const run = await terraform.run(['init'])
    expect(run.code).toBe(1)
    expect(run.output).toMatch(ARCHIVE_FAILURE_OUTPUT)
    expect(await terraform.installed()).toEqual([])
    expect(other.count('archive')).toBe(0)
    await expect.poll(() => formatLoggedErrors(mirror)).toMatch(/UPSTREAM_STATUS: .*503/)
  })
})

describe('a misconfigured base URL', () => {
  const opened = new AsyncDisposableStack()
  let origin: TestOrigin
  let mirror: TestMirror
  beforeAll(async () => {
    origin = opened.use(await startOrigin())
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    mirror = opened.use(await startMirror({ origin }))
  })
  beforeEach(() => mirror.clearLog())
  afterAll(() => opened.disposeAsync())

  test.skipIf(terraformAvailable() === undefined).each([
    ['without a trailing slash', 'providers'],
    ['without its path', ''],
    ['with another path', 'v1/providers/'],
  ])('a mirror URL %s makes init report "not found", and the log shows the correct URL', async (_, path) => {
    await using terraform = await createMirrorWorkspace(mirror, { cliConfig: networkMirrorConfig(mirror.url + path) })

    const run = await terraform.run(['init'])
    expect(run.code).toBe(1)
    expect(run.output).toContain('was not found in any of the search locations')
    expect(origin.requests).toEqual([])
    await expect.poll(() => formatLoggedErrors(mirror)).toContain(`ROUTE_NOT_FOUND`)
    await expect.poll(() => formatLoggedErrors(mirror)).toContain(`url = "${mirror.baseUrl}"`)
  })

  test.each([
    `/${REGISTRY_HOST}/acme/widget/index.json`,
    `/${REGISTRY_HOST}/acme/widget/1.0.0.json`,
    `/v1/providers/${REGISTRY_HOST}/index.json`,
    `/v1/providers/${REGISTRY_HOST}/acme/widget/index.json`,
  ])('%s returns a 404 that shows the correct base URL', async (path) => {
    const response = await mirror.request(path)
    expect(response.status).toBe(404)
    expect(response.headers['content-type']).toBe('application/json')
    expect(response.json()).toMatchObject({
      code: 'ROUTE_NOT_FOUND',
      base_url: mirror.baseUrl,
      error: expect.stringContaining(`network_mirror { url = "${mirror.baseUrl}" }`),
    })
    await expect.poll(() => mirror.logLines.filter(({ level }) => level === 'warn')).toHaveLength(1)
  })

  test.each([
    '/v1/providers/acme/widget/versions',
    '/v1/providers/acme/widget/1.0.0/download/linux/amd64',
    `/providers/${REGISTRY_HOST}/acme/widget/versions`,
  ])("the misplaced registry request %s returns a 404 that shows the registry's base URL", async (path) => {
    const response = await mirror.request(path)
    expect([response.status, response.json().code]).toEqual([404, 'ROUTE_NOT_FOUND'])
    expect(response.json().base_url).toBe(`${mirror.url}v1/providers/REGISTRY/`)
    expect(response.json().error).toContain('host "REGISTRY" { services = { "providers.v1" = ')
  })
})

/**
 * Creates a workspace whose CLI tries the mirror first, and then `origin` through a `direct` block. The CLI cannot
 * override a host's address, so a `host` block points it to the origin.
 */
function createFallbackWorkspace(mirror: TestMirror, origin: TestOrigin, { version }: { version?: string } = {}) {
  return createMirrorWorkspace(mirror, {
    ...(version === undefined ? {} : { version }),
    cliConfig:
      networkMirrorConfig(mirror.baseUrl, { direct: true }) + formatHostBlock(REGISTRY_HOST, origin.services()),
    caPem: origin.caPem,
  })
}
