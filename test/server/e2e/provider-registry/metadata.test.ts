import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { get } from 'node:https'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { createMirrorWorkspace, REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { JsonResponseBody } from '../../../fixtures/origin/release.ts'
import {
  downloadMetadataPath,
  fetchProviderPackage,
  fetchVerificationFiles,
  registryCliConfig,
  requestDownloadMetadata,
  requestProviderVersions,
  resolveMirrorLink,
} from '../../../fixtures/registry-client.ts'
import { terraformAvailable } from '../../../fixtures/terraform-cli.ts'
import { TestClock } from '../../../fixtures/test-clock.ts'
import { describeWithTestVectors, TEST_VECTORS_DIRECTORY } from '../../../terraform/protocol/vectors.ts'

/** The provider registry protocol passes on the origin's data byte for byte. */

const LENIENT = 'other.example.test'
const MINUTE = 60_000

let origin: TestOrigin
let clock: TestClock
let mirror: TestMirror

beforeAll(async () => {
  origin = await startOrigin()
  clock = new TestClock()
  const origins = { [LENIENT]: { verification: { signatures: 'whenListed' } } }
  mirror = await startMirror({ origin, now: clock.now, config: { origins } })
})
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})

const LINKS = ['download_url', 'shasums_url', 'shasums_signature_url']

function withoutLinks(document: JsonResponseBody | undefined): JsonResponseBody {
  return Object.fromEntries(Object.entries(document ?? {}).filter(([key]) => !LINKS.includes(key)))
}

describe('download metadata', () => {
  test("download metadata keeps the origin's fields unchanged, and its files are served byte for byte", async () => {
    const key = {
      key_id: 'not the real one',
      trust_signature: '-----BEGIN…\r\n\u00a0',
      source: 'Acme ✓',
      source_url: 'https://acme.example/?a=b#c',
      extra: { kept: [1, 2.5, null] },
    }
    const release = await origin.publish({
      provider: 'acme/odd',
      version: '1.2.3',
      protocols: ['4.0', '5.1', 'odd'],
      filename: (platform) => `Odd Name_${platform}.ZIP`,
      document: (document) => ({
        ...document,
        shasum: String(document.shasum).toUpperCase(),
        signing_keys: {
          gpg_public_keys: [
            { ...key, ascii_armor: `junk before\r\n${origin.key.asciiArmor.replaceAll('\n', '\r\n')}junk` },
          ],
        },
      }),
    })
    for (const { platform, body } of release.packages) {
      const { document, sums, signature, archive } = await fetchProviderPackage(mirror, 'acme/odd', '1.2.3', platform)
      expect(withoutLinks(document)).toEqual(withoutLinks(release.document(platform)))
      expect(sums.body.equals(release.sums)).toBe(true)
      expect(signature.body.equals(release.signature ?? Buffer.alloc(0))).toBe(true)
      expect(archive.body.length).toBe(body.size)
      expect(sha256(archive.body)).toBe(release.package(platform).sha256)
      for (const { headers } of [sums, signature, archive]) expect(headers['content-encoding']).toBeUndefined()
    }
  })

  test('download metadata omits unknown fields, including case variants of the URL fields', async () => {
    await origin.publish({
      provider: 'acme/extra',
      version: '1.0.0',
      document: (document) => ({
        DOWNLOAD_URL: 'https://elsewhere.example/x.zip',
        ...document,
        Shasums_Url: 'https://elsewhere.example/sums',
        internal: { url: 'https://internal.example/?token=planted' },
      }),
    })
    const response = await requestDownloadMetadata(mirror, 'acme/extra', '1.0.0', 'linux_amd64')
    expect(response.status).toBe(200)
    expect(response.body.toString()).not.toMatch(/elsewhere|internal/)
  })

  test('download metadata and SHA256SUMS support HEAD requests', async () => {
    const path = downloadMetadataPath('acme/odd', '1.2.3', 'linux_amd64')
    const { document, sums } = await fetchVerificationFiles(mirror, 'acme/odd', '1.2.3', 'linux_amd64')
    for (const [each, length] of [
      [path, Buffer.byteLength(JSON.stringify(document))],
      [resolveMirrorLink(path, document.shasums_url), sums.body.length],
    ] as const) {
      const head = await mirror.request(each, { method: 'HEAD' })
      expect([head.status, Number(head.headers['content-length']), head.body.length]).toEqual([200, length, 0])
    }
  })

  test('a checksums URL that the origin omits is omitted too, and a missing signature file returns 404', async () => {
    const provider = `${LENIENT}/acme/bare`
    await origin.publish({
      provider,
      version: '1.0.0',
      key: null,
      document: ({ shasums_url: _, ...document }) => ({ ...document, signing_keys: null }),
    })
    const bare = (await requestDownloadMetadata(mirror, provider, '1.0.0', 'linux_amd64')).json()
    expect(Object.keys(bare)).not.toContain('shasums_url')
    expect(bare.signing_keys).toBeNull()

    const lacking = `${LENIENT}/acme/lacking`
    const signature = { shasums_signature_url: '/nowhere.sig' }
    await origin.publish({
      provider: lacking,
      version: '1.0.0',
      key: null,
      document: (each) => ({ ...each, ...signature }),
    })
    const files = await fetchVerificationFiles(mirror, lacking, '1.0.0', 'linux_amd64')
    expect([files.sums.status, files.signature.status]).toEqual([200, 404])
    expect(files.signature.json().code).toBe('SIGNATURE_NOT_FOUND')
  })

  test("a release without listed keys still serves the origin's signature file", async () => {
    const provider = `${LENIENT}/acme/unlisted`
    const release = await origin.publish({ provider, version: '1.0.0', listedKeys: [] })
    const { document, signature } = await fetchVerificationFiles(mirror, provider, '1.0.0', 'linux_amd64')
    expect(document.signing_keys).toEqual({ gpg_public_keys: [] })
    expect(signature.body.equals(release.signature ?? Buffer.alloc(0))).toBe(true)
  })
})

