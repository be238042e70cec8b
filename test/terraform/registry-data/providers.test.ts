import { expect, test } from 'vitest'
import { describeWithTestVectors } from '../protocol/vectors.ts'
import { findInstallableVersions, hasSupportedPluginProtocol, type InstallableVersion } from './client-rules.ts'
import { type DataSetProvider, readDataSetProviders } from './data-set.ts'
import { forEachConcurrently, NamedCounters } from './named-counters.ts'
import { type MirrorJsonResponse, type RegistryDataMirror, startMirrorForDataSet } from './registry-mirror.ts'

const HOST = 'registry.opentofu.org'
/** Each version takes about fourteen requests to the origin. */
const VERSION_CONCURRENCY = 6
const LISTED = 'platforms listed, each with the zh of the data alone and a URL of its own'
const UNKNOWN_PROTOCOL =
  '  of them with protocols that a client would refuse of the registry, which no mirror document states'

describeWithTestVectors('providers from real registry data', () => {
  test('the mirror lists every provider, version and platform of the data set that clients can use', {
    timeout: 600_000,
  }, async () => {
    const providers = readDataSetProviders()
    const served = providers.filter(({ name }) => name !== undefined)
    const tally = new NamedCounters(Object.keys(EXPECTED))
    const mismatches: string[] = []
    await using registry = await startMirrorForDataSet(HOST)
    const started = performance.now()

    await forEachConcurrently(providers, 4, async (provider) => {
      for (const problem of await checkIndex(registry, provider, tally)) mismatches.push(problem)
    })
    const versions = served.flatMap(({ name = '', data }) =>
      chooseVersions(findInstallableVersions(data).versions).map(([version, usable]) => ({ name, version, usable })),
    )
    await forEachConcurrently(versions, VERSION_CONCURRENCY, async (each) => {
      for (const problem of await checkVersion(registry, each, tally)) mismatches.push(problem)
    })
    const { accepted, refused } = await countVerificationResults(registry)

    const seconds = ((performance.now() - started) / 1_000).toFixed(1)
    console.log(`registry data through the mirror, ${seconds} s:\n${tally}`)
    expect(mismatches).toEqual([])
    // At least one platform of each version was verified. The others may follow later.
    expect([accepted >= versions.length, refused]).toEqual([true, 0])
    expect(tally.toObject()).toEqual({ ...EXPECTED, ...(CHECKS_ALL_VERSIONS ? {} : EXPECTED_FOR_SAMPLE) })

    // The log gives a reason for every omission, and there are no others.
    const lines = registry.mirror.logLines
    const problems = lines.flatMap(({ provider, problems }) => (problems === undefined ? [] : [{ provider, problems }]))
    expect(problems).toEqual([
      {
        provider: `${HOST}/chanzuckerberg/okta`,
        problems: ['left out "3.7.4": the same version as "3.7.4"'],
      },
    ])
    expect(lines.filter(({ platform }) => platform !== undefined)).toEqual([])
  })
})

const CHECKS_ALL_VERSIONS = process.env.HEAVY !== undefined

/**
 * Every version in `npm run test:large`. Otherwise, the versions with an unusual spelling, and one from each group that
 * differs only in version number and digests.
 */
function chooseVersions(versions: ReadonlyMap<string, InstallableVersion>): [string, InstallableVersion][] {
  const shapes = new Set<string>()
  return [...versions].filter(([version, { spelling, protocols, targets }]) => {
    const files = [...targets].map(([platform, { filename, download_url }]) => [platform, filename, download_url])
    const shape = JSON.stringify([protocols, files.sort()]).replaceAll(spelling, '')
    const isNew = !shapes.has(shape)
    shapes.add(shape)
    return CHECKS_ALL_VERSIONS || isNew || spelling !== version || version.includes('+')
  })
}

/** The counts that differ if only some versions are checked. */
const EXPECTED_FOR_SAMPLE = {
  'platforms listed, each with the zh of the data alone and a URL of its own': 3979,
  '  of them under a file name that is not the usual one': 57,
}

/** A change to these counts means that either the data or the mirror's behavior has changed. */
const EXPECTED = {
  'providers of the group odd': 57,
  'providers of the group odd-misplaced': 2,
  'providers of the group popular': 44,
  'providers listed': 101,
  'providers left out: the generator of the registry finds no address in the path of the file': 2,
  'versions in the data': 5867,
  'versions listed': 5863,
  '  of them spelled otherwise in the data, such as 1.14': 20,
  '  of them with build metadata': 82,
  '  of them with protocols that a client would refuse of the registry, which no mirror document states': 2,
  'versions left out: the same version is listed twice': 1,
  'versions left out: of a provider without an address': 3,
  'platforms in the data': 65358,
  'platforms listed, each with the zh of the data alone and a URL of its own': 65331,
  '  of them under a file name that is not the usual one': 320,
  'platforms left out: a later entry for the same version and platform has replaced it': 3,
  'platforms left out: of a provider without an address': 24,
}

