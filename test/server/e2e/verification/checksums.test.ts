import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror, type TestMirrorResponse } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { JsonResponseBody, PublishProviderOptions } from '../../../fixtures/origin/release.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

const PLATFORMS = ['linux_amd64', 'darwin_arm64', 'windows_amd64']
const WHEN_LISTED = { verification: { signatures: 'whenListed' } }

const clock = new TestClock()
const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: TestMirror
/** Accepts releases without keys. */
let lenient: TestMirror
let provider: string

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  mirror = opened.use(await startMirror({ origin, now: clock.now }))
  lenient = opened.use(await startMirror({ origin, config: WHEN_LISTED }))
})
beforeEach(() => {
  origin.reset()
  mirror.clearLog()
  provider = origin.unusedProvider()
})
afterAll(() => opened.disposeAsync())

function publish(publication: Partial<PublishProviderOptions>) {
  return origin.publish({ provider, version: '1.0.0', platforms: PLATFORMS, ...publication })
}

function platformsIn(response: TestMirrorResponse): string[] {
  expect(response.status).toBe(200)
  return Object.keys(response.json().archives)
}

/** Changes the download metadata of one platform only. */
function onlyFor(
  platform: string,
  change: (document: JsonResponseBody) => JsonResponseBody,
): NonNullable<PublishProviderOptions['document']> {
  return (document, each) => (each === platform ? change(document) : document)
}

function without(document: JsonResponseBody, ...keys: string[]): JsonResponseBody {
  return Object.fromEntries(Object.entries(document).filter(([key]) => !keys.includes(key)))
}

describe('the hashes in VERSION.json', () => {
  test('each platform lists its own zh from the verified SHA256SUMS first, and its h1 once it is cached', async () => {
    const release = await publish({})
    const { archives } = (await mirror.version(provider, '1.0.0')).json()
    for (const { platform, sha256 } of release.packages) {
      expect(archives[platform].hashes).toEqual([`zh:${sha256}`])
    }
    await mirror.archive(provider, '1.0.0', 'linux_amd64')
    const { h1, sha256 } = release.package('linux_amd64')
    await expect
      .poll(async () => (await mirror.version(provider, '1.0.0')).json().archives.linux_amd64.hashes)
      .toEqual([`zh:${sha256}`, h1])
  })

  test('a platform without a hash that can be trusted is left out', async () => {
    await publish({ key: null, document: onlyFor('windows_amd64', (each) => without(each, 'shasum', 'shasums_url')) })
    const document = await lenient.version(provider, '1.0.0')
    expect(platformsIn(document)).toEqual(['darwin_arm64', 'linux_amd64'])
    for (const { hashes } of Object.values<{ hashes: string[] }>(document.json().archives)) {
      expect(hashes[0]).toMatch(/^zh:[0-9a-f]{64}$/)
    }
    expect((await lenient.archive(provider, '1.0.0', 'windows_amd64')).json().code).toBe('CHECKSUM_MISSING')
  })

  test('unsigned "packages" hashes are listed if they agree with SHA256SUMS, and dropped otherwise', async () => {
    const release = await publish({ packages: true })
    const withWrongHashes = onlyFor('darwin_arm64', (each) => {
      const { darwin_arm64, ...others } = each.packages as Record<string, JsonResponseBody>
      const hashes = [`zh:${'0'.repeat(64)}`, 'h1:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=']
      return { ...each, packages: { ...others, darwin_arm64: { ...darwin_arm64, hashes } } }
    })
    await publish({ version: '1.1.0', packages: true, document: withWrongHashes })
    const honest = (await mirror.version(provider, '1.0.0')).json().archives
    const { sha256, h1 } = release.package('darwin_arm64')
    expect(honest.darwin_arm64.hashes).toEqual([`zh:${sha256}`, h1])
    const conflicting = (await mirror.version(provider, '1.1.0')).json().archives
    expect(conflicting.darwin_arm64.hashes).toHaveLength(1)
    expect(conflicting.linux_amd64.hashes).toHaveLength(2)
    expect(origin.count('archive')).toBe(0)
    expect(mirror.logText).toContain('dropped')
  })
})

describe('download metadata that contradicts SHA256SUMS', () => {
  test.each(['linux_amd64', 'windows_amd64'])(
    'only %s is rejected if its shasum contradicts SHA256SUMS, until the origin corrects it',
    async (platform) => {
      const wrong = 'a'.repeat(64)
      const document = onlyFor(platform, (each) => ({ ...each, shasum: wrong }))
      const release = await publish({ document })
      const others = PLATFORMS.filter((each) => each !== platform).sort()
      expect(platformsIn(await mirror.version(provider, '1.0.0'))).toEqual(others)
      const rejected = await mirror.archive(provider, '1.0.0', platform)
      expect([rejected.status, rejected.json().code]).toEqual([502, 'CHECKSUM_MISMATCH'])
      expect(rejected.json().error).toContain(wrong)
      expect(rejected.json().error).toContain(release.package(platform).sha256)
      for (const each of others) expect((await mirror.archive(provider, '1.0.0', each)).status).toBe(200)

      // The origin now serves correct metadata for the same files.
      const repaired = origin.fault(
        { kind: 'download', platform },
        { body: JSON.stringify({ ...release.document(platform), shasum: release.package(platform).sha256 }) },
      )
      clock.advance(60_000)
      expect(platformsIn(await mirror.version(provider, '1.0.0'))).toEqual([...PLATFORMS].sort())
      expect((await mirror.archive(provider, '1.0.0', platform)).status).toBe(200)
      expect(repaired.hitCount).toBeGreaterThan(0)
    },
  )
})

