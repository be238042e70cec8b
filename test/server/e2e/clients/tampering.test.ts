import { describe, expect, test } from 'vitest'
import { ARCHIVE_FAILURE_OUTPUT } from '../../../fixtures/client-differences.ts'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import { createMirrorWorkspace, formatLoggedErrors, REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { createOriginSigningKey } from '../../../fixtures/origin/origin-key.ts'
import {
  CURRENT_PLATFORM,
  formatHostBlock,
  networkMirrorConfig,
  terraformAvailable,
} from '../../../fixtures/terraform-cli.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

/** What is wrong at the origin, and what the log of the mirror must say. */
interface Tampering {
  readonly what: string
  readonly cause: RegExp
  readonly publish: (origin: TestOrigin) => Promise<unknown>
}

const widget = { provider: 'acme/widget', version: '1.0.0' } as const

const TAMPERINGS: readonly Tampering[] = [
  {
    what: 'one byte of the archive is wrong',
    cause: /CHECKSUM_MISMATCH: .*has SHA-256 [0-9a-f]{64}, but [0-9a-f]{64} is published/,
    async publish(origin) {
      await origin.publish(widget)
      origin.fault({ kind: 'archive' }, { wrongBytes: true })
    },
  },
  {
    what: 'the archive belongs to another version',
    cause: /CHECKSUM_MISMATCH: .*has SHA-256 [0-9a-f]{64}, but [0-9a-f]{64} is published/,
    async publish(origin) {
      await origin.publish(widget)
      const older = await origin.publish({ ...widget, version: '0.9.0' })
      origin.fault({ kind: 'archive', version: '1.0.0' }, { body: await older.package(CURRENT_PLATFORM).bytes() })
    },
  },
  {
    what: 'the archive is silently truncated',
    cause: /CHECKSUM_MISMATCH|UPSTREAM_/,
    async publish(origin) {
      await origin.publish(widget)
      origin.fault({ kind: 'archive' }, { shortChunked: 0.6 })
    },
  },
  {
    what: 'the signing key is not the listed key',
    cause: /SIGNATURE_INVALID/,
    async publish(origin) {
      await origin.publish({ ...widget, key: await createOriginSigningKey(), listedKeys: [origin.key] })
    },
  },
  {
    what: 'the key is revoked',
    cause: /SIGNATURE_INVALID: .*revoked/i,
    publish: async (origin) => origin.publish({ ...widget, key: await createOriginSigningKey({ revoked: true }) }),
  },
  {
    what: 'the release is unsigned',
    cause: /SIGNATURE_(REQUIRED|MISSING)/,
    publish: (origin) => origin.publish({ ...widget, key: null }),
  },
  {
    what: 'the signature is for other content',
    cause: /SIGNATURE_INVALID/,
    async publish(origin) {
      await origin.publish(widget)
      origin.fault({ kind: 'signature' }, { body: await origin.key.sign(Buffer.from('of something else')) })
    },
  },
  {
    what: 'SHA256SUMS was changed after it was signed',
    cause: /SIGNATURE_INVALID|CHECKSUM_MISMATCH/,
    async publish(origin) {
      const { sums } = await origin.publish(widget)
      origin.fault({ kind: 'sums' }, { body: sums.toString().replaceAll(/^[0-9a-f]{64}/gm, '0'.repeat(64)) })
    },
  },
]

describe.skipIf(terraformAvailable() === undefined)('terraform with a compromised origin', () => {
  test.each(TAMPERINGS)('init fails, installs nothing, and the mirror logs the cause if $what', async (tampering) => {
    await using origin = await startOrigin()
    await tampering.publish(origin)
    await using mirror = await startMirror({ origin })
    await using terraform = await createMirrorWorkspace(mirror, { version: '1.0.0' })

    const run = await terraform.run(['init'])
    expect(run.code).toBe(1)
    expect(run.output).toMatch(ARCHIVE_FAILURE_OUTPUT)
    expect(await terraform.installed()).toEqual([])
    expect(await terraform.lockFile()).toBe('')
    await expect.poll(() => formatLoggedErrors(mirror)).toMatch(tampering.cause)
  })

  test("a `direct` block does not bypass the mirror's rejection of a release", async () => {
    await using origin = await startOrigin()
    const key = await createOriginSigningKey()
    await origin.publish({ ...widget, key, listedKeys: [origin.key] })
    await using honest = await startOrigin()
    await honest.publish(widget)
    await using mirror = await startMirror({ origin })
    await using terraform = await createMirrorWorkspace(mirror, {
      cliConfig:
        networkMirrorConfig(mirror.baseUrl, { direct: true }) + formatHostBlock(REGISTRY_HOST, honest.services()),
      caPem: honest.caPem,
    })

    const run = await terraform.run(['init'])
    expect(run.code).toBe(1)
    expect(await terraform.installed()).toEqual([])
    expect(honest.count('archive')).toBe(0)
  })

  test('a rejected archive installs five minutes after the origin is fixed, without a restart', async () => {
    const clock = new TestClock()
    await using origin = await startOrigin()
    await origin.publish(widget)
    await using mirror = await startMirror({ origin, now: clock.now })
    await using terraform = await createMirrorWorkspace(mirror)
    const fault = origin.fault({ kind: 'archive' }, { wrongBytes: true })
    expect(await terraform.run(['init'])).toMatchObject({ code: 1 })
    fault.clear()
    // The rejection is cached for this long, so that repeated requests cause no download.
    clock.advance(5 * 60_000)

    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
  })

  test('a cached archive still matches lock files after the origin republishes the version', async () => {
    let now = Date.now()
    await using origin = await startOrigin()
    await origin.publish(widget)
    await using mirror = await startMirror({ origin, now: () => now })
    await using first = await createMirrorWorkspace(mirror)
    await first.run(['init'])
    await origin.publish(widget)
    now += 24 * 3_600_000

    await using second = await createMirrorWorkspace(mirror, { lockFile: await first.lockFile() })
    const run = await second.run(['init', '-lockfile=readonly'])
    expect(run.code, run.output).toBe(0)
    await expect
      .poll(() => formatLoggedErrors(mirror))
      .toMatch(/RELEASE_CHANGED: .*was [0-9a-f]{64}, and is now [0-9a-f]{64}/)
  })
})
