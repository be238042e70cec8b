import fc from 'fast-check'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { startMirror, type TestMirror, type TestMirrorResponse } from '../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { toCanonicalVersion } from '../registry-data/client-rules.ts'
import { parseStrictJsonResponse, strictIndexJsonSchema, strictVersionJsonSchema } from './network-mirror-schemas.ts'
import { providerArbitrary, type RandomProvider } from './random-origin.ts'
import { strictDownloadMetadataSchema, strictVersionListSchema } from './registry-schemas.ts'
import { computeZhHash } from './validating-setup.ts'

const STRICT_HOST = 'registry.example.test'
const LENIENT_HOST = 'other.example.test'
const NEVER_PUBLISHED = ['9.9.9', '1.0.0+none', 'v1.0.0', '+']

let origin: TestOrigin
let mirror: TestMirror

beforeAll(async () => {
  origin = await startOrigin()
  const lenient = { [LENIENT_HOST]: { verification: { signatures: 'whenListed' } } }
  mirror = await startMirror({ origin, config: { origins: lenient, upstream: { retries: 0 } } })
})
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})

/** Counts over all runs, to check that the random input reaches each outcome. */
const seen = { versions: 0, packages: 0, h1: 0, emptyDocuments: 0, refusals: 0, archives: 0, downloads: 0, encoded: 0 }

test('the mirror serves metadata that all clients can read, even for randomly malformed origins', async () => {
  let run = 0
  const property = fc.asyncProperty(providerArbitrary, async (random) => {
    await expectValidMetadata({ ...random, namespace: `${random.namespace}-${++run}` })
  })
  await fc.assert(property, { seed: 11_040, numRuns: 20 })
  expect(Object.entries(seen).filter(([, count]) => count < 5)).toEqual([])
})

test('an address with a plus sign gets 404 for index.json, and an empty VERSION.json', async () => {
  for (const path of [`${STRICT_HOST}/ac+me/widget`, `${STRICT_HOST}/acme/wid%2Bget`, `${STRICT_HOST}/+/+`]) {
    expect((await mirror.request(`/providers/${path}/index.json`)).status).toBe(404)
    const response = await mirror.request(`/providers/${path}/1.0.0.json`)
    expect(parseStrictJsonResponse(response, strictVersionJsonSchema)).toEqual({ archives: {} })
  }
})

async function expectValidMetadata(random: RandomProvider): Promise<void> {
  const provider = `${random.signed ? STRICT_HOST : LENIENT_HOST}/${random.namespace}/${random.type}`
  const published = await publish(random, provider)
  const body = JSON.stringify({ versions: random.list })
  using _ = origin.fault({ kind: 'versions', provider: provider.replace(`${STRICT_HOST}/`, '') }, { body })

  const base = `/providers/${provider.split('/').map(encodeURIComponent).join('/')}`
  const listed = Object.keys(
    parseStrictJsonResponse(await mirror.request(`${base}/index.json`), strictIndexJsonSchema).versions,
  )
  seen.versions += listed.length
  const { versions } = parseStrictJsonResponse(await mirror.request(`/v1${base}/versions`), strictVersionListSchema)
  expect(versions.map(({ version }) => version)).toEqual(listed)
  const known = new Set([...listed, ...[...published.keys()].map((key) => key.split(' ')[0] ?? '')])
  const read = async (version: string): Promise<void> => {
    const document = `${base}/${encodeURIComponent(version)}.json`
    const archives = readPackages(await mirror.request(document))
    for (const [platform, { hashes }] of Object.entries(archives)) {
      expect(published.get(`${version} ${platform}`)).toContain(hashes[0])
    }
    await expectFirstArchive(document, archives)
    for (const [platform, { hashes }] of Object.entries(archives)) {
      const path = `/v1${base}/${encodeURIComponent(version)}/download/${platform.replace('_', '/')}`
      await expectGoodDownload(path, hashes[0])
    }
  }
  for (const version of [...known, ...NEVER_PUBLISHED]) await read(version)
  // Again, with a cached archive of each.
  for (const version of known) await read(version)
}

/** `zh:` of what was published, by canonical version and platform; two spellings may stand for one version. */
async function publish(random: RandomProvider, provider: string): Promise<Map<string, string[]>> {
  const published = new Map<string, string[]>()
  for (const { spelling, platforms, filename, mutations } of random.releases) {
    const release = await origin.publish({
      provider,
      version: spelling,
      platforms,
      filename,
      ...(random.signed ? {} : { key: null }),
      document: (document, platform) => mutations[platform]?.(document, platform) ?? document,
    })
    for (const { platform, sha256 } of release.packages) {
      const key = `${toCanonicalVersion(spelling)} ${platform}`
      published.set(key, [...(published.get(key) ?? []), `zh:${sha256}`])
    }
  }
  return published
}

/** Checks the same package in the registry protocol: all links lead to the mirror, and the files are consistent. */
async function expectGoodDownload(path: string, zh: string): Promise<void> {
  const response = await mirror.request(path)
  if (response.status !== 200) {
    // The platform is listed from the verified SHA256SUMS, but its download metadata is invalid.
    expect([response.status, response.json().code]).toEqual([502, 'UPSTREAM_INVALID'])
    return
  }
  const document = parseStrictJsonResponse(response, strictDownloadMetadataSchema)
  seen.downloads += 1
  const get = (link: string): Promise<TestMirrorResponse> =>
    mirror.request(new URL(link, new URL(path, mirror.url)).pathname)
  // The network mirror protocol has already covered the download of archives.
  expect(document.download_url).toMatch(/^\.\.\/\.\.\/archives\//)
  if (document.shasums_url === undefined) return
  const sums = await get(document.shasums_url)
  expect([sums.status, sums.body.toString()]).toEqual([200, expect.stringContaining(zh.slice(3))])
  const signature = document.shasums_signature_url && (await get(document.shasums_signature_url))
  if (signature) expect(signature.status).toBe(200)
}

type Packages = ReturnType<typeof strictVersionJsonSchema.parse>['archives']

/** Returns no packages if no platform could be verified, and checks the error in that case. */
function readPackages(response: TestMirrorResponse): Packages {
  if (response.status !== 200) {
    seen.refusals += 1
    expect([response.status, response.headers['content-type']]).toEqual([502, 'application/json'])
    expect(response.json().code).toMatch(/^(CHECKSUM|SIGNATURE|UPSTREAM_INVALID)/)
    return {}
  }
  const { archives } = parseStrictJsonResponse(response, strictVersionJsonSchema)
  const packages = Object.values(archives)
  seen.packages += packages.length
  seen.h1 += packages.filter(({ hashes }) => hashes.length > 1).length
  seen.encoded += packages.filter(({ url }) => url.includes('%')).length
  if (packages.length === 0) seen.emptyDocuments += 1
  return archives
}

/**
 * Expects the right bytes or an error, because a platform with invalid download metadata may still be listed from the
 * verified SHA256SUMS.
 */
async function expectFirstArchive(document: string, archives: Packages): Promise<void> {
  const [listed] = Object.values(archives)
  if (listed === undefined) return
  const response = await mirror.request(new URL(listed.url, new URL(document, mirror.url)).pathname)
  if (response.status === 200) {
    expect(computeZhHash(response.body)).toBe(listed.hashes[0])
    seen.archives += 1
  } else expect([response.status, response.json().code]).toEqual([502, 'UPSTREAM_INVALID'])
}
