import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { isMirrorError } from '../../../src/base/errors.ts'
import { parseDownloadMetadata } from '../../../src/terraform/protocol/download-metadata.ts'
import { parsePlatform } from '../../../src/terraform/protocol/platform.ts'
import { catchMirrorError, measureCpuMs, resultOrMirrorError } from './parser-assertions.ts'
import { describeWithTestVectors, readJsonTestVector } from './vectors.ts'

const documentUrl = 'https://reg.example.test/api/tf/acme/widget/1.2.0/download/linux/amd64?token=s3cret'
const source = { documentUrl, platform: parsePlatform('linux_amd64') }
const DIGEST = '5f9c7aa76b7c34d722fc9123208e26b22d60440cb47150dd04733b9b94f4541a'

const complete = {
  protocols: ['5.0'],
  os: 'linux',
  arch: 'amd64',
  filename: 'terraform-provider-widget_1.2.0_linux_amd64.zip',
  download_url: 'https://dl.example.test/w.zip',
  shasum: DIGEST,
  shasums_url: 'https://dl.example.test/SUMS',
  shasums_signature_url: 'https://dl.example.test/SUMS.sig',
  signing_keys: { gpg_public_keys: [{ key_id: 'A', ascii_armor: 'armor', trust_signature: '', source: 'x' }] },
}

function parse(changes: Record<string, unknown> = {}) {
  return parseDownloadMetadata({ ...complete, ...changes }, source)
}

function expectRejection(changes: Record<string, unknown>) {
  const error = catchMirrorError(() => parse(changes))
  expect(error.code).toBe('UPSTREAM_INVALID')
  expect(error.fields).toMatchObject({
    host: 'reg.example.test',
    upstreamUrl: 'https://reg.example.test/api/tf/acme/widget/1.2.0/download/linux/amd64',
  })
  expect(JSON.stringify([error.message, error.fields])).not.toContain('s3cret')
  return error.message
}