test('concurrent clients of both protocols cause one origin request per file', async () => {
  const provider = 'acme/crowded'
  const release = await origin.publish({ provider, version: '1.0.0' })
  const clients = Array.from({ length: 10 }, () => [
    mirror.index(provider),
    mirror.version(provider, '1.0.0'),
    mirror.archive(provider, '1.0.0', 'linux_amd64'),
    requestProviderVersions(mirror, provider),
    fetchProviderPackage(mirror, provider, '1.0.0', 'linux_amd64').then(({ archive }) => archive),
  ])
  for (const { status } of await Promise.all(clients.flat())) expect(status).toBe(200)
  expect(origin.count(`versions ${provider}`)).toBe(1)
  expect(origin.count(`download ${provider}`)).toBe(release.packages.length)
  expect(origin.count(`sums ${provider}`)).toBe(1)
  expect(origin.count(`signature ${provider}`)).toBe(1)
  expect(origin.count(`archive ${provider}`)).toBe(1)
})

describe('missing providers and platforms', () => {
  test("the 404 for a missing platform includes the origin's error message", async () => {
    await origin.publish({ provider: 'acme/unsigned-for', version: '1.0.0' })
    const body = JSON.stringify({ errors: ['signing key 0123 not found'] })
    using _ = origin.fault(
      { kind: 'download', provider: 'acme/unsigned-for', platform: 'linux_arm64' },
      { status: 404, body },
    )
    const response = await requestDownloadMetadata(mirror, 'acme/unsigned-for', '1.0.0', 'linux_arm64')
    expect([response.status, response.json().code]).toEqual([404, 'PLATFORM_NOT_FOUND'])
    expect(response.json().error).toContain('signing key 0123 not found')
    expect((await requestDownloadMetadata(mirror, 'acme/unsigned-for', '1.0.0', 'linux_amd64')).status).toBe(200)
  })

  test('a provider that is missing at one origin is not served from another', async () => {
    await origin.publish({ provider: `${LENIENT}/acme/elsewhere`, version: '1.0.0' })
    expect((await requestProviderVersions(mirror, 'acme/elsewhere')).status).toBe(404)
    expect((await requestDownloadMetadata(mirror, 'acme/elsewhere', '1.0.0', 'linux_amd64')).status).toBe(404)
    expect(origin.requests.filter(({ provider }) => provider === `${LENIENT}/acme/elsewhere`)).toEqual([])
  })
})

