import { describe, expect, test } from 'vitest'
import { getExpectedLockHashes } from '../../../fixtures/client-differences.ts'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import {
  createMirrorWorkspace,
  listLoggedRequests,
  parseLockHashes,
  REGISTRY_HOST,
  requireWidgetProvider,
} from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import {
  CURRENT_PLATFORM,
  createWorkspace,
  formatHostBlock,
  terraformAvailable,
} from '../../../fixtures/terraform-cli.ts'

/** Two platforms other than this machine's. */
const OTHER_PLATFORMS = ['darwin_arm64', 'linux_arm64', 'windows_amd64']
  .filter((each) => each !== CURRENT_PLATFORM)
  .slice(0, 2)
const LOCKED_PLATFORMS = [CURRENT_PLATFORM, ...OTHER_PLATFORMS]

describe.skipIf(terraformAvailable() === undefined)('lock files with the mirror', () => {
  test('`providers lock -net-mirror` locks three platforms, and writes the same file when repeated', async () => {
    await using origin = await startOrigin()
    const release = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    const args = [
      'providers',
      'lock',
      `-net-mirror=${mirror.baseUrl}`,
      ...LOCKED_PLATFORMS.map((each) => `-platform=${each}`),
    ]

    await using cold = await createMirrorWorkspace(mirror)
    const run = await cold.run(args)
    expect(run.code, run.output).toBe(0)
    const lock = await cold.lockFile()
    expect(parseLockHashes(lock).toSorted()).toEqual(
      getExpectedLockHashes(...LOCKED_PLATFORMS.map((each) => release.package(each))),
    )
    for (const platform of LOCKED_PLATFORMS) {
      await expect.poll(() => listLoggedRequests(mirror)).toContain(`GET acme/widget 1.0.0 ${platform}`)
    }

    // Repeats the command with an existing and a new lock file, now that VERSION.json lists h1 as well as zh. zh comes
    // first, because otherwise the client unpacks the archive before it verifies it.
    const fetchListedArchives = async () => (await mirror.version('acme/widget', '1.0.0')).json().archives
    for (const platform of LOCKED_PLATFORMS) {
      const { sha256, h1 } = release.package(platform)
      await expect.poll(async () => (await fetchListedArchives())[platform].hashes).toEqual([`zh:${sha256}`, h1])
    }
    await cold.run(args)
    expect(await cold.lockFile()).toBe(lock)
    await using warm = await createMirrorWorkspace(mirror)
    await warm.run(args)
    expect(await warm.lockFile()).toBe(lock)
    expect(origin.count('archive')).toBe(3)

    await using terraform = await createMirrorWorkspace(mirror, { lockFile: lock })
    expect(await terraform.run(['init', '-lockfile=readonly'])).toMatchObject({ code: 0 })
  })

  test('a lock file created at the origin works through the mirror, read-only and for other platforms', async () => {
    await using origin = await startOrigin()
    const release = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    const lock = await lockAtOrigin(origin, ['init'])
    expect(parseLockHashes(lock)).toHaveLength(1 + release.packages.length)
    await using mirror = await startMirror({ origin })

    await using here = await createMirrorWorkspace(mirror, { lockFile: lock })
    const run = await here.run(['init', '-lockfile=readonly'])
    expect(run.code, run.output).toBe(0)
    expect(await here.installed()).toEqual([`${REGISTRY_HOST}/acme/widget/1.0.0/${CURRENT_PLATFORM}`])
    expect(await here.lockFile()).toBe(lock)

    // The lock file has only zh hashes for the other platforms, so only the origin's exact bytes match.
    for (const platform of OTHER_PLATFORMS) {
      await using elsewhere = await createMirrorWorkspace(mirror, { lockFile: lock })
      const run = await elsewhere.run(['providers', 'lock', `-net-mirror=${mirror.baseUrl}`, `-platform=${platform}`])
      expect(run.code, run.output).toBe(0)
      expect(parseLockHashes(await elsewhere.lockFile())).toContain(release.package(platform).h1)
    }
  })

  test('a lock file created at the origin for two platforms works through the mirror for both', async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/gadget', version: '2.3.4' })
    const [other = ''] = OTHER_PLATFORMS
    const providers = { gadget: { source: `${REGISTRY_HOST}/acme/gadget` } }
    const platforms = [`-platform=${CURRENT_PLATFORM}`, `-platform=${other}`]
    const lock = await lockAtOrigin(origin, ['providers', 'lock', ...platforms], providers)
    await using mirror = await startMirror({ origin })

    await using here = await createMirrorWorkspace(mirror, { providers, lockFile: lock })
    const run = await here.run(['init', '-lockfile=readonly'])
    expect(run.code, run.output).toBe(0)
    await using both = await createMirrorWorkspace(mirror, { providers, lockFile: lock })
    const again = await both.run(['providers', 'lock', `-net-mirror=${mirror.baseUrl}`, ...platforms])
    expect(again.code, again.output).toBe(0)
    expect(again.output).toContain('All checksums for this platform were already tracked')
    expect(await both.lockFile()).toBe(lock)
  })

  test("a read-only init fails if the lock file has only another platform's hashes", async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    const [other = ''] = OTHER_PLATFORMS
    await using mirror = await startMirror({ origin })
    await using terraform = await createMirrorWorkspace(mirror)
    await terraform.run(['providers', 'lock', `-net-mirror=${mirror.baseUrl}`, `-platform=${other}`])

    const run = await terraform.run(['init', '-lockfile=readonly'])
    expect(run.code).toBe(1)
    expect(run.output).toContain('match')
    expect(await terraform.installed()).toEqual([])
  })

  test('a lock file created through the mirror can be extended at the origin without conflicts', async () => {
    await using origin = await startOrigin()
    const release = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    await using mirror = await startMirror({ origin })
    await using terraform = await createMirrorWorkspace(mirror)
    await terraform.run(['init'])
    const mirrored = await terraform.lockFile()

    const platforms = LOCKED_PLATFORMS.map((each) => `-platform=${each}`)
    const direct = formatHostBlock(REGISTRY_HOST, origin.services())
    await using grown = await createMirrorWorkspace(mirror, {
      lockFile: mirrored,
      cliConfig: direct,
      caPem: origin.caPem,
    })
    const run = await grown.run(['providers', 'lock', ...platforms])
    expect(run.code, run.output).toBe(0)
    expect(await grown.lockFile()).toBe(await lockAtOrigin(origin, ['providers', 'lock', ...platforms]))
    expect(parseLockHashes(await grown.lockFile())).toEqual(expect.arrayContaining(parseLockHashes(mirrored)))
    expect(parseLockHashes(await grown.lockFile())).toContain(`zh:${release.package(CURRENT_PLATFORM).sha256}`)
  })
})

/** The lock file that the CLI writes when it queries the origin directly. */
async function lockAtOrigin(
  origin: TestOrigin,
  args: readonly string[],
  providers = requireWidgetProvider(),
): Promise<string> {
  await using terraform = await createWorkspace({
    providers,
    cliConfig: formatHostBlock(REGISTRY_HOST, origin.services()),
    caPem: origin.caPem,
  })
  const run = await terraform.run(args)
  expect(run.code, run.output).toBe(0)
  origin.reset()
  return await terraform.lockFile()
}
