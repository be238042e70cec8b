import { glob, mkdtempDisposable, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { blobFile, sha256 } from '../../../fixtures/cached-archive.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { Publication, Release } from '../../../fixtures/origin/release.ts'
import {
  askDownload,
  askVersions,
  downloadPath,
  fetchEvidence,
  fetchPackage,
  follow,
} from '../../../fixtures/registry-client.ts'

/* What the provider registry protocol answers from what is cached alone, and how it repairs what is not whole. */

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
async function publish(more: Partial<Publication> = {}): Promise<{ provider: string; release: Release }> {
  const provider = `acme/kept-${++published}`
  return { provider, release: await origin.publish({ provider, version: '1.0.0', ...more }) }
}

/** A folder with what a mirror keeps after one archive of each provider was asked for. */
async function warmFolder(providers: readonly string[]) {
  const folder = await mkdtempDisposable(join(tmpdir(), 'test-kept-'))
  await using mirror = await startMirror({ origin, folder: folder.path, config: lenient() })
  for (const provider of providers) {
    expect((await mirror.archive(provider, '1.0.0', CACHED)).status).toBe(200)
    await expect.poll(() => h1Known(mirror, provider)).toBe(true)
  }
  return folder
}

function lenient(more: Record<string, unknown> = {}) {
  return { ...more, origins: { [LENIENT]: { verification: { signatures: 'whenListed' } } } }
}

async function h1Known(mirror: TestMirror, provider: string): Promise<boolean> {
  const { archives } = (await mirror.version(provider, '1.0.0')).json()
  return archives[CACHED].hashes.length > 1
}

describe('sealed', () => {
  test('lists what is cached, gives documents and evidence of all platforms, and archives that are cached', async () => {
    const { provider, release } = await publish({ protocols: ['5.7'] })
    await origin.publish({ provider, version: '1.1.0' })
    await using folder = await warmFolder([provider])
    origin.reset()
    await using mirror = await startMirror({ origin, folder: folder.path, config: lenient(SEALED) })
    expect((await askVersions(mirror, provider)).json()).toEqual({
      versions: [{ version: '1.0.0', protocols: ['5.7'], platforms: [{ os: 'linux', arch: 'amd64' }] }],
    })
    for (const { platform, sha256 } of release.packages) {
      const { document, sums, signature, archivePath } = await fetchEvidence(mirror, provider, '1.0.0', platform)
      expect(document.shasum).toBe(sha256)
      expect(document.signing_keys).toEqual(release.document(platform)?.signing_keys)
      expect(sums.body.equals(release.sums)).toBe(true)
      expect(signature.body.equals(release.signature ?? Buffer.alloc(0))).toBe(true)
      const archive = await mirror.ask(archivePath)
      expect(archive.status).toBe(platform === CACHED ? 200 : 404)
    }
    for (const [path, status] of [
      [downloadPath(provider, '1.0.0', 'plan9_mips'), 404],
      [downloadPath(provider, '1.1.0', CACHED), 404],
      [downloadPath('acme/unknown', '1.0.0', CACHED), 404],
    ] as const) {
      const answer = await mirror.ask(path)
      expect([answer.status, answer.json().code]).toEqual([status, 'NOT_CACHED'])
    }
    expect((await askVersions(mirror, 'acme/unknown')).json().code).toBe('NOT_CACHED')
    expect(origin.connections).toBe(0)
  })

  test('states no "packages" that is not proven by what is cached, all of it', async () => {
    const some = await publish({ packages: true })
    const all = await publish({ packages: true, platforms: [CACHED] })
    await using folder = await warmFolder([some.provider, all.provider])
    await using mirror = await startMirror({ origin, folder: folder.path, config: lenient(SEALED) })
    expect((await askDownload(mirror, some.provider, '1.0.0', CACHED)).json()).not.toHaveProperty('packages')
    const whole = async () => (await askDownload(mirror, all.provider, '1.0.0', CACHED)).json().packages
    await expect.poll(whole).toEqual(all.release.document(CACHED)?.packages)
  })
})

describe('"packages", online', () => {
  let mirror: TestMirror
  beforeAll(async () => {
    mirror = await startMirror({ origin })
  })
  afterAll(() => mirror[Symbol.asyncDispose]())

  const wrong = 'c0ffee'.repeat(10).padEnd(64, '0')
  // biome-ignore lint/suspicious/noExplicitAny: tests change documents at will
  type Change = (packages: any) => void
  const rows: [string, Change, boolean][] = [
    ['that nothing contradicts, of cached and other platforms', () => undefined, true],
    ['with a hash of a scheme of the future', (packages) => packages[UNCACHED].hashes.push('h9:abc'), true],
    ['with a wrong zh of another platform', (packages) => packages[UNCACHED].hashes.splice(0, 1, `zh:${wrong}`), false],
    ['with a wrong zh beside the right one', (packages) => packages[UNCACHED].hashes.push(`zh:${wrong}`), false],
    [
      'with a wrong h1 of a cached archive',
      (packages) => packages[CACHED].hashes.splice(1, 1, packages[UNCACHED].hashes[1]),
      false,
    ],
    ['with a wrong size of a cached archive', (packages) => packages[CACHED].package_size++, false],
    [
      'with a platform that no line of SHA256SUMS knows',
      (packages) => Object.assign(packages, { plan9_mips: { hashes: [`zh:${wrong}`], package_size: 1 } }),
      false,
    ],
    ['without the platform of the document', (packages) => delete packages[CACHED], false],
    ['without a size', (packages) => delete packages[UNCACHED].package_size, false],
    ['that is no object', (packages) => Object.assign(packages, { [UNCACHED]: null }), false],
  ]
  test.each(rows)('%s passes whole or not at all', async (_, change, passes) => {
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
    // What only the archive itself contradicts is known when its hash is computed.
    const packages = async () => (await askDownload(mirror, provider, '1.0.0', CACHED)).json().packages
    await expect.poll(packages).toEqual(passes ? given : undefined)
    const told = mirror.logLines.filter(
      ({ msg, release }) => String(msg).includes('"packages"') && String(release).includes(`${provider} `),
    )
    expect(told).toHaveLength(passes ? 0 : 1)
  })
})

describe('records that are not whole', () => {
  test('one from before signatures of unsigned releases were kept is completed online, and served as it is sealed', async () => {
    const provider = `${LENIENT}/acme/older`
    const release = await origin.publish({ provider, version: '1.0.0', listedKeys: [] })
    await using folder = await warmFolder([provider])
    const signature = sha256(release.signature ?? Buffer.alloc(0))
    for await (const path of glob('data/records/**/release.json', { cwd: folder.path })) {
      const file = join(folder.path, path)
      const text = await readFile(file, 'utf8')
      expect(text).toContain(signature)
      await writeFile(file, text.replaceAll(new RegExp(`,\\s*"signature":\\s*"${signature}"`, 'g'), ''))
    }
    {
      await using sealed = await startMirror({ origin, folder: folder.path, config: lenient(SEALED) })
      const { document, signature } = await fetchEvidence(sealed, provider, '1.0.0', CACHED)
      expect([document.shasum, signature.status]).toEqual([release.package(CACHED).sha256, 404])
    }
    await using mirror = await startMirror({ origin, folder: folder.path, config: lenient() })
    const completed = await fetchEvidence(mirror, provider, '1.0.0', CACHED)
    expect(completed.signature.body.equals(release.signature ?? Buffer.alloc(0))).toBe(true)
  })

  test.each(['sums', 'signature', 'keys'] as const)(
    'lost %s are asked for again, and sealed mirrors report the loss',
    async (lost) => {
      const { provider, release } = await publish()
      await using folder = await warmFolder([provider])
      const keys = Buffer.from(JSON.stringify(release.document(CACHED)?.signing_keys))
      const bytes = { sums: release.sums, signature: release.signature ?? Buffer.alloc(0), keys }[lost]
      const lose = (mirror: TestMirror) => rm(blobFile(mirror, sha256(bytes)))
      {
        await using sealed = await startMirror({ origin, folder: folder.path, config: lenient(SEALED) })
        const path = downloadPath(provider, '1.0.0', CACHED)
        const { shasums_url: sums } = (await sealed.ask(path)).json()
        await lose(sealed)
        const answer = await sealed.ask(path)
        expect([answer.status, answer.json().code]).toEqual([500, 'STORAGE_FAILED'])
        expect(answer.json().error).toContain('checksums or signatures')
        expect((await sealed.ask(follow(path, sums))).status).toBe(lost === 'sums' ? 500 : 200)
        // The other protocol needs the verdict of then only.
        expect((await sealed.archive(provider, '1.0.0', CACHED)).status).toBe(200)
      }
      await using mirror = await startMirror({ origin, folder: folder.path, config: lenient() })
      const found = await fetchPackage(mirror, provider, '1.0.0', CACHED)
      expect(found.sums.body.equals(release.sums)).toBe(true)
      expect(found.document.signing_keys).toEqual(release.document(CACHED)?.signing_keys)
      await lose(mirror)
      const again = await mirror.ask(follow(downloadPath(provider, '1.0.0', CACHED), found.document.shasums_url))
      expect(again.body.equals(release.sums)).toBe(true)
    },
  )
})