describe('parseDownloadMetadata', () => {
  it("keeps every field of the origin's download metadata", () => {
    const body = { ...complete, unknown: { kept: true } }
    expect(parseDownloadMetadata(body, source)).toEqual({
      kind: 'published',
      platform: { os: 'linux', arch: 'amd64' },
      filename: complete.filename,
      shasum: DIGEST,
      archiveUrl: 'https://dl.example.test/w.zip',
      protocols: ['5.0'],
      signingKeys: [{ asciiArmor: 'armor', document: complete.signing_keys.gpg_public_keys[0] }],
      statedHashes: [],
      document: body,
      documentUrl,
      sumsUrl: 'https://dl.example.test/SUMS',
      signatureUrl: 'https://dl.example.test/SUMS.sig',
    })
  })

  it('keeps an unconventional archive file name unchanged', () => {
    const filename = 'terraform-provider-other_v1.2.0+1_linux_amd64.ZIP'
    expect(parse({ filename }).filename).toBe(filename)
  })

  it.each([undefined, null, '', 1, '.', '..', 'a/b.zip', '/a.zip', 'a\\b.zip', 'a\u0000.zip', 'a\n.zip', ['a.zip']])(
    'rejects the invalid file name %j',
    (filename) => {
      expect(expectRejection({ filename })).toContain('filename')
    },
  )

  it('accepts a shasum in any letter case, and ignores an invalid one', () => {
    expect(parse({ shasum: DIGEST.toUpperCase() }).shasum).toBe(DIGEST)
    for (const shasum of [undefined, null, '', 'abc', 1, `${DIGEST}0`]) expect(parse({ shasum }).shasum).toBeUndefined()
  })

  it('rejects download metadata for a different platform', () => {
    expect(expectRejection({ os: 'darwin' })).toContain('"os" is "darwin"')
    expect(expectRejection({ arch: 'arm64' })).toContain('linux_amd64')
    expect(expectRejection({ os: '' })).toContain('"os"')
    expect(expectRejection({ arch: 1 })).toContain('"arch"')
    expect(parse({ os: undefined, arch: null }).platform).toEqual({ os: 'linux', arch: 'amd64' })
  })

  it.each([
    ['amd64/x.zip', 'https://reg.example.test/api/tf/acme/widget/1.2.0/download/linux/amd64/x.zip'],
    ['./x.zip?sig=a%2Bb', 'https://reg.example.test/api/tf/acme/widget/1.2.0/download/linux/x.zip?sig=a%2Bb'],
    ['/s/SUMS', 'https://reg.example.test/s/SUMS'],
    ['../../SUMS', 'https://reg.example.test/api/tf/acme/widget/1.2.0/SUMS'],
    ['//cdn.example.test/x', 'https://cdn.example.test/x'],
    ['http://cdn.example.test/v0.2.1+1/x', 'http://cdn.example.test/v0.2.1+1/x'],
  ])('resolves the link %s against the final URL of the metadata', (reference, expected) => {
    const document = parse({ download_url: reference, shasums_url: reference, shasums_signature_url: reference })
    expect([document.archiveUrl, document.sumsUrl, document.signatureUrl]).toEqual([expected, expected, expected])
  })

  it.each([
    'ftp://x/y',
    'file:///etc/passwd',
    'javascript:1',
    'data:,x',
    'https://',
    'https://[',
    'http://a b/',
    1,
    {},
    ['x'],
  ])('rejects a URL that no client would fetch: %j', (url) => {
    expect(expectRejection({ download_url: url })).toContain('download_url')
    expect(expectRejection({ shasums_url: url })).toContain('shasums_url')
    expect(expectRejection({ shasums_signature_url: url })).toContain('shasums_signature_url')
  })

  it.each([undefined, null, '', ' '])('allows %j as the checksum URL, but not as the archive URL', (url) => {
    const document = parse({ shasums_url: url, shasums_signature_url: url })
    expect([document.sumsUrl, document.signatureUrl]).toEqual([undefined, undefined])
    expect(expectRejection({ download_url: url })).toContain('download_url')
  })

  it.each([undefined, null, {}, { gpg_public_keys: null }, { gpg_public_keys: [] }, { gpg_public_keys: [null, {}] }])(
    'treats the signing_keys value %j as having no keys',
    (signing_keys) => {
      expect(parse({ signing_keys }).signingKeys).toEqual([])
    },
  )

  it.each([{ ascii_armor: '' }, { ascii_armor: null }, { ascii_armor: 1, key_id: 'A' }, { key_id: 'A' }])(
    'keeps an unreadable key, so that the release does not look unsigned: %j',
    (entry) => {
      expect(parse({ signing_keys: { gpg_public_keys: [entry] } }).signingKeys).toEqual([
        { asciiArmor: '', document: entry },
      ])
    },
  )

  it.each([
    '',
    'x',
    1,
    [],
    { gpg_public_keys: {} },
    { gpg_public_keys: 'x' },
    { gpg_public_keys: ['x'] },
    { gpg_public_keys: [[]] },
  ])('rejects a malformed key list instead of treating it as empty: %j', (signing_keys) => {
    expect(expectRejection({ signing_keys })).toMatch(/signing_keys|gpg_public_keys/)
  })

  it('keeps signing keys in order, including duplicates', () => {
    const keys = ['b', 'a', 'b'].map((ascii_armor) => ({ ascii_armor }))
    const { signingKeys } = parse({ signing_keys: { gpg_public_keys: keys } })
    expect(signingKeys.map((key) => key.asciiArmor)).toEqual(['b', 'a', 'b'])
  })

  it("reads only this platform's hashes from `packages`, without unknown schemes or duplicates", () => {
    const zh = `zh:${DIGEST}`
    const h1 = 'h1:yZ6W9xVRg/J+CsYC5zefHGnaygOxVVCk34uidFslHV4='
    const packages = {
      linux_amd64: { hashes: [h1, zh, `zh:${DIGEST.toUpperCase()}`, 'h2:x', 'x', 1, null], package_size: 1 },
      darwin_arm64: { hashes: [`zh:${'0'.repeat(64)}`] },
    }
    expect(parse({ packages }).statedHashes).toEqual([h1, zh])
    for (const odd of [null, [], 'x', {}, { linux_amd64: null }, { linux_amd64: { hashes: 'zh:' } }]) {
      expect(parse({ packages: odd }).statedHashes).toEqual([])
    }
  })

  it('throws only UPSTREAM_INVALID, for any JSON input', () => {
    const json = fc.oneof(fc.jsonValue(), fc.webUrl(), fc.string())
    const keys = fc.oneof(json, fc.record({ gpg_public_keys: fc.oneof(json, fc.array(json)) }))
    const changes = fc.record(
      {
        os: json,
        arch: json,
        filename: json,
        download_url: json,
        shasums_url: json,
        shasum: json,
        signing_keys: keys,
        packages: json,
      },
      { requiredKeys: [] },
    )
    const body = fc.oneof(
      fc.jsonValue(),
      changes.map((some) => ({ ...complete, ...some })),
    )
    fc.assert(
      fc.property(body, (value) => {
        const document = resultOrMirrorError(() => parseDownloadMetadata(value, source))
        return !isMirrorError(document) || document.is('UPSTREAM_INVALID')
      }),
      { numRuns: 1000 },
    )
  })

  it('gives the same result when the stored metadata is parsed again', () => {
    const text = fc.oneof(fc.webPath(), fc.webUrl(), fc.constantFrom('x.zip', '?a=%2B', ''))
    const changes = fc.record({ download_url: text, shasums_url: text, protocols: fc.array(fc.string()) })
    fc.assert(
      fc.property(changes, fc.dictionary(fc.string(), fc.jsonValue()), (some, more) => {
        const first = resultOrMirrorError(() => parseDownloadMetadata({ ...more, ...complete, ...some }, source))
        if (isMirrorError(first)) return
        const printed: unknown = JSON.parse(JSON.stringify(first.document))
        expect(JSON.stringify(parseDownloadMetadata(printed, source))).toBe(JSON.stringify(first))
      }),
    )
  })

  it('parses a megabyte of download metadata within 2 s of CPU time', () => {
    const long = 'a'.repeat(1e6)
    const keys = { gpg_public_keys: Array.from({ length: 50_000 }, () => ({ ascii_armor: 'x' })) }
    const packages = { linux_amd64: { hashes: Array.from({ length: 50_000 }, () => 'h1:x') } }
    for (const changes of [
      { filename: long },
      { download_url: `https://x/${long}` },
      { shasums_url: ' '.repeat(1e6) },
      { signing_keys: keys },
      { packages },
    ]) {
      expect(measureCpuMs(() => resultOrMirrorError(() => parse(changes)))).toBeLessThan(2000)
    }
  })
})

