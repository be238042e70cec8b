import { describe, expect, test } from 'vitest'
import { ARCHIVE_FAILURE_OUTPUT, getExpectedLockHashes } from '../../../fixtures/client-differences.ts'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import {
  createMirrorWorkspace,
  formatLoggedErrors,
  listLoggedRequests,
  parseLockHashes,
  REGISTRY_HOST,
} from '../../../fixtures/mirror-workspace.ts'
import { startOrigin } from '../../../fixtures/origin/origin.ts'
import { CURRENT_PLATFORM, terraformAvailable } from '../../../fixtures/terraform-cli.ts'
import { repetitions } from '../../../repetitions.ts'

const HOUR_MS = 3_600_000
const OTHER = CURRENT_PLATFORM === 'darwin_arm64' ? 'linux_amd64' : 'darwin_arm64'

describe.skipIf(terraformAvailable() === undefined)('terraform during an origin outage', () => {
  test.each([
    ['immediately', 0, false],
    ...repetitions<[string, number, boolean]>(
      ['a day later', 24 * HOUR_MS, false],
      ['after a restart of the mirror', 0, true],
    ),
    ['after a restart, a month later', 30 * 24 * HOUR_MS, true],
  ])('a cached provider installs while the origin is down: %s', async (_, passedMs, restarted) => {
    let now = Date.now()
    await using origin = await startOrigin()
    const release = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin, now: () => now })
    await using first = await createMirrorWorkspace(mirror)
    await first.run(['init'])
    await origin.stop()
    now += passedMs
    if (restarted) await mirror.restart()

    await using second = await createMirrorWorkspace(mirror, { version: '1.0.0' })
    const run = await second.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(await second.installed()).toEqual([`${REGISTRY_HOST}/acme/widget/1.0.0/${CURRENT_PLATFORM}`])
    expect(parseLockHashes(await second.lockFile())).toEqual(getExpectedLockHashes(release.package(CURRENT_PLATFORM)))
  })

  test.each(['1.0.0', '1.2.0-beta.1+build.7'])(
    'an uncached platform of %s is still listed, but its download fails and the log explains why',
    async (version) => {
      await using origin = await startOrigin()
      const release = await origin.publish({ provider: 'acme/widget', version })
      await using mirror = await startMirror({ origin, config: { upstream: { retries: 0 } } })
      await using terraform = await createMirrorWorkspace(mirror, { version })
      await terraform.run(['init'])
      const lock = await terraform.lockFile()
      await origin.stop()
      await mirror.restart()

      const metadata = await mirror.version('acme/widget', version)
      expect(metadata.status).toBe(200)
      const { archives } = metadata.json()
      expect(Object.keys(archives).toSorted()).toEqual(release.packages.map(({ platform }) => platform).toSorted())
      expect(archives[OTHER].hashes).toEqual([`zh:${release.package(OTHER).sha256}`])

      const before = listLoggedRequests(mirror).length
      const run = await terraform.run(['providers', 'lock', `-net-mirror=${mirror.baseUrl}`, `-platform=${OTHER}`])
      expect(run.code).toBe(1)
      expect(run.output).toContain(`Could not retrieve providers for locking`)
      expect(run.output).toMatch(ARCHIVE_FAILURE_OUTPUT)
      expect(await terraform.lockFile()).toBe(lock)
      await expect.poll(() => listLoggedRequests(mirror).slice(before)).toContain(`GET acme/widget ${version} ${OTHER}`)
      await expect
        .poll(() => formatLoggedErrors(mirror))
        .toMatch(/UPSTREAM_UNREACHABLE: .*registry\.example\.test.*ECONNREFUSED/)
    },
  )

  test('an uncached provider fails with a gateway error, never with "not found"', async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await origin.publish({ provider: 'acme/gadget', version: '1.0.0' })
    await using mirror = await startMirror({ origin, config: { upstream: { retries: 0 } } })
    await using warm = await createMirrorWorkspace(mirror)
    await warm.run(['init'])
    await origin.stop()

    await using terraform = await createMirrorWorkspace(mirror, {
      providers: { gadget: { source: `${REGISTRY_HOST}/acme/gadget` } },
    })
    const run = await terraform.run(['init'])
    expect(run.code).toBe(1)
    expect(run.output).toMatch(ARCHIVE_FAILURE_OUTPUT)
    expect(run.output).not.toContain('was not found')
  })

  test('a cached provider installs while the origin accepts connections but never responds', async () => {
    let now = Date.now()
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin, now: () => now })
    await using first = await createMirrorWorkspace(mirror)
    await first.run(['init'])
    origin.fault({}, { hang: true })
    now += HOUR_MS

    await using second = await createMirrorWorkspace(mirror)
    const run = await second.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(origin.inFlight).toBeGreaterThan(0)
  })

  test.each([
    ['one version', '1.0.0'],
    ['the whole provider', undefined],
  ])('a locked, cached version still installs after the origin withdraws %s', async (_, withdrawn) => {
    let now = Date.now()
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    if (withdrawn !== undefined) await origin.publish({ provider: 'acme/widget', version: '1.1.0' })
    await using mirror = await startMirror({ origin, now: () => now })
    await using first = await createMirrorWorkspace(mirror, { version: '1.0.0' })
    await first.run(['init'])
    origin.withdraw('acme/widget', withdrawn)
    now += HOUR_MS

    for (const restarted of [false, true]) {
      if (restarted) await mirror.restart()
      await using second = await createMirrorWorkspace(mirror, { version: '1.0.0', lockFile: await first.lockFile() })
      const run = await second.run(['init', '-lockfile=readonly'])
      expect(run.code, run.output).toBe(0)
      expect(await second.installed()).toEqual([`${REGISTRY_HOST}/acme/widget/1.0.0/${CURRENT_PLATFORM}`])
    }
    expect(origin.count('archive')).toBe(1)
  })
})
