import { createHash } from 'node:crypto'
import { expect, test } from 'vitest'
import { describeWithTestVectors } from '../protocol/vectors.ts'
import { findInstallableVersions } from './client-rules.ts'
import {
  type DataSetPlatformArchive,
  type DataSetProviderFile,
  readDataSetProviderFile,
  readDataSetProviders,
} from './data-set.ts'
import type { FakeSiteHandler } from './metadata-origin.ts'
import { forEachConcurrently, NamedCounters } from './named-counters.ts'
import { startMirrorForFakeSite } from './registry-mirror.ts'
import { createFakeProviderRegistry, type FakeRegistryProvider } from './registry-site.ts'

const HOST = 'registry.opentofu.org'
/** Unusual providers with this few versions are enough to cover every odd name and version. */
const FEW_VERSIONS = 2
/** Generous, because the mirror fetches the remaining download metadata of one release at a time. */
const POLL_OPTIONS = { timeout: 90_000, interval: 500 }

function readWaypoint(): FakeRegistryProvider {
  return { name: 'hashicorp/waypoint', data: readDataSetProviderFile('providers-2026-format/hashicorp-waypoint.json') }
}

describeWithTestVectors('the `packages` field of the 2026 registry format', () => {
  test('every platform of a real release is listed with its zh hash, then its h1 hash', async () => {
    const tally = await compareAll([readWaypoint()])
    expect(tally.toObject()).toEqual({ versions: 1, 'platforms with zh, then h1': 10 })
  })

  test('providers with unusual names and versions get the right h1 hash for each platform', async () => {
    const odd = readDataSetProviders().flatMap(({ name, group, data }) =>
      name === undefined || group === 'popular' || data.versions.length > FEW_VERSIONS
        ? []
        : [{ name, data: withSyntheticH1(data) }],
    )
    const tally = await compareAll(odd)
    expect(tally.toObject()).toEqual({ versions: 16, 'platforms with zh, then h1': 104 })
  })

  test('a wrong zh hash in `packages` drops the unsigned hashes of only that platform', async () => {
    const waypoint = readWaypoint()
    const site = changePackages(await createFakeProviderRegistry(HOST, [waypoint]), (packages) => {
      packages.linux_amd64?.hashes.splice(0, 1, `zh:${'0'.repeat(64)}`)
    })
    await using registry = await startMirrorForFakeSite(site, { hosts: [HOST] })
    for (const [platform, target] of targetsOf(waypoint)) {
      const expected = platform === 'linux_amd64' ? [`zh:${target.shasum}`] : [`zh:${target.shasum}`, target.h1]
      await expect.poll(() => hashesOf(registry, platform), { message: platform }).toEqual(expected)
    }
    const warnings = registry.mirror.logLines.filter(({ msg }) => String(msg).includes('unsigned hashes'))
    expect([...new Set(warnings.map(({ msg }) => msg))]).toEqual([
      expect.stringContaining('dropped 2 unsigned hashes of terraform-provider-waypoint_0.1.0_linux_amd64.zip'),
    ])
  })

  test('only the zh hash is listed if `packages` has no usable hashes for a platform', async () => {
    const waypoint = readWaypoint()
    const site = changePackages(await createFakeProviderRegistry(HOST, [waypoint]), (packages) => {
      delete packages.linux_amd64
      packages.linux_arm64?.hashes.splice(0)
      packages.darwin_amd64?.hashes.splice(0, 2, 'h2:AAAA', 'h1:short', 'no scheme')
      // Whatever the origin's order and duplicates, a client gets zh first and each hash once.
      packages.darwin_arm64?.hashes.reverse().push(...packages.darwin_arm64.hashes)
    })
    await using registry = await startMirrorForFakeSite(site, { hosts: [HOST] })
    for (const [platform, target] of targetsOf(waypoint)) {
      const alone = ['linux_amd64', 'linux_arm64', 'darwin_amd64'].includes(platform)
      const expected = alone ? [`zh:${target.shasum}`] : [`zh:${target.shasum}`, target.h1]
      await expect.poll(() => hashesOf(registry, platform), { message: platform }).toEqual(expected)
    }
  })
})

async function hashesOf(registry: { fetchJson(path: string): Promise<{ json: unknown }> }, platform: string) {
  const { json } = await registry.fetchJson(`${HOST}/hashicorp/waypoint/0.1.0.json`)
  return (json as { archives: Record<string, { hashes: string[] }> }).archives[platform]?.hashes
}

/** Serves the providers, and compares every hash of every VERSION.json with the data. */
async function compareAll(providers: readonly FakeRegistryProvider[]): Promise<NamedCounters> {
  const tally = new NamedCounters()
  const wrong: string[] = []
  await using registry = await startMirrorForFakeSite(await createFakeProviderRegistry(HOST, providers), {
    hosts: [HOST],
  })
  const versions = providers.flatMap(({ name, data }) =>
    [...findInstallableVersions(data).versions].map(([version, { targets }]) => ({ name, version, targets })),
  )
  await forEachConcurrently(versions, 8, async ({ name, version, targets }) => {
    const fetchVersion = () => registry.fetchJson(`${HOST}/${name}/${version}.json`)
    const listedIn = ({ json }: Awaited<ReturnType<typeof fetchVersion>>) =>
      Object.entries<{ hashes: string[] }>(json.archives ?? {})
    // The first response uses the metadata of one platform. The h1 hashes of the others arrive later.
    await expect
      .poll(async () => listedIn(await fetchVersion()).every(([, { hashes }]) => hashes.length === 2), POLL_OPTIONS)
      .toBe(true)
    const response = await fetchVersion()
    const { status } = response
    tally.add('versions')
    const listed = listedIn(response)
    if (status !== 200 || listed.length !== targets.size) wrong.push(`${name} ${version}: ${status}`)
    for (const [platform, { hashes }] of listed) {
      const { shasum, h1 } = targets.get(platform) ?? {}
      if (hashes.join() === `zh:${shasum},${h1}`) tally.add('platforms with zh, then h1')
      else wrong.push(`${name} ${version} ${platform}: ${hashes}`)
    }
  })
  console.log(`registry data in the form of 2026:\n${tally}`)
  expect(wrong).toEqual([])
  return tally
}

function targetsOf({ data }: FakeRegistryProvider): ReadonlyMap<string, DataSetPlatformArchive> {
  return findInstallableVersions(data).versions.get('0.1.0')?.targets ?? new Map()
}

/** Derives an h1 from each zip's digest, so that it is unique and predictable. */
function withSyntheticH1({ versions, ...rest }: DataSetProviderFile): DataSetProviderFile {
  const h1Of = (shasum: string): string => `h1:${createHash('sha256').update(shasum).digest('base64')}`
  return {
    ...rest,
    versions: versions.map((entry) => ({
      ...entry,
      targets: entry.targets.map((target) => ({ ...target, h1: h1Of(target.shasum), size: 1 })),
    })),
  }
}

type Packages = Record<string, { hashes: string[] }>

/** Wraps a site to change `packages` in all download metadata. */
function changePackages(site: FakeSiteHandler, change: (packages: Packages) => void): FakeSiteHandler {
  return async (url) => {
    const reply = await site(url)
    if (reply === undefined || !url.includes('/download/') || url.includes('github.com')) return reply
    const document = JSON.parse(String(reply.body))
    change(document.packages)
    return { ...reply, body: JSON.stringify(document) }
  }
}