describe('a file without a line in SHA256SUMS', () => {
  test.each(['linux_amd64', 'darwin_arm64'])(
    'only %s is rejected if SHA256SUMS has no line for it',
    async (platform) => {
      const release = await publish({ sums: (text) => text.replace(new RegExp(`^.*_${platform}\\.zip\\n`, 'm'), '') })
      const others = PLATFORMS.filter((each) => each !== platform).sort()
      expect(platformsIn(await mirror.version(provider, '1.0.0'))).toEqual(others)
      const rejected = await mirror.archive(provider, '1.0.0', platform)
      expect([rejected.status, rejected.json().code]).toEqual([502, 'CHECKSUM_MISSING'])
      expect(rejected.json().error).toContain(`no checksum entry for ${release.package(platform).filename}`)
      for (const each of others) expect((await mirror.archive(provider, '1.0.0', each)).status).toBe(200)
      expect(origin.count(`archive ${provider} 1.0.0 ${platform}`)).toBe(0)
    },
  )
})

describe('the lookup of an archive in SHA256SUMS', () => {
  test.each([
    ['of another provider type', (platform: string) => `terraform-provider-other_v1.2.0_${platform}.zip`],
    ['that follows no convention', (platform: string) => `${platform}-build.7 (final).zip`],
    ['with a plus', (platform: string) => `widget+debug_${platform}.zip`],
  ])('the checksum is found for a file name %s', async (_what, filename) => {
    const release = await publish({ filename })
    expect(platformsIn(await mirror.version(provider, '1.0.0'))).toEqual([...PLATFORMS].sort())
    const archive = await mirror.archive(provider, '1.0.0', 'linux_amd64')
    expect(archive.body.equals(await release.package('linux_amd64').bytes())).toBe(true)
  })

  const digest = '0123456789abcdef'.repeat(4)
  test('SHA256SUMS may have a byte order mark, a comment, binary markers, CRLF and a manifest line', async () => {
    const manifest = `${digest}  terraform-provider-widget_1.0.0_manifest.json\n`
    const sums = (text: string) =>
      `\ufeff# checksums\n${text}${manifest}`.replaceAll('  ', ' *').replaceAll('\n', '\r\n')
    const release = await publish({ sums })
    const { archives } = (await mirror.version(provider, '1.0.0')).json()
    for (const { platform, sha256 } of release.packages) expect(archives[platform]?.hashes[0]).toBe(`zh:${sha256}`)
    expect((await mirror.archive(provider, '1.0.0', 'linux_amd64')).status).toBe(200)
  })

  test('SHA256SUMS with two digests for one file name is rejected', async () => {
    await publish({ sums: (text) => `${text}${digest}  terraform-provider-widget_1.0.0_linux_amd64.zip\n` })
    const response = await mirror.version(provider, '1.0.0')
    expect([response.status, response.json().code]).toEqual([502, 'CHECKSUMS_INVALID'])
    expect(response.json().error).toContain(digest)
  })
})

describe('download metadata without a checksums or signature URL', () => {
  const blanks: [string, (document: JsonResponseBody, key: string) => JsonResponseBody][] = [
    ['is empty', (document, key) => ({ ...document, [key]: '' })],
    ['is blank', (document, key) => ({ ...document, [key]: '  ' })],
    ['is null', (document, key) => ({ ...document, [key]: null })],
    ['is missing', (document, key) => without(document, key)],
  ]
  test.each(blanks)(
    'a release with a signing key is rejected without any download if shasums_url %s',
    async (_how, change) => {
      await publish({ document: (each) => change(each, 'shasums_url') })
      for (const each of [mirror, lenient]) {
        const response = await each.version(provider, '1.0.0')
        expect([response.status, response.json().code]).toEqual([502, 'CHECKSUMS_INVALID'])
        expect((await each.archive(provider, '1.0.0', 'linux_amd64')).status).toBe(502)
      }
      expect(origin.count(`sums ${provider}`) + origin.count('archive') + origin.count('other')).toBe(0)
    },
  )

  test.each(blanks)('a release with a signing key is rejected if shasums_signature_url %s', async (_how, change) => {
    await publish({ document: (each) => change(each, 'shasums_signature_url') })
    const response = await lenient.version(provider, '1.0.0')
    expect([response.status, response.json().code]).toEqual([502, 'SIGNATURE_MISSING'])
    expect(origin.count(`signature ${provider}`) + origin.count('archive')).toBe(0)
  })

  test.each(blanks)(
    'a release without signing keys is verified by its shasum alone if shasums_url %s',
    async (_how, change) => {
      const release = await publish({ key: null, document: (each) => change(each, 'shasums_url') })
      const { archives } = (await lenient.version(provider, '1.0.0')).json()
      for (const { platform, sha256 } of release.packages) expect(archives[platform].hashes).toEqual([`zh:${sha256}`])
      expect((await lenient.archive(provider, '1.0.0', 'linux_amd64')).status).toBe(200)
      origin.fault({ kind: 'archive' }, { wrongBytes: true })
      const rejected = await lenient.archive(provider, '1.0.0', 'darwin_arm64')
      expect([rejected.status, rejected.json().code]).toEqual([502, 'CHECKSUM_MISMATCH'])
    },
  )
})