describe('consistency across a re-release', () => {
  test('checksum and signature links from before a re-release still serve their original files', async () => {
    const provider = 'acme/renewed'
    const first = await origin.publish({ provider, version: '1.0.0' })
    const path = downloadMetadataPath(provider, '1.0.0', 'linux_amd64')
    const before = (await mirror.request(path)).json()
    const second = await origin.publish({ provider, version: '1.0.0' })
    clock.advance(10 * MINUTE)
    const after = await fetchVerificationFiles(mirror, provider, '1.0.0', 'linux_amd64')
    expect(after.document.shasum).toBe(second.package('linux_amd64').sha256)
    expect(after.sums.body.equals(second.sums)).toBe(true)
    for (const restart of [false, true]) {
      if (restart) await mirror.restart()
      expect((await mirror.request(resolveMirrorLink(path, before.shasums_url))).body.equals(first.sums)).toBe(true)
      const signature = await mirror.request(resolveMirrorLink(path, before.shasums_signature_url))
      expect(signature.body.equals(first.signature ?? Buffer.alloc(0))).toBe(true)
    }
  })

  test('a checksums digest that does not belong to the release returns 404 without contacting the origin', async () => {
    const { document } = await fetchVerificationFiles(mirror, 'acme/odd', '1.2.3', 'linux_amd64')
    const path = downloadMetadataPath('acme/renewed', '1.0.0', 'linux_amd64')
    const foreign =
      resolveMirrorLink(downloadMetadataPath('acme/odd', '1.2.3', 'linux_amd64'), document.shasums_url)
        .split('/')
        .at(-2) ?? ''
    const countRequests = () => origin.requests.filter(({ provider }) => provider === 'acme/renewed').length
    const before = countRequests()
    for (const digest of [foreign, '0'.repeat(64), 'none', `${foreign}0`]) {
      const response = await mirror.request(resolveMirrorLink(path, `../../checksums/${digest}/SHA256SUMS`))
      expect(response.status).toBe(404)
    }
    expect(countRequests()).toBe(before)
  })

  test('a signing key that the origin adds later is passed on, even for a cached version', async () => {
    const provider = 'acme/rekeyed'
    let extra: JsonResponseBody[] = []
    const document = (each: JsonResponseBody): JsonResponseBody => {
      const { gpg_public_keys: keys } = each.signing_keys as { gpg_public_keys: JsonResponseBody[] }
      return { ...each, signing_keys: { gpg_public_keys: [...keys, ...extra] } }
    }
    await origin.publish({ provider, version: '1.0.0', document })
    expect((await mirror.archive(provider, '1.0.0', 'linux_amd64')).status).toBe(200)
    extra = [{ key_id: 'new', ascii_armor: origin.key.asciiArmor }]
    const keys = async () =>
      (await requestDownloadMetadata(mirror, provider, '1.0.0', 'darwin_arm64')).json().signing_keys.gpg_public_keys
    expect(await keys()).toHaveLength(1)
    clock.advance(24 * 60 * MINUTE)
    await expect.poll(keys).toHaveLength(2)
  })
})

