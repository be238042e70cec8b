import { describe, expect, it } from 'vitest'
import { type PackageHash, parsePackageHash, zipHash } from '../../../../src/terraform/protocol/package-hash.ts'
import { formatPlatform, parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import {
  createParts,
  everything,
  failureOf,
  fakeHasher,
  newCall,
  settle,
  type TestParts,
  v1,
  widget,
  widgetV1,
} from '../parts-fixture.ts'
import { hang, outage, PLATFORMS } from '../scripted-upstream.ts'

function h1(letter: string): PackageHash {
  const hash = parsePackageHash(`h1:${letter.repeat(43)}=`)
  if (hash === undefined) throw new Error('not a hash')
  return hash
}

async function listed({ providers }: TestParts): Promise<Record<string, readonly PackageHash[]>> {
  const { value } = await providers.listPackages(everything, widgetV1, newCall())
  return Object.fromEntries(value.map(({ platform, hashes }) => [formatPlatform(platform), hashes]))
}

async function download({ providers }: TestParts, platform = 'linux_amd64'): Promise<void> {
  const id = { address: widget, version: v1, platform: parsePlatform(platform) }
  const { value } = await providers.openArchive(everything, id, newCall())
  await value[Symbol.asyncDispose]()
}

describe('ProviderService.listPackages', () => {
  it('lists every platform with its zh hash, without downloading any archive', async () => {
    const parts = createParts()
    await parts.upstream.publish('1.0.0')
    expect(await listed(parts)).toEqual(
      Object.fromEntries(PLATFORMS.map((name) => [name, [zipHash(parts.upstream.digest('1.0.0', name))]])),
    )
    expect(parts.upstream.count('archive')).toBe(0)
  })

  it("lists the origin's h1 hash until the archive is cached, and then the computed hash", async () => {
    const hasher = { ...fakeHasher(), hash: async () => ({ hashes: [h1('T')] }) }
    const parts = createParts({ hasher })
    await parts.upstream.publish('1.0.0', { statedHashes: [h1('S')] })
    const zh = zipHash(parts.upstream.digest('1.0.0', 'linux_amd64'))
    expect((await listed(parts)).linux_amd64).toEqual([zh, h1('S')])
    await download(parts)
    await expect.poll(async () => (await listed(parts)).linux_amd64).toEqual([zh, h1('T')])
    expect((await listed(parts)).darwin_arm64?.[1]).toBe(h1('S'))
    expect(parts.lines.some(({ msg }) => String(msg).includes('incorrect h1'))).toBe(true)
  })

  it('computes the missing h1 hash of a cached archive when its version is requested', async () => {
    const before = createParts()
    await before.upstream.publish('1.0.0')
    await download(before)
    await settle()
    await before.records.delete(['hashes', before.upstream.digest('1.0.0', 'linux_amd64')])
    const hasher = { ...fakeHasher(), hash: async () => ({ hashes: [h1('T')] }) }
    const parts = createParts({ ...before, hasher })
    await expect.poll(async () => (await listed(parts)).linux_amd64?.[1]).toBe(h1('T'))
  })

  it('lists a platform from SHA256SUMS if its metadata request fails', async () => {
    const parts = createParts()
    await parts.upstream.publish('1.0.0')
    parts.upstream.platformFaults.set('darwin_arm64', outage())
    const digest = parts.upstream.digest('1.0.0', 'darwin_arm64')
    expect((await listed(parts)).darwin_arm64).toEqual([zipHash(digest)])
  })

  it('reports an outage instead of omitting a platform whose digest is unknown', async () => {
    const parts = createParts()
    await parts.upstream.publish('1.0.0', { sums: false })
    parts.upstream.platformFaults.set('darwin_arm64', outage())
    expect(await failureOf(listed(parts))).toMatchObject({ code: 'UPSTREAM_UNREACHABLE' })
  })

  it('lists only cached platforms on a sealed mirror', async () => {
    const before = createParts()
    await before.upstream.publish('1.0.0')
    await download(before, 'darwin_arm64')
    const sealed = createParts({ ...before, upstreamFor: () => undefined })
    expect(Object.keys(await listed(sealed))).toEqual(['darwin_arm64'])
  })
})

it('provider requests for a disallowed origin are denied without contacting it, even if cached', async () => {
  const parts = createParts()
  await parts.upstream.publish('1.0.0')
  await download(parts)
  parts.upstream.requests.length = 0
  const { providers } = parts
  const nothing = { id: 'nothing', allowsOrigin: () => false }
  const id = { ...widgetV1, platform: parsePlatform('linux_amd64') }
  const requests: Record<string, () => Promise<unknown>> = {
    listVersions: () => providers.listVersions(nothing, widget, newCall()),
    describeVersions: () => providers.describeVersions(nothing, widget, newCall()),
    listPackages: () => providers.listPackages(nothing, widgetV1, newCall()),
    getDownload: () => providers.getDownload(nothing, id, newCall()),
    readChecksums: () => providers.readChecksums(nothing, id, parts.upstream.digest('1.0.0', 'linux_amd64'), newCall()),
    openArchive: () => providers.openArchive(nothing, id, newCall()),
    followArchive: () => providers.followArchive(nothing, id, newCall(), { sized: false }),
    describeArchive: () => providers.describeArchive(nothing, id, newCall()),
    getArchive: () => providers.getArchive(nothing, id, { call: newCall() }),
    findArchive: () => providers.findArchive(nothing, id),
    getArchiveDigest: () => providers.getArchiveDigest(nothing, id, newCall()),
  }
  for (const [name, request] of Object.entries(requests)) {
    expect(await failureOf(request()), name).toMatchObject({ code: 'ORIGIN_NOT_ALLOWED' })
  }
  expect(parts.upstream.requests).toEqual([])
})

it('only archives that are actually served count as used', async () => {
  const parts = createParts()
  await parts.upstream.publish('1.0.0')
  await listed(parts)
  const linux = { address: widget, version: v1, platform: parsePlatform('linux_amd64') }
  await parts.providers.describeArchive(everything, linux, newCall())
  expect(parts.used).toEqual([])
  await download(parts)
  const { value } = await parts.providers.followArchive(everything, linux, newCall(), { sized: true })
  await value[Symbol.asyncDispose]()
  const nowhere = { ...linux, platform: parsePlatform('plan9_mips') }
  await failureOf(parts.providers.openArchive(everything, nowhere, newCall()))
  expect(new Set(parts.used)).toEqual(new Set(['registry.example.test/acme/widget 1.0.0 linux_amd64']))
  expect(parts.used).toHaveLength(2)
})

it.each([
  [
    'version list fetch',
    async (parts: TestParts) => {
      parts.upstream.beforeVersions = hang
      await parts.providers.listVersions(everything, widget, newCall())
    },
  ],
  [
    'release check',
    async (parts: TestParts) => {
      parts.upstream.beforeRelease = (_, signal) => hang(signal)
      await listed(parts)
    },
  ],
])('close() waits for a running %s until shutdown aborts it', async (_, request) => {
  const parts = createParts()
  await parts.upstream.publish('1.0.0')
  await parts.providers.listVersions(everything, widget, newCall())
  await download(parts)
  parts.clock.advance(365 * 86_400_000)
  await request(parts)
  let closed = false
  const closing = parts.providers.close().then(() => {
    closed = true
  })
  await settle()
  expect(closed).toBe(false)
  parts.shutdown.abort()
  await closing
})
