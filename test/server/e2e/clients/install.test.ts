import { mkdtempDisposable } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import {
  CLIENT_SENDS_HEAD,
  CLIENT_TRUSTS_PLUGIN_CACHE,
  getExpectedLockHashes,
} from '../../../fixtures/client-differences.ts'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import {
  createMirrorWorkspace,
  listLoggedRequests,
  parseLockHashes,
  REGISTRY_HOST,
} from '../../../fixtures/mirror-workspace.ts'
import { startOrigin } from '../../../fixtures/origin/origin.ts'
import {
  CURRENT_PLATFORM,
  credentialsConfig,
  networkMirrorConfig,
  terraformAvailable,
} from '../../../fixtures/terraform-cli.ts'

const MINUTE_MS = 60_000
/** index.json, VERSION.json and the archive. Some clients also send a HEAD request for the archive. */
const COLD_REQUESTS = CLIENT_SENDS_HEAD ? 4 : 3

describe.skipIf(terraformAvailable() === undefined)('terraform init through the mirror', () => {
  test('installs a signed provider, and requests each file once from the mirror and once from the origin', async () => {
    await using origin = await startOrigin()
    const release = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    await using terraform = await createMirrorWorkspace(mirror)

    const run = await terraform.run(['init'])
    expect(run.output).toContain('(verified checksum)')
    expect(run.code).toBe(0)
    expect(await terraform.installed()).toEqual([`${REGISTRY_HOST}/acme/widget/1.0.0/${CURRENT_PLATFORM}`])
    expect(parseLockHashes(await terraform.lockFile())).toEqual(
      getExpectedLockHashes(release.package(CURRENT_PLATFORM)),
    )
    await expect
      .poll(() => listLoggedRequests(mirror))
      .toEqual([
        'GET acme/widget index.json',
        'GET acme/widget 1.0.0.json',
        ...(CLIENT_SENDS_HEAD ? [`HEAD acme/widget 1.0.0 ${CURRENT_PLATFORM}`] : []),
        `GET acme/widget 1.0.0 ${CURRENT_PLATFORM}`,
      ])
    expect(origin.counts).toMatchObject({
      'versions acme/widget': 1,
      'sums acme/widget 1.0.0': 1,
      'signature acme/widget 1.0.0': 1,
    })
    expect(origin.count('archive')).toBe(1)
  })

  test('installs ten providers in one run, each once from the origin', async () => {
    await using origin = await startOrigin()
    // Includes names that have broken other mirrors.
    const types = ['widget', 'widget-beta', 'null', 'a1', 'foo-rc1', 'http', 'tls', 'random', 'time', 'archive']
    await Promise.all(types.map((type) => origin.publish({ provider: `acme/${type}`, version: '4.57.0' })))
    await using mirror = await startMirror({ origin })
    const providers = Object.fromEntries(types.map((type) => [type, { source: `${REGISTRY_HOST}/acme/${type}` }]))
    await using terraform = await createMirrorWorkspace(mirror, { providers })

    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(await terraform.installed()).toEqual(
      types.map((type) => `${REGISTRY_HOST}/acme/${type}/4.57.0/${CURRENT_PLATFORM}`).toSorted(),
    )
    expect(origin.count('archive')).toBe(types.length)
    expect(origin.count('discovery')).toBe(1)
  })

  test('installs a pre-release only with an exact version constraint', async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.1.0' })
    await origin.publish({ provider: 'acme/widget', version: '1.2.0-beta.1' })
    await using mirror = await startMirror({ origin })
    await using exact = await createMirrorWorkspace(mirror, { version: '1.2.0-beta.1' })
    await using open = await createMirrorWorkspace(mirror, { version: '>= 1.0.0' })

    await exact.run(['init'])
    expect(await exact.installed()).toEqual([`${REGISTRY_HOST}/acme/widget/1.2.0-beta.1/${CURRENT_PLATFORM}`])
    await open.run(['init'])
    expect(await open.installed()).toEqual([`${REGISTRY_HOST}/acme/widget/1.1.0/${CURRENT_PLATFORM}`])
  })

  test.each(['1.2.0+build.7', '2.0.0-rc.1+exp.sha.5114f85'])('installs version %s', async (version) => {
    await using origin = await startOrigin()
    const release = await origin.publish({ provider: 'acme/widget', version })
    await using mirror = await startMirror({ origin })
    await using terraform = await createMirrorWorkspace(mirror, { version })

    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(await terraform.installed()).toEqual([`${REGISTRY_HOST}/acme/widget/${version}/${CURRENT_PLATFORM}`])
    expect(parseLockHashes(await terraform.lockFile())).toEqual(
      getExpectedLockHashes(release.package(CURRENT_PLATFORM)),
    )
  })

  test('init -upgrade finds a new version as soon as the cached version list has expired', async () => {
    let now = Date.now()
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin, now: () => now })
    await using terraform = await createMirrorWorkspace(mirror, { version: '>= 1.0.0' })
    await terraform.run(['init'])
    await origin.publish({ provider: 'acme/widget', version: '1.1.0' })

    now += 4 * MINUTE_MS
    await terraform.run(['init', '-upgrade'])
    expect(await terraform.lockFile()).toContain('"1.0.0"')
    expect(origin.count('versions')).toBe(1)

    now += 2 * MINUTE_MS
    const run = await terraform.run(['init', '-upgrade'])
    expect(run.code, run.output).toBe(0)
    expect(await terraform.lockFile()).toContain('"1.1.0"')
    expect(origin.count('versions')).toBe(2)
  })

  test('a second init in the same directory requests only index.json, and nothing from the origin', async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    await using terraform = await createMirrorWorkspace(mirror)
    await terraform.run(['init'])
    await expect.poll(() => listLoggedRequests(mirror)).toHaveLength(COLD_REQUESTS)
    origin.reset()

    const run = await terraform.run(['init'])
    expect(run.output).toContain('Using previously-installed')
    await expect.poll(() => listLoggedRequests(mirror).slice(COLD_REQUESTS)).toEqual(['GET acme/widget index.json'])
    expect(origin.requests).toEqual([])
  })

  test('init with a lock file and a warm plugin cache requests at most index.json', async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    await using cache = await mkdtempDisposable(join(tmpdir(), 'plugin-cache-'))
    const env = { TF_PLUGIN_CACHE_DIR: cache.path }
    await using first = await createMirrorWorkspace(mirror, { env })
    await first.run(['init'])
    await expect.poll(() => listLoggedRequests(mirror)).toHaveLength(COLD_REQUESTS)

    await using second = await createMirrorWorkspace(mirror, { env, lockFile: await first.lockFile() })
    const run = await second.run(['init', '-lockfile=readonly'])
    expect(run.code, run.output).toBe(0)
    // A later request shows that the log has caught up, even if the client sent none.
    await mirror.version('acme/widget', '2.0.0')
    const expected = CLIENT_TRUSTS_PLUGIN_CACHE ? [] : ['GET acme/widget index.json']
    await expect
      .poll(() => listLoggedRequests(mirror).slice(COLD_REQUESTS))
      .toEqual([...expected, 'GET acme/widget 2.0.0.json'])
  })

  test('two concurrent inits on a cold cache cause only one archive download from the origin', async () => {
    await using origin = await startOrigin()
    const release = await origin.publish({ provider: 'acme/widget', version: '1.0.0', archiveBytes: 2_000_000 })
    // Slow enough that the second client comes while the first one's download runs.
    origin.fault({ kind: 'archive' }, { trickle: 1_000_000 })
    await using mirror = await startMirror({ origin })
    await using one = await createMirrorWorkspace(mirror)
    await using two = await createMirrorWorkspace(mirror)

    const runs = await Promise.all([one.run(['init']), two.run(['init'])])
    for (const { code, output } of runs) expect(code, output).toBe(0)
    expect(origin.count('archive')).toBe(1)
    expect(origin.count('versions')).toBe(1)
    for (const { lockFile } of [one, two]) {
      expect(parseLockHashes(await lockFile())).toEqual(getExpectedLockHashes(release.package(CURRENT_PLATFORM)))
    }
  })

  test('provider addresses that differ in case, including Unicode hosts, share one cached provider', async () => {
    await using origin = await startOrigin({ hosts: ['xn--bcher-kva.example.test'] })
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    for (const source of ['bücher.example.test/Acme/Widget', 'BÜCHER.example.test/acme/widget']) {
      await using terraform = await createMirrorWorkspace(mirror, { providers: { widget: { source } } })
      const run = await terraform.run(['init'])
      expect(run.code, run.output).toBe(0)
    }
    expect(origin.count('archive')).toBe(1)
    expect(origin.count('versions')).toBe(1)
  })

  test("the client's credentials for the mirror reach neither the origin nor the log", async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    const label = new URL(mirror.url).host
    await using bearer = await createMirrorWorkspace(mirror, {
      cliConfig: networkMirrorConfig(mirror.baseUrl) + credentialsConfig(label, 's3cr3t-token'),
    })
    await using basic = await createMirrorWorkspace(mirror, {
      cliConfig: networkMirrorConfig(mirror.baseUrl.replace('//', '//someone:s3cr3t-password@')),
    })

    for (const terraform of [bearer, basic]) {
      const run = await terraform.run(['init'])
      expect(run.code, run.output).toBe(0)
    }
    expect(origin.requests.length).toBeGreaterThan(0)
    for (const { headers } of origin.requests) expect(headers.authorization).toBeUndefined()
    expect(mirror.logText).not.toContain('s3cr3t')
  })

  test('init reports a provider or platform that the origin lacks as not found or not available', async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/elsewhere', version: '1.0.0', platforms: ['plan9_386'] })
    await using mirror = await startMirror({ origin })
    const absent = { widget: { source: `${REGISTRY_HOST}/acme/absent` } }
    const elsewhere = { widget: { source: `${REGISTRY_HOST}/acme/elsewhere` } }
    await using first = await createMirrorWorkspace(mirror, { providers: absent })
    await using second = await createMirrorWorkspace(mirror, { providers: elsewhere })

    expect((await first.run(['init'])).output).toContain('was not found in any of the search locations')
    expect((await second.run(['init'])).output).toMatch(/does not have a package available for your current platform/)
    expect(origin.count('archive')).toBe(0)
  })
})