describe("the registry's version list", () => {
  test('the version list passes on protocols, platforms and warnings, and omits invalid versions', async () => {
    await origin.publish({ provider: 'acme/listed', version: '1.10.0', protocols: ['6.0'] })
    await origin.publish({ provider: 'acme/listed', version: '1.9', platforms: ['plan9_mips'], protocols: [] })
    const { versions } = JSON.parse(await originList('acme/listed'))
    const body = JSON.stringify({
      id: 'acme/listed',
      versions: [...versions, { version: 'v7' }, { version: 'latest', platforms: null }, null],
      warnings: ['Deprecated: use acme/other ✓', '<b>second</b>'],
    })
    using _ = origin.fault({ kind: 'versions', provider: 'acme/listed' }, { body })
    const response = await requestProviderVersions(mirror, 'acme/listed')
    expect([response.status, response.headers['content-type']]).toEqual([200, 'application/json'])
    const platforms = ['linux_amd64', 'linux_arm64', 'darwin_arm64', 'windows_amd64']
    expect(response.json()).toEqual({
      versions: [
        { version: '1.9.0', protocols: [], platforms: [{ os: 'plan9', arch: 'mips' }] },
        { version: '1.10.0', protocols: ['6.0'], platforms: platforms.map(osAndArch) },
      ],
      warnings: ['Deprecated: use acme/other ✓', '<b>second</b>'],
    })
    // The client requests the canonical form, and the mirror requests the origin's form.
    expect((await fetchVerificationFiles(mirror, 'acme/listed', '1.9.0', 'plan9_mips')).sums.status).toBe(200)
    expect(origin.count('download acme/listed 1.9 plan9_mips')).toBe(1)
  })

  test('the version list keeps a cached version that the origin has withdrawn', async () => {
    await origin.publish({ provider: 'acme/withdrawn', version: '1.0.0', protocols: ['5.3'] })
    await origin.publish({ provider: 'acme/withdrawn', version: '1.1.0' })
    expect((await mirror.archive('acme/withdrawn', '1.0.0', 'linux_amd64')).status).toBe(200)
    origin.withdraw('acme/withdrawn', '1.0.0')
    clock.advance(10 * MINUTE)
    const { versions } = (await requestProviderVersions(mirror, 'acme/withdrawn')).json()
    expect(versions).toHaveLength(2)
    expect(versions[0]).toMatchObject({ version: '1.0.0', protocols: ['5.3'] })
    expect(versions[0].platforms).toHaveLength(4)
    expect((await fetchProviderPackage(mirror, 'acme/withdrawn', '1.0.0', 'linux_amd64')).archive.status).toBe(200)
  })
})

describeWithTestVectors('a real chain of key, signature, SHA256SUMS and zip', () => {
  test("Terraform's own signed sample release is passed on byte for byte", async () => {
    const read = (path: string): Buffer => readFileSync(new URL(`signatures/${path}`, TEST_VECTORS_DIRECTORY))
    const name = 'sample_0.1.0/sample_0.1.0'
    const asciiArmor = read('keys/terraform-sample-200BDA882C95B80A.asc').toString()
    const real = {
      sums: read(`${name}_SHA256SUMS`),
      signature: read(`${name}_SHA256SUMS.sig`),
      zip: read(`${name}_darwin_amd64.zip`),
    }
    await origin.publish({
      provider: 'hashicorp/sample',
      version: '0.1.0',
      platforms: ['darwin_amd64'],
      archive: () => real.zip,
      filename: () => 'sample_0.1.0_darwin_amd64.zip',
      document: (document) => ({
        ...document,
        signing_keys: {
          gpg_public_keys: [{ key_id: '200BDA882C95B80A', ascii_armor: asciiArmor, trust_signature: '' }],
        },
      }),
    })
    using _sums = origin.fault({ kind: 'sums', provider: 'hashicorp/sample' }, { body: real.sums })
    using _signature = origin.fault({ kind: 'signature', provider: 'hashicorp/sample' }, { body: real.signature })
    const { document, sums, signature, archive } = await fetchProviderPackage(
      mirror,
      'hashicorp/sample',
      '0.1.0',
      'darwin_amd64',
    )
    expect(document.signing_keys.gpg_public_keys[0].ascii_armor).toBe(asciiArmor)
    expect(sums.body.equals(real.sums)).toBe(true)
    expect(signature.body.equals(real.signature)).toBe(true)
    expect(archive.body.equals(real.zip)).toBe(true)
    expect(document.shasum).toBe(sha256(real.zip))

    if (terraformAvailable() === undefined) return
    await using terraform = await createMirrorWorkspace(mirror, {
      providers: { sample: { source: `${REGISTRY_HOST}/hashicorp/sample` } },
      cliConfig: registryCliConfig(mirror.url),
    })
    const run = await terraform.run(['providers', 'lock', '-platform=darwin_amd64'])
    // The zip has no provider. The client notices that only after it has verified digest, checksums and signature.
    expect(run.output).toContain('provider binary not found')
    expect(run.output).not.toMatch(/signature|checksum mismatch/)
  })
})

function sha256(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex')
}

function osAndArch(platform: string): { os?: string; arch?: string } {
  const [os = '', arch = ''] = platform.split('_')
  return { os, arch }
}

/** Fetches the version list directly from the origin. */
function originList(provider: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const options = { ca: origin.caPem, agent: false }
    get(`${origin.url()}v1/providers/${provider}/versions`, options, (response) =>
      text(response).then(resolve, reject),
    ).on('error', reject)
  })
}
