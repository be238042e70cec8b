import { glob, mkdtempDisposable, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { getBlobFilePath, sha256 } from '../../../fixtures/cached-archive.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { PublishProviderOptions, TestProviderRelease } from '../../../fixtures/origin/release.ts'
import {
  downloadMetadataPath,
  fetchProviderPackage,
  fetchVerificationFiles,
  requestDownloadMetadata,
  requestProviderVersions,
  resolveMirrorLink,
} from '../../../fixtures/registry-client.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'

/** How the provider registry protocol responds from the cache alone, and how it repairs incomplete records. */

const LENIENT = 'other.example.test'
const CACHED = 'linux_amd64'
const UNCACHED = 'darwin_arm64'
const SEALED = { mode: 'sealed' }

let origin: TestOrigin

beforeAll(async () => {
  origin = await startOrigin()
})
afterAll(() => origin[Symbol.asyncDispose]())

let published = 0
/** Publishes a release under a name of its own. */
async function publish(
  more: Partial<PublishProviderOptions> = {},
): Promise<{ provider: string; release: TestProviderRelease }> {
  const provider = `acme/kept-${++published}`
  return { provider, release: await origin.publish({ provider, version: '1.0.0', ...more }) }
}

/** Creates a mirror directory in which one archive of each provider is cached. */
async function createWarmDirectory(providers: readonly string[]) {
  const directory = await mkdtempDisposable(join(tmpdir(), 'test-kept-'))
  await using mirror = await startMirror({ origin, directory: directory.path, config: lenient() })
  for (const provider of providers) {
    expect((await mirror.archive(provider, '1.0.0', CACHED)).status).toBe(200)
    await expect.poll(() => h1Known(mirror, provider)).toBe(true)
  }
  return directory
}

function lenient(more: Record<string, unknown> = {}) {
  return { ...more, origins: { [LENIENT]: { verification: { signatures: 'whenListed' } } } }
}

async function h1Known(mirror: TestMirror, provider: string): Promise<boolean> {
  const { archives } = (await mirror.version(provider, '1.0.0')).json()
  return archives[CACHED].hashes.length > 1
}

describe('the registry protocol of a sealed mirror', () => {
  test('a sealed mirror lists and serves only cached archives, but has signed metadata for all platforms', async () => {
    const { provider, release } = await publish({ protocols: ['5.7'] })
    await origin.publish({ provider, version: '1.1.0' })
    await using directory = await createWarmDirectory([provider])
    origin.reset()
    await using mirror = await startMirror({ origin, directory: directory.path, config: lenient(SEALED) })
    expect((await requestProviderVersions(mirror, provider)).json()).toEqual({
      versions: [{ version: '1.0.0', protocols: ['5.7'], platforms: [{ os: 'linux', arch: 'amd64' }] }],
    })
    for (const { platform, sha256 } of release.packages) {
      const { document, sums, signature, archivePath } = await fetchVerificationFiles(
        mirror,
        provider,
        '1.0.0',
        platform,
      )
      expect(document.shasum).toBe(sha256)
      expect(document.signing_keys).toEqual(release.document(platform)?.signing_keys)
      expect(sums.body.equals(release.sums)).toBe(true)
      expect(signature.body.equals(release.signature ?? Buffer.alloc(0))).toBe(true)
      const archive = await mirror.request(archivePath)
      expect(archive.status).toBe(platform === CACHED ? 200 : 404)
    }
    for (const [path, status] of [
      [downloadMetadataPath(provider, '1.0.0', 'plan9_mips'), 404],
      [downloadMetadataPath(provider, '1.1.0', CACHED), 404],
      [downloadMetadataPath('acme/unknown', '1.0.0', CACHED), 404],
    ] as const) {
      const response = await mirror.request(path)
      expect([response.status, response.json().code]).toEqual([status, 'NOT_CACHED'])
    }
    expect((await requestProviderVersions(mirror, 'acme/unknown')).json().code).toBe('NOT_CACHED')
    expect(origin.connections).toBe(0)
  })

  test('a sealed mirror includes the "packages" field only if cached archives confirm all of it', async () => {
    const some = await publish({ packages: true })
    const all = await publish({ packages: true, platforms: [CACHED] })
    await using directory = await createWarmDirectory([some.provider, all.provider])
    await using mirror = await startMirror({ origin, directory: directory.path, config: lenient(SEALED) })
    expect((await requestDownloadMetadata(mirror, some.provider, '1.0.0', CACHED)).json()).not.toHaveProperty(
      'packages',
    )
    const whole = async () => (await requestDownloadMetadata(mirror, all.provider, '1.0.0', CACHED)).json().packages
    await expect.poll(whole).toEqual(all.release.document(CACHED)?.packages)
  })
})

describe('the "packages" field of an online mirror', () => {
  let mirror: TestMirror
  beforeAll(async () => {
    mirror = await startMirror({ origin })
  })
  afterAll(() => mirror[Symbol.asyncDispose]())

  const wrong = 'c0ffee'.repeat(10).padEnd(64, '0')
  // biome-ignore lint/suspicious/noExplicitAny: tests change documents at will
  type Change = (packages: any) => void
  const rows: [string, Change, boolean][] = [
    ['that is correct for cached and uncached platforms', () => undefined, true],
    ['with an unknown hash scheme', (packages) => packages[UNCACHED].hashes.push('h9:abc'), true],
    ['with a wrong zh of another platform', (packages) => packages[UNCACHED].hashes.splice(0, 1, `zh:${wrong}`), false],
    ['with a wrong zh beside the right one', (packages) => packages[UNCACHED].hashes.push(`zh:${wrong}`), false],
    [
      'with a wrong h1 of a cached archive',
      (packages) => packages[CACHED].hashes.splice(1, 1, packages[UNCACHED].hashes[1]),
      false,
    ],
    ['with a wrong size of a cached archive', (packages) => packages[CACHED].package_size++, false],
    [
      'with a platform that is not in SHA256SUMS',
      (packages) => Object.assign(packages, { plan9_mips: { hashes: [`zh:${wrong}`], package_size: 1 } }),
      false,
    ],
    ['without the requested platform', (packages) => delete packages[CACHED], false],
    ['without a size', (packages) => delete packages[UNCACHED].package_size, false],
    ['with an entry that is not an object', (packages) => Object.assign(packages, { [UNCACHED]: null }), false],
  ]
  test.each(rows)('a "packages" field %s is either passed on whole or dropped', async (_, change, passes) => {
    let given: unknown
    const { provider } = await publish({
      packages: true,
      document(document) {
        const packages = structuredClone(document.packages)
        change(packages)
        given = packages
        return { ...document, packages }
      },
    })
    expect((await mirror.archive(provider, '1.0.0', CACHED)).status).toBe(200)
    // A conflict with the archive itself shows only once its hash is computed.
    const packages = async () => (await requestDownloadMetadata(mirror, provider, '1.0.0', CACHED)).json().packages
    await expect.poll(packages).toEqual(passes ? given : undefined)
    const logged = mirror.logLines.filter(
      ({ msg, release }) => String(msg).includes('"packages"') && String(release).includes(`${provider} `),
    )
    expect(logged).toHaveLength(passes ? 0 : 1)
  })
})

describe('incomplete records', () => {
  test('an old record without its signature file is completed online, and served with an empty one when sealed', async () => {
    const provider = `${LENIENT}/acme/older`
    const release = await origin.publish({ provider, version: '1.0.0', listedKeys: [] })
    await using directory = await createWarmDirectory([provider])
    const signature = sha256(release.signature ?? Buffer.alloc(0))
    for await (const path of glob('data/records/**/release.json', { cwd: directory.path })) {
      const file = join(directory.path, path)
      const text = await readFile(file, 'utf8')
      expect(text).toContain(signature)
      await writeFile(file, text.replaceAll(new RegExp(`,\\s*"signature":\\s*"${signature}"`, 'g'), ''))
    }
    {
      await using sealed = await startMirror({ origin, directory: directory.path, config: lenient(SEALED) })
      const { document, signature } = await fetchVerificationFiles(sealed, provider, '1.0.0', CACHED)
      expect([document.shasum, signature.status, signature.body.length]).toEqual([
        release.package(CACHED).sha256,
        200,
        0,
      ])
    }
    await using mirror = await startMirror({ origin, directory: directory.path, config: lenient() })
    const completed = await fetchVerificationFiles(mirror, provider, '1.0.0', CACHED)
    expect(completed.signature.body.equals(release.signature ?? Buffer.alloc(0))).toBe(true)
  })

  test.each(['sums', 'signature', 'keys'] as const)(
    'a lost %s file is fetched again online, and a sealed mirror reports the loss',
    async (lost) => {
      const { provider, release } = await publish()
      await using directory = await createWarmDirectory([provider])
      const keys = Buffer.from(JSON.stringify(release.document(CACHED)?.signing_keys))
      const bytes = { sums: release.sums, signature: release.signature ?? Buffer.alloc(0), keys }[lost]
      const clock = new TestClock()
      const options = { origin, directory: directory.path, now: clock.now }
      const lose = async (mirror: TestMirror) => {
        await rm(getBlobFilePath(mirror, sha256(bytes)))
        // The mirror repeats a response for a second without looking for its files.
        clock.advance(1_000)
      }
      {
        await using sealed = await startMirror({ ...options, config: lenient(SEALED) })
        const path = downloadMetadataPath(provider, '1.0.0', CACHED)
        const { shasums_url: sums } = (await sealed.request(path)).json()
        await lose(sealed)
        const response = await sealed.request(path)
        expect([response.status, response.json().code]).toEqual([500, 'STORAGE_FAILED'])
        expect(response.json().error).toContain('checksums or signatures')
        expect((await sealed.request(resolveMirrorLink(path, sums))).status).toBe(lost === 'sums' ? 500 : 200)
        // The network mirror protocol needs only the recorded verification result.
        expect((await sealed.archive(provider, '1.0.0', CACHED)).status).toBe(200)
      }
      await using mirror = await startMirror({ ...options, config: lenient() })
      const found = await fetchProviderPackage(mirror, provider, '1.0.0', CACHED)
      expect(found.sums.body.equals(release.sums)).toBe(true)
      expect(found.document.signing_keys).toEqual(release.document(CACHED)?.signing_keys)
      await lose(mirror)
      const again = await mirror.request(
        resolveMirrorLink(downloadMetadataPath(provider, '1.0.0', CACHED), found.document.shasums_url),
      )
      expect(again.body.equals(release.sums)).toBe(true)
    },
  )
})