describeWithTestVectors('real download metadata', () => {
  const derived = 'opentofu-registry/v1-derived/v1/providers'
  it.each([
    [
      'responses/registry.terraform.io/aws_4.62.0_linux_amd64.json',
      'linux_amd64',
      1,
      'terraform-provider-aws_4.62.0_linux_amd64.zip',
    ],
    [
      'responses/registry.terraform.io/random_3.4.3_linux_amd64.json',
      'linux_amd64',
      1,
      'terraform-provider-random_3.4.3_linux_amd64.zip',
    ],
    [
      'responses/registry.terraform.io/random_2.0.0_linux_amd64_2020.json',
      'linux_amd64',
      1,
      'terraform-provider-random_2.0.0_linux_amd64.zip',
    ],
    [
      'responses/registry.opentofu.org/docs_download_with_packages.json',
      'linux_amd64',
      1,
      'terraform-provider-random_2.0.0_linux_amd64.zip',
    ],
    [
      `${derived}/cloudflare/cloudflare/5.0.0-rc1/download/linux/amd64`,
      'linux_amd64',
      2,
      'terraform-provider-cloudflare_5.0.0-rc1_linux_amd64.zip',
    ],
    [
      `${derived}/bpg/proxmox/0.70.0/download/linux/arm64`,
      'linux_arm64',
      2,
      'terraform-provider-proxmox_0.70.0_linux_arm64.zip',
    ],
    [
      `${derived}/hashicorp/random/3.6.3/download/linux/amd64`,
      'linux_amd64',
      1,
      'terraform-provider-random_3.6.3_linux_amd64.zip',
    ],
    [
      `${derived}/hashicorp/nomad/1.4.2/download/windows/arm64`,
      'windows_arm64',
      1,
      'terraform-provider-nomad_1.4.20_windows_arm64.zip',
    ],
    [
      `${derived}/ojford/wireguard/0.2.1+1/download/linux/amd64`,
      'linux_amd64',
      1,
      'terraform-provider-wireguard_0.2.1+1_linux_amd64.zip',
    ],
    [
      `${derived}/gavinbunney/kubectl/1.19.0/download/darwin/arm64`,
      'darwin_arm64',
      1,
      'terraform-provider-kubectl_1.19.0_darwin_arm64.zip',
    ],
    [
      `${derived}/marcofranssen/curl/0.7.0/download/darwin/amd64`,
      'darwin_amd64',
      0,
      'terraform-provider-curl_0.7.0_darwin_amd64.zip',
    ],
  ])('the real download metadata %s is parsed completely', (path, platform, keys, filename) => {
    const document = parseDownloadMetadata(readJsonTestVector(path), { documentUrl, platform: parsePlatform(platform) })
    expect(document.filename).toBe(filename)
    expect(document.shasum).toMatch(/^[0-9a-f]{64}$/)
    expect(document.signingKeys).toHaveLength(keys)
    expect(document.signingKeys.every((key) => key.asciiArmor.includes('BEGIN PGP PUBLIC KEY BLOCK'))).toBe(true)
    expect(document.archiveUrl).toBe(document.document.download_url)
    expect(document.sumsUrl).toBe(document.document.shasums_url)
    expect(document.signatureUrl).toBe(document.document.shasums_signature_url)
  })

  it("OpenTofu's `packages` field gives hashes only for the platforms that it lists", () => {
    const body = readJsonTestVector('responses/registry.opentofu.org/docs_download_with_packages.json')
    expect(parseDownloadMetadata(body, source).statedHashes).toEqual([])
    const darwin = { ...(body as object), os: 'darwin' }
    const document = parseDownloadMetadata(darwin, { documentUrl, platform: parsePlatform('darwin_amd64') })
    expect(document.statedHashes).toEqual([
      'zh:fa36a9bfe2f1532af36af30ab607f2858aef6ae73754349123fe140f9bef0701',
      'h1:yZ6W9xVRg/J+CsYC5zefHGnaygOxVVCk34uidFslHV4=',
    ])
  })
})