/** `index.json` has exactly the versions that a client could choose. */
async function checkIndex(
  registry: RegistryDataMirror,
  provider: DataSetProvider,
  tally: NamedCounters,
): Promise<string[]> {
  const { group, name, data } = provider
  tally.add(`providers of the group ${group}`)
  tally.add('versions in the data', data.versions.length)
  tally.add('platforms in the data', data.versions.flatMap(({ targets }) => targets).length)
  if (name === undefined) return checkMisplaced(registry, provider, tally)

  const { versions, leftOutVersions, leftOutPlatforms } = findInstallableVersions(data)
  for (const { reason } of leftOutVersions) tally.add(`versions left out: ${reason}`)
  for (const { reason } of leftOutPlatforms) tally.add(`platforms left out: ${reason}`)
  const { status, json } = await registry.fetchJson(`${HOST}/${name}/index.json`)
  if (status !== 200) return [`${name}: index.json is ${status} ${json.code}`]
  const listed = Object.keys(json.versions)
  tally.add('providers listed')
  tally.add('versions listed', listed.length)
  const missing = [...versions.keys()].filter((version) => !listed.includes(version))
  const extra = listed.filter((version) => !versions.has(version))
  return [
    ...missing.map((version) => `${name} ${version} is not in index.json`),
    ...extra.map((version) => `${name} ${version} is in index.json, but no client could use it`),
  ]
}

/** A file that the generator does not find has no address, however its path is interpreted. */
async function checkMisplaced(
  registry: RegistryDataMirror,
  { file, data }: DataSetProvider,
  tally: NamedCounters,
): Promise<string[]> {
  const [namespace, directory, type] = file
    .replace(/\.json(\.gz)?$/, '')
    .split('/')
    .slice(2)
  tally.add('providers left out: the generator of the registry finds no address in the path of the file')
  tally.add('versions left out: of a provider without an address', data.versions.length)
  tally.add(
    'platforms left out: of a provider without an address',
    data.versions.flatMap(({ targets }) => targets).length,
  )
  const names = [`${namespace}/${type}`, `${namespace}/${directory}`]
  const responses = await Promise.all(names.map((name) => registry.fetchJson(`${HOST}/${name}/index.json`)))
  return responses
    .filter(({ status, json }) => status !== 404 || json.code !== 'PROVIDER_NOT_FOUND')
    .map(({ status, json }) => `${file}: ${status} ${json.code}`)
}

interface RequestedVersion {
  readonly name: string
  readonly version: string
  readonly usable: InstallableVersion
}

/** `VERSION.json` has exactly the platforms of the data, each with the digest of its own zip and nothing else. */
async function checkVersion(
  registry: RegistryDataMirror,
  requested: RequestedVersion,
  tally: NamedCounters,
): Promise<string[]> {
  const { name, version, usable } = requested
  if (usable.spelling !== version) tally.add('  of them spelled otherwise in the data, such as 1.14')
  if (version.includes('+')) tally.add('  of them with build metadata')
  if (!hasSupportedPluginProtocol(usable.protocols)) tally.add(UNKNOWN_PROTOCOL)

  const { status, json } = await fetchWithRetries(registry, `${HOST}/${name}/${version}.json`)
  if (status !== 200) return [`${name} ${version}: ${status} ${json.code} ${json.error}`]
  const archives = new Map<string, { url: string; hashes: string[] }>(Object.entries(json.archives))
  const extra = [...archives.keys()].filter((platform) => !usable.targets.has(platform))
  const mismatches = extra.map((platform) => `${name} ${version} ${platform} is listed, but the data has none`)
  for (const [platform, { shasum, filename }] of usable.targets) {
    const { url = '', hashes = [] } = archives.get(platform) ?? {}
    if (hashes.join() === `zh:${shasum}` && isUrlOf(url, { ...requested, platform })) tally.add(LISTED)
    else mismatches.push(`${name} ${version} ${platform}: ${JSON.stringify(archives.get(platform))}`)
    const usual = `terraform-provider-${name.split('/')[1]}_${usable.spelling}_${platform}.zip`
    if (filename !== usual) tally.add('  of them under a file name that is not the usual one')
  }
  return mismatches
}

/** On a busy machine, the 8-second metadata deadline may pass. The fetch continues, so a retry succeeds. */
async function fetchWithRetries(registry: RegistryDataMirror, path: string): Promise<MirrorJsonResponse> {
  for (let tries = 1; ; tries++) {
    const response = await registry.fetchJson(path)
    if (response.status !== 504 || tries === 20) return response
  }
}

/** True if the URL is relative to VERSION.json, and leads to exactly this package on this mirror. */
function isUrlOf(url: string, { name, version, platform }: RequestedVersion & { platform: string }): boolean {
  const directory = `https://mirror.test/under/a/prefix/${HOST}/${name}/`
  const resolved = decodeURIComponent(new URL(url, `${directory}${version}.json`).href)
  return resolved.startsWith(`${directory}${version}/${platform}/`) && resolved.endsWith('.zip')
}

/** How many packages were accepted, by any rule, and how many were rejected. */
async function countVerificationResults(registry: RegistryDataMirror): Promise<{ accepted: number; refused: number }> {
  const metrics = await registry.mirror.metrics()
  const lines = metrics.matchAll(/^terramirror_verification_verdicts_total\{verdict="([^"]+)"\} (\d+)$/gm)
  const counts = { accepted: 0, refused: 0 }
  for (const [, verdict = '', count] of lines) counts[/^[A-Z]/.test(verdict) ? 'refused' : 'accepted'] += Number(count)
  return counts
}
