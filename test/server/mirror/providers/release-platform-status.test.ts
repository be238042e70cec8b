import { describe, expect, it } from 'vitest'
import {
  getErrorsByPlatform,
  releaseHasNoPackages,
  toReleaseWithPlatformStatus,
  withUnresolvedPlatforms,
} from '../../../../src/server/mirror/providers/release-platform-status.ts'
import type { ProviderReleaseRecord } from '../../../../src/server/mirror/providers/release-record.ts'
import { parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import type { AuthenticatedRelease } from '../../../../src/terraform/verify/authenticate-release.ts'
import { VERSION_1_0_0, widgetV1ReleaseId } from '../parts-fixture.ts'
import { originUnreachableError, sha256OfBytes } from '../scripted-upstream.ts'

const digest = sha256OfBytes(Buffer.from('a'))
const at = '2026-11-30T12:00:00.000Z'
const platform = {
  filename: 'widget.zip',
  digest,
  archiveUrl: 'https://files.example.test/widget.zip',
  protocols: [],
  statedHashes: [],
  authentication: { rule: 'stated-checksum' as const, digest },
  document: {},
  documentUrl: 'https://registry.example.test/',
}

function release(...platforms: string[]): ProviderReleaseRecord {
  return {
    format: 1,
    address: 'registry.example.test/acme/widget',
    version: VERSION_1_0_0,
    spelling: '1.0.0',
    generation: 1,
    firstSeenAt: at,
    recordedAt: at,
    complete: false,
    files: [],
    platforms: Object.fromEntries(platforms.map((name) => [name, platform])),
  }
}

function createResponse(fields: Partial<AuthenticatedRelease>): AuthenticatedRelease {
  const lists = { packages: [], rejected: [], absent: [], unfetched: [], notes: [] }
  return { ...lists, filenames: new Map(), verificationFiles: new Map(), signed: false, mayBeMixed: false, ...fields }
}

const down = originUnreachableError()
const inferred = { filename: 'widget_darwin.zip', digest, authentication: { rule: 'stated-checksum' as const, digest } }
const gaps = createResponse({
  rejected: [{ platform: parsePlatform('windows_386'), error: down }],
  absent: [
    { platform: parsePlatform('linux_arm'), upstreamUrl: 'https://registry.example.test/x', detail: 'never built' },
    { platform: parsePlatform('linux_386'), upstreamUrl: 'https://registry.example.test/y' },
  ],
  unfetched: [
    { platform: parsePlatform('darwin_arm64'), error: down, inferred },
    { platform: parsePlatform('freebsd_arm'), error: down },
  ],
})

describe('errors for missing platforms', () => {
  const problems = getErrorsByPlatform(gaps, widgetV1ReleaseId)

  it('every requested platform that was not accepted has an error', () => {
    const names = ['windows_386', 'darwin_arm64', 'freebsd_arm', 'linux_arm', 'linux_386']
    expect([...problems.keys()]).toEqual(names)
    expect(problems.get('windows_386')).toBe(down)
  })

  it("the error for a missing platform includes the origin's 404 message", () => {
    expect(problems.get('linux_arm')).toMatchObject({
      code: 'PLATFORM_NOT_FOUND',
      message: expect.stringContaining('the origin says: never built'),
      fields: { platform: 'linux_arm', upstreamUrl: 'https://registry.example.test/x', upstreamStatus: 404 },
    })
    expect(problems.get('linux_386')?.message).toMatch(/ is not published for linux_386$/)
  })

  it("a platform's fetch error is dropped if the platform is already recorded", () => {
    const known = withUnresolvedPlatforms(release('windows_386'), gaps, problems)
    expect([...known.problems.keys()]).not.toContain('windows_386')
  })
})

describe('platforms without a response', () => {
  it('a platform whose metadata request failed is inferred if SHA256SUMS lists it', () => {
    const known = withUnresolvedPlatforms(release('linux_amd64'), gaps, new Map())
    expect(known.inferred).toEqual(new Map([['darwin_arm64', inferred]]))
    expect(known.fetchError).toBe(down)
  })

  it('a failed metadata request is ignored if its platform is already recorded', () => {
    const known = withUnresolvedPlatforms(release('darwin_arm64', 'freebsd_arm'), gaps, new Map())
    expect([known.inferred.size, known.fetchError]).toEqual([0, undefined])
  })

  it('unresolved platforms carry over to a newer release record, unless it includes them', () => {
    const before = withUnresolvedPlatforms(release('linux_amd64'), gaps, getErrorsByPlatform(gaps, widgetV1ReleaseId))
    const now = toReleaseWithPlatformStatus(release('linux_amd64', 'darwin_arm64', 'linux_arm'), before)
    expect(now.inferred.size).toBe(0)
    expect([...now.problems.keys()]).toEqual(['windows_386', 'freebsd_arm', 'linux_386'])
    expect(now.fetchError).toBe(down)
    expect(toReleaseWithPlatformStatus(release('linux_amd64'))).toMatchObject({
      inferred: new Map(),
      problems: new Map(),
    })
  })
})

it('a release is empty only if it has neither recorded nor inferred platforms', () => {
  expect(releaseHasNoPackages(toReleaseWithPlatformStatus(release()))).toBe(true)
  expect(releaseHasNoPackages(toReleaseWithPlatformStatus(release('linux_amd64')))).toBe(false)
  expect(releaseHasNoPackages(withUnresolvedPlatforms(release(), gaps, new Map()))).toBe(false)
})
