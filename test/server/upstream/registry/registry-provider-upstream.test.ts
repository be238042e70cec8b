import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { silentLog } from '../../../../src/base/log.ts'
import { ServiceDiscoveryClient } from '../../../../src/server/upstream/registry/discovery.ts'
import { RegistryProviderUpstream } from '../../../../src/server/upstream/registry/registry-provider-upstream.ts'
import { parseHostname } from '../../../../src/terraform/protocol/hostname.ts'
import { formatPlatform, type Platform, parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { parseProviderAddressText } from '../../../../src/terraform/protocol/provider-address.ts'
import type {
  OriginPlatformMetadataResult,
  UnverifiedRelease,
} from '../../../../src/terraform/protocol/unverified-release.ts'
import { createUpstreamError, hangForever, MemoryOriginClient } from '../memory-origin-client.ts'

const HOST = parseHostname('registry.acme.example')
const ADDRESS = parseProviderAddressText('registry.acme.example/acme/widget')
const PROVIDER = 'https://registry.acme.example/v1/providers/acme/widget/'
const FILES = 'https://files.acme.example/1.0.0'
const SUMS = `${FILES}/SHA256SUMS`
const SIGNATURE = `${FILES}/SHA256SUMS.sig`
const COMMON_PLATFORMS = [
  ...['linux_amd64', 'linux_arm64', 'linux_386', 'linux_arm', 'darwin_amd64', 'darwin_arm64'],
  ...['windows_amd64', 'windows_arm64', 'windows_386', 'windows_arm'],
  ...['freebsd_amd64', 'freebsd_arm64', 'freebsd_386', 'freebsd_arm'],
]

function setUp() {
  const client = new MemoryOriginClient()
  const discovery = new ServiceDiscoveryClient({
    url: undefined,
    hostname: HOST,
    client,
    overrides: { 'providers.v1': 'https://registry.acme.example/v1/providers/' },
    store: { get: async () => undefined, set: async () => {} },
    freshForMs: 1000,
    graceMs: 100,
    now: Date.now,
    log: silentLog(),
  })
  return {
    client,
    upstream: new RegistryProviderUpstream({ hostname: HOST, client, discovery, maxArchiveBytes: 1000 }),
  }
}

function request(signal = AbortSignal.timeout(10_000)) {
  return { signal, hops: ['mirror-a', 'mirror-b'] }
}

function query(
  platforms: readonly string[],
  options: { spelling?: string; includeUnlistedPlatforms?: boolean; softDeadline?: AbortSignal } = {},
) {
  const { spelling = '1.0.0', includeUnlistedPlatforms = true, softDeadline = AbortSignal.timeout(5_000) } = options
  return { address: ADDRESS, spelling, platforms: platforms.map(parsePlatform), includeUnlistedPlatforms, softDeadline }
}

function documentUrl(platform: string, spelling = '1.0.0'): string {
  return `${PROVIDER}${spelling}/download/${platform.replace('_', '/')}`
}

function downloadDocument({ os, arch }: Platform, more: object = {}) {
  const filename = `terraform-provider-widget_1.0.0_${os}_${arch}.zip`
  return {
    os,
    arch,
    filename,
    protocols: ['5.0'],
    shasum: 'a'.repeat(64),
    download_url: `${FILES}/${filename}`,
    shasums_url: SUMS,
    shasums_signature_url: SIGNATURE,
    signing_keys: { gpg_public_keys: [{ ascii_armor: 'KEY' }] },
    ...more,
  }
}

function publish(client: MemoryOriginClient, platforms: readonly string[], more: object = {}) {
  for (const name of platforms) {
    client.on(documentUrl(name), { body: downloadDocument(parsePlatform(name), more) })
  }
}

function publishSums(client: MemoryOriginClient, platforms: readonly string[]) {
  const lines = platforms.map((name) => `${'a'.repeat(64)}  terraform-provider-widget_1.0.0_${name}.zip\r\n`)
  const manifest = `${'b'.repeat(64)}  terraform-provider-widget_1.0.0_manifest.json\n`
  client.on(SUMS, { mediaType: 'application/octet-stream', body: `# sums\n\n${manifest}${lines.join('')}` })
  client.on(SIGNATURE, { mediaType: 'application/octet-stream', body: Buffer.from([0x88, 0x00]) })
}

function kinds(metadata: UnverifiedRelease): Record<string, OriginPlatformMetadataResult['kind']> {
  return Object.fromEntries(metadata.platforms.map((platform) => [formatPlatform(platform.platform), platform.kind]))
}

function codes(metadata: UnverifiedRelease): Record<string, string> {
  return Object.fromEntries(
    metadata.platforms.flatMap((entry) =>
      entry.kind === 'failed' ? [[formatPlatform(entry.platform), entry.error.code]] : [],
    ),
  )
}

describe("a provider's version list", () => {
  const LIST = `${PROVIDER}versions`

  test('the version list is requested below the service URL, as a trusted request with the hops', async () => {
    const { client, upstream } = setUp()
    client.on(LIST, { mediaType: '', body: { versions: [{ version: '1.0.0' }] } })
    const { versions } = await upstream.versions(ADDRESS, request())
    expect(versions.map(({ version }) => version)).toEqual(['1.0.0'])
    const expected = { trusted: true, maxBytes: 5_000_000, hops: ['mirror-a', 'mirror-b'] }
    expect(client.requests).toMatchObject([expected])
    expect(String(client.requests[0]?.url)).toBe(LIST)
  })

  test("the parts of a provider address are percent-encoded in the version list's URL", async () => {
    const { client, upstream } = setUp()
    client.on('https://registry.acme.example/v1/providers/b%C3%BCcher/widget/versions', { body: { versions: [] } })
    const { versions } = await upstream.versions({ ...ADDRESS, namespace: 'bücher' }, request())
    expect(versions).toEqual([])
  })

  test('one invalid version in the list does not hide the other versions', async () => {
    const { client, upstream } = setUp()
    client.on(LIST, { body: { versions: [{ version: '2.5.2' }, { version: 'v2.5.3-alpha1' }] } })
    const { versions, problems } = await upstream.versions(ADDRESS, request())
    expect(versions.map(({ version }) => version)).toEqual(['2.5.2'])
    expect(problems).toHaveLength(1)
  })

  test('a 404 for the version list fails with PROVIDER_NOT_FOUND', async () => {
    const { client, upstream } = setUp()
    client.on(LIST, { redirect: '/gone?sig=secret' })
    client.on('https://registry.acme.example/gone?sig=secret', { status: 404, body: '' })
    const error = await upstream.versions(ADDRESS, request()).catch((reason: unknown) => reason)
    const upstreamUrl = 'https://registry.acme.example/gone'
    const fields = { address: 'registry.acme.example/acme/widget', upstreamUrl, upstreamStatus: 404 }
    expect(error).toMatchObject({ code: 'PROVIDER_NOT_FOUND', fields })
    expect(String(error)).not.toContain('secret')
  })

  test.each([401, 403, 410, 304])('status %i for the version list fails with UPSTREAM_STATUS', async (status) => {
    const { client, upstream } = setUp()
    client.on(LIST, { status, body: { errors: ['no\nentry, see https://x.example/y?token=secret'] } })
    const error = await upstream.versions(ADDRESS, request()).catch((reason: unknown) => reason)
    const fields = { upstreamStatus: status, upstreamUrl: LIST, detail: 'no entry, see https://x.example/y' }
    expect(error).toMatchObject({ code: 'UPSTREAM_STATUS', fields })
    expect(String(error).includes('check the token')).toBe(status === 401 || status === 403)
  })

  test.each([
    ['sent as a web page', 'text/html', '{"versions":[{"version":"1.0.0"}]}'],
    ['without a media type', '', '{"versions":[{"version":"1.0.0"}]}'],
    ['with trailing data', 'application/json', '{"versions":[{"version":"1.0.0"}]}\n\n<!-- 3 ms -->\n'],
  ])('a version list %s is accepted, as in Terraform', async (_name, mediaType, body) => {
    const { client, upstream } = setUp()
    client.on(LIST, { mediaType, body })
    expect((await upstream.versions(ADDRESS, request())).versions).toMatchObject([{ version: '1.0.0' }])
  })

  test.each<[string, string, string | object]>([
    ['a web page', 'text/html', '<html></html>'],
    ['text', 'text/plain', 'hello'],
    ['other JSON', 'application/json', { hello: 1 }],
  ])(
    '%s instead of a version list fails with UPSTREAM_INVALID, and the error names the URL',
    async (_name, mediaType, body) => {
      const { client, upstream } = setUp()
      client.on(LIST, { mediaType, body })
      const error = await upstream.versions(ADDRESS, request()).catch((reason: unknown) => reason)
      expect(error).toMatchObject({ code: 'UPSTREAM_INVALID', message: expect.stringContaining(LIST) })
      if (mediaType !== 'application/json') expect(String(error)).toContain(mediaType)
    },
  )
})

describe('fetching release metadata', () => {
  test('platforms are requested four at a time, and SHA256SUMS and its signature only once', async () => {
    const { client, upstream } = setUp()
    let waiting = 0
    let mostWaiting = 0
    const group = Promise.withResolvers<void>()
    for (const name of COMMON_PLATFORMS) {
      client.on(documentUrl(name), async () => {
        waiting++
        mostWaiting = Math.max(mostWaiting, waiting)
        if (waiting === 4) group.resolve()
        await group.promise // a client that requests them one by one never gets here
        await sleep(1)
        waiting--
        return { body: downloadDocument(parsePlatform(name)) }
      })
    }
    publishSums(client, COMMON_PLATFORMS)
    const metadata = await upstream.release(query(COMMON_PLATFORMS), request())

    expect(mostWaiting).toBe(4)
    expect(metadata.platforms.map((entry) => formatPlatform(entry.platform))).toEqual(COMMON_PLATFORMS)
    expect(metadata.platforms.every((entry) => entry.kind === 'published' && entry.checksums === 0)).toBe(true)
    expect(metadata.checksums).toMatchObject([{ sumsUrl: SUMS, signatureUrl: SIGNATURE }])
    expect(metadata.checksums[0]?.signature).toEqual(Buffer.from([0x88, 0x00]))
    expect(client.count(SUMS)).toBe(1)
    expect(client.count(SIGNATURE)).toBe(1)
    expect(client.requests).toHaveLength(16)
  })

  test('download metadata requests are trusted with the token, checksum requests are not, and all have limits', async () => {
    const { client, upstream } = setUp()
    publish(client, ['linux_amd64'])
    publishSums(client, ['linux_amd64'])
    await upstream.release(query(['linux_amd64']), request())
    const requested = Object.fromEntries(client.requests.map((entry) => [String(entry.url), entry]))
    expect(requested[documentUrl('linux_amd64')]).toMatchObject({ trusted: true, maxBytes: 4_000_000 })
    expect(requested[SUMS]).toMatchObject({ accept: '*/*', maxBytes: 4_000_000 })
    expect(requested[SIGNATURE]).toMatchObject({ accept: '*/*', maxBytes: 256_000 })
    expect(requested[SUMS]?.trusted ?? requested[SIGNATURE]?.trusted).toBeUndefined()
    for (const entry of client.requests) expect(entry.hops).toEqual(['mirror-a', 'mirror-b'])
  })

  test('SHA256SUMS is requested before the slowest platform has responded', async () => {
    const { client, upstream } = setUp()
    const slow = Promise.withResolvers<void>()
    publish(client, ['linux_amd64'])
    publishSums(client, [])
    client.on(documentUrl('darwin_arm64'), async () => {
      await slow.promise
      return { body: downloadDocument(parsePlatform('darwin_arm64')) }
    })
    const metadata = upstream.release(query(['linux_amd64', 'darwin_arm64']), request())
    await expect.poll(() => client.count(SUMS) + client.count(SIGNATURE)).toBe(2)
    slow.resolve()
    expect(kinds(await metadata)).toEqual({ linux_amd64: 'published', darwin_arm64: 'published' })
  })

  test('each distinct pair of SHA256SUMS and signature URLs is listed once', async () => {
    const { client, upstream } = setUp()
    publish(client, ['linux_amd64', 'linux_arm64'])
    publish(client, ['darwin_arm64'], { shasums_url: `${FILES}/OTHER` })
    publish(client, ['windows_amd64'], { shasums_signature_url: '' })
    publish(client, ['freebsd_amd64'], { shasums_url: null })
    publishSums(client, [])
    const requested = ['linux_amd64', 'linux_arm64', 'darwin_arm64', 'windows_amd64', 'freebsd_amd64']
    const { platforms, checksums } = await upstream.release(query(requested), request())
    const pairs = platforms.map((entry) => {
      if (entry.kind !== 'published') return entry.kind
      const metadata = entry.checksums === undefined ? undefined : checksums[entry.checksums]
      return [metadata?.sumsUrl, metadata?.signatureUrl]
    })
    expect(pairs).toEqual([
      [SUMS, SIGNATURE],
      [SUMS, SIGNATURE],
      [`${FILES}/OTHER`, SIGNATURE],
      [SUMS, undefined],
      [undefined, undefined],
    ])
    expect(checksums).toHaveLength(3)
    expect(checksums.find((metadata) => metadata.signatureUrl === undefined)?.signature).toBeUndefined()
  })

  test("a platform whose download metadata is 404 is reported as absent, with the origin's message", async () => {
    const { client, upstream } = setUp()
    publish(client, ['darwin_arm64'])
    publishSums(client, ['darwin_arm64'])
    const text = `signing key\u0000 not found at https://x.example/k?sig=secret ${'x'.repeat(500)}`
    client.on(documentUrl('linux_amd64'), { status: 404, body: { errors: [text, 7] } })
    client.on(documentUrl('linux_arm64'), { status: 404, body: { message: 'Not Found' } })
    client.on(documentUrl('linux_arm'), { status: 404, body: 'Not Found' })
    const requested = ['linux_amd64', 'linux_arm64', 'linux_arm', 'darwin_arm64']
    const metadata = await upstream.release(query(requested), request())
    expect(kinds(metadata)).toEqual({
      linux_amd64: 'absent',
      linux_arm64: 'absent',
      linux_arm: 'absent',
      darwin_arm64: 'published',
    })
    const [first, second, third] = metadata.platforms
    expect(first).toMatchObject({
      upstreamUrl: documentUrl('linux_amd64'),
      detail: expect.stringMatching(/^signing key not found at https:\/\/x\.example\/k x{20,}$/),
    })
    expect(first?.kind === 'absent' && first.detail?.length).toBe(200)
    expect(second).toMatchObject({ detail: 'Not Found' })
    expect(third).not.toHaveProperty('detail')

    publish(client, ['linux_amd64'])
    const later = await upstream.release(query(['linux_amd64']), request())
    expect(kinds(later)).toMatchObject({ linux_amd64: 'published' })
  })

  test('an error for one platform fails only that platform', async () => {
    const { client, upstream } = setUp()
    publish(client, ['linux_amd64'])
    publishSums(client, [])
    client.on(documentUrl('linux_arm64'), { status: 403, body: '' })
    client.on(documentUrl('linux_386'), { status: 500, body: '' })
    client.on(documentUrl('linux_arm'), { mediaType: 'text/html', body: '<html>' })
    client.on(documentUrl('darwin_arm64'), () =>
      Promise.reject(createUpstreamError('UPSTREAM_UNREACHABLE', new URL(PROVIDER))),
    )
    client.on(documentUrl('darwin_amd64'), { body: downloadDocument(parsePlatform('linux_amd64')) })
    const requested = ['linux_amd64', 'linux_arm64', 'linux_386', 'linux_arm', 'darwin_arm64', 'darwin_amd64']
    const metadata = await upstream.release(query(requested), request())
    expect(kinds(metadata)).toMatchObject({ linux_amd64: 'published' })
    expect(codes(metadata)).toEqual({
      linux_arm64: 'UPSTREAM_STATUS',
      linux_386: 'UPSTREAM_STATUS',
      linux_arm: 'UPSTREAM_INVALID',
      darwin_arm64: 'UPSTREAM_UNREACHABLE',
      darwin_amd64: 'UPSTREAM_INVALID',
    })
  })

  test('missing checksums are reported with their status, and do not hide the platforms', async () => {
    const { client, upstream } = setUp()
    publish(client, ['linux_amd64'])
    client.on(SIGNATURE, { status: 403, body: '' })
    const metadata = await upstream.release(query(['linux_amd64']), request())
    expect(kinds(metadata)).toEqual({ linux_amd64: 'published' })
    expect(metadata.checksums[0]).toMatchObject({
      sums: {
        code: 'UPSTREAM_STATUS',
        message: expect.stringContaining('checksums 404'),
        fields: { upstreamUrl: SUMS },
      },
      signature: { code: 'UPSTREAM_STATUS', fields: { upstreamStatus: 403 } },
    })
  })

  test('relative URLs in download metadata resolve against its final URL after redirects', async () => {
    const { client, upstream } = setUp()
    const final = 'https://cdn.example/t/widget/1.0.0/doc.json'
    const relative = { download_url: 'amd64/x.zip', shasums_url: '/s/SUMS', shasums_signature_url: '../SUMS.sig' }
    client.on(documentUrl('linux_amd64'), { redirect: final })
    client.on(final, { body: downloadDocument(parsePlatform('linux_amd64'), relative) })
    const metadata = await upstream.release(query(['linux_amd64']), request())
    const archiveUrl = 'https://cdn.example/t/widget/1.0.0/amd64/x.zip'
    expect(metadata.platforms).toMatchObject([{ kind: 'published', archiveUrl, documentUrl: final }])
    const expected = { sumsUrl: 'https://cdn.example/s/SUMS', signatureUrl: 'https://cdn.example/t/widget/SUMS.sig' }
    expect(metadata.checksums).toMatchObject([expected])
  })

  test('a version with build metadata is requested with an unescaped plus sign', async () => {
    const { client, upstream } = setUp()
    client.on(documentUrl('linux_amd64', '0.2.1+1'), { body: downloadDocument(parsePlatform('linux_amd64')) })
    const metadata = await upstream.release(query(['linux_amd64'], { spelling: '0.2.1+1' }), request())
    expect(kinds(metadata)).toEqual({ linux_amd64: 'published' })
    expect(String(client.requests[0]?.url)).toContain('/0.2.1+1/download/')
  })

  test('a service discovery failure is thrown instead of reported for each platform', async () => {
    const client = new MemoryOriginClient()
    const store = { get: async () => undefined, set: async () => {} }
    const options = { hostname: HOST, client, overrides: {}, store, freshForMs: 1, graceMs: 1 }
    const discovery = new ServiceDiscoveryClient({ url: undefined, ...options, now: Date.now, log: silentLog() })
    const upstream = new RegistryProviderUpstream({ hostname: HOST, client, discovery, maxArchiveBytes: 1 })
    await expect(upstream.release(query([]), request())).rejects.toMatchObject({ code: 'NO_PROVIDER_SERVICE' })
    await expect(upstream.versions(ADDRESS, request())).rejects.toMatchObject({ code: 'NO_PROVIDER_SERVICE' })
  })
})

describe('platforms that are listed only in SHA256SUMS', () => {
  test('platforms listed only in SHA256SUMS are requested last, and omitted after a 404', async () => {
    const { client, upstream } = setUp()
    publish(client, ['linux_amd64', 'linux_riscv64', 'openbsd_amd64'])
    publishSums(client, ['linux_amd64', 'openbsd_amd64', 'linux_riscv64', 'plan9_386'])
    const metadata = await upstream.release(query(['linux_amd64', 'darwin_arm64']), request())
    expect(metadata.platforms.map((entry) => [formatPlatform(entry.platform), entry.kind])).toEqual([
      ['linux_amd64', 'published'],
      ['darwin_arm64', 'absent'],
      ['openbsd_amd64', 'published'],
      ['linux_riscv64', 'published'],
    ])
    expect(client.count(documentUrl('plan9_386'))).toBe(1)
    expect(client.count(documentUrl('linux_amd64'))).toBe(1)
    expect(client.count(SUMS)).toBe(1)
  })

  test('platforms listed only in SHA256SUMS are not requested without includeUnlistedPlatforms', async () => {
    const { client, upstream } = setUp()
    publish(client, ['linux_amd64', 'openbsd_amd64'])
    publishSums(client, ['linux_amd64', 'openbsd_amd64'])
    const metadata = await upstream.release(query(['linux_amd64'], { includeUnlistedPlatforms: false }), request())
    expect(kinds(metadata)).toEqual({ linux_amd64: 'published' })
    expect(client.count(documentUrl('openbsd_amd64'))).toBe(0)
  })

  test('platforms listed only in SHA256SUMS are requested while another hangs, until the soft deadline', async () => {
    const { client, upstream } = setUp()
    const softDeadline = new AbortController()
    publish(client, ['linux_amd64', 'openbsd_amd64'])
    publishSums(client, ['linux_amd64', 'openbsd_amd64', 'solaris_amd64'])
    client.on(documentUrl('darwin_arm64'), hangForever)
    client.on(documentUrl('solaris_amd64'), hangForever)
    const requested = query(['darwin_arm64', 'linux_amd64'], { softDeadline: softDeadline.signal })
    const metadata = upstream.release(requested, request())
    await expect.poll(() => client.count(documentUrl('openbsd_amd64'))).toBe(1)
    await expect.poll(() => client.inFlight).toBe(2)
    softDeadline.abort()
    expect(codes(await metadata)).toEqual({ darwin_arm64: 'UPSTREAM_TIMEOUT', solaris_amd64: 'UPSTREAM_TIMEOUT' })
    expect(kinds(await metadata)).toMatchObject({ linux_amd64: 'published', openbsd_amd64: 'published' })
  })

  test('at most 64 platforms are requested, however many SHA256SUMS or the version list has', async () => {
    const names = Array.from({ length: 200 }, (_, i) => `linux_a${i}`)
    const extra = setUp()
    publish(extra.client, ['linux_amd64', ...names])
    publishSums(extra.client, names)
    const metadata = await extra.upstream.release(query(['linux_amd64']), request())
    expect(metadata.platforms).toHaveLength(64)

    const listed = setUp()
    publish(listed.client, names)
    publishSums(listed.client, [])
    const large = await listed.upstream.release(query(names), request())
    expect(listed.client.requests).toHaveLength(66)
    expect(large.platforms).toHaveLength(200)
    expect(Object.values(codes(large))).toEqual(Array.from({ length: 136 }, () => 'UPSTREAM_INVALID'))
  })

  test('if no platforms are listed, the common ones and those in SHA256SUMS are tried, and 404s are ignored', async () => {
    const { client, upstream } = setUp()
    publish(client, ['linux_amd64', 'darwin_arm64', 'solaris_amd64'])
    client.on(documentUrl('windows_386'), { status: 403, body: '' })
    publishSums(client, ['linux_amd64', 'darwin_arm64', 'solaris_amd64'])
    const metadata = await upstream.release(query([]), request())
    expect(kinds(metadata)).toEqual({
      linux_amd64: 'published',
      darwin_arm64: 'published',
      solaris_amd64: 'published',
      windows_386: 'failed',
    })
    for (const name of COMMON_PLATFORMS) expect(client.count(documentUrl(name))).toBe(1)
  })
})

describe('deadlines for release metadata', () => {
  test('after the soft deadline, the first complete platform ends the fetch, and the others time out', async () => {
    const { client, upstream } = setUp()
    const softDeadline = new AbortController()
    const slowSums = Promise.withResolvers<{ body: string }>()
    publish(client, ['linux_amd64'])
    client.on(documentUrl('darwin_arm64'), hangForever)
    client.on(SUMS, () => slowSums.promise)
    client.on(SIGNATURE, { body: 'sig', mediaType: 'application/octet-stream' })
    const requested = query(['darwin_arm64', 'linux_amd64'], { softDeadline: softDeadline.signal })
    const metadata = upstream.release(requested, request())
    await expect.poll(() => client.count(SIGNATURE)).toBe(1)
    await expect.poll(() => client.inFlight).toBe(2)
    softDeadline.abort()
    slowSums.resolve({ body: 'sums' })

    const { platforms, checksums } = await metadata
    expect(platforms).toMatchObject([
      { kind: 'failed', error: { code: 'UPSTREAM_TIMEOUT', fields: { upstreamUrl: documentUrl('darwin_arm64') } } },
      { kind: 'published' },
    ])
    expect(checksums).toMatchObject([{ sums: Buffer.from('sums'), signature: Buffer.from('sig') }])
    expect(client.inFlight).toBe(0)
  })

  test('any error of an aborted platform request becomes UPSTREAM_TIMEOUT', async () => {
    const { client, upstream } = setUp()
    client.on(documentUrl('linux_amd64'), async ({ signal }) => {
      await sleep(60_000, undefined, { signal }) // rejects with an AbortError
      return { body: '' }
    })
    const metadata = await upstream.release(query(['linux_amd64']), request(AbortSignal.timeout(20)))
    expect(codes(metadata)).toEqual({ linux_amd64: 'UPSTREAM_TIMEOUT' })
  })

  test("the request's own timeout ends a hanging platform before the soft deadline", async () => {
    const { client, upstream } = setUp()
    client.on(documentUrl('linux_amd64'), hangForever)
    const metadata = await upstream.release(query(['linux_amd64']), request(AbortSignal.timeout(20)))
    expect(codes(metadata)).toEqual({ linux_amd64: 'UPSTREAM_TIMEOUT' })
  })

  test("an internal error is thrown instead of reported as the origin's failure", async () => {
    const { client, upstream } = setUp()
    client.on(documentUrl('linux_amd64'), () => Promise.reject(new TypeError('a bug')))
    await expect(upstream.release(query(['linux_amd64']), request())).rejects.toThrow(TypeError)
  })
})

test('an archive is requested with the size limit, hops and abort signal', async () => {
  const { client, upstream } = setUp()
  const requested = request()
  const stream = await upstream.openArchive({ archiveUrl: `${FILES}/x.zip?sig=1` }, requested)
  expect(stream.size).toBe(3)
  expect(client.archives).toEqual([{ url: `${FILES}/x.zip?sig=1`, ...requested, maxBytes: 1000 }])
})
