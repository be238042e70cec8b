import { expect } from 'vitest'
import type { JsonResponseBody } from '../../fixtures/origin/release.ts'
import type { ProtocolCaseCheck } from './recorded-case-check.ts'
import type { RecordedProtocolCase } from './recorded-cases.ts'
import {
  computeZhHash,
  DEFAULT_TEST_PLATFORM,
  DEFAULT_TEST_VERSION,
  overrideDownloadMetadata,
  SIGNATURE_OPTIONAL_HOST,
  type ValidatingMirrorSetup,
} from './validating-setup.ts'

/** Cases about the contents of `index.json` and `VERSION.json`. */
export const METADATA_CASE_CHECKS: readonly ProtocolCaseCheck[] = [
  {
    name: 'platform_missing',
    client: 'fails',
    stance: 'ours',
    guarantee: 'VERSION.json lists only the platforms that the origin publishes',
    check: async (setup) => {
      await setup.publish({ provider: 'documents/platform_missing', platforms: ['darwin_arm64', 'windows_amd64'] })
      const listed = await setup.packages('documents/platform_missing')
      expect(Object.keys(listed)).toEqual(['darwin_arm64', 'windows_amd64'])
    },
  },
  {
    name: 'archives_empty',
    client: 'fails',
    stance: 'ours',
    guarantee: 'an unknown version gets a VERSION.json without archives',
    check: async (setup) => {
      await setup.publish({ provider: 'documents/archives_empty' })
      const response = await setup.mirror.version('documents/archives_empty', '2.0.0')
      expect([response.status, response.body.toString()]).toEqual([200, '{"archives":{}}'])
    },
  },
  {
    name: 'hashes_null',
    client: 'installs',
    stance: 'avoided',
    guarantee: 'null hashes and platforms without any digest are left out of VERSION.json',
    check: async (setup) => {
      const provider = `${SIGNATURE_OPTIONAL_HOST}/documents/hashes_null`
      const nulls = { packages: { [DEFAULT_TEST_PLATFORM]: { hashes: null } }, signing_keys: null }
      const release = await setup.publish({
        provider,
        key: null,
        document: (document, platform) =>
          platform === DEFAULT_TEST_PLATFORM
            ? { ...document, ...nulls }
            : { ...document, ...nulls, shasum: null, shasums_url: null, packages: null },
      })
      const listed = await setup.packages(provider)
      expect(Object.keys(listed)).toEqual([DEFAULT_TEST_PLATFORM])
      expect(listed[DEFAULT_TEST_PLATFORM]?.hashes).toEqual([`zh:${release.package(DEFAULT_TEST_PLATFORM).sha256}`])
    },
  },
  {
    name: 'extra_keys',
    client: 'installs',
    stance: 'avoided',
    guarantee: "unknown keys in the origin's metadata are not forwarded",
    check: async (setup) => {
      const provider = 'documents/extra_keys'
      await setup.publish({ provider, ...overrideDownloadMetadata({ extra: { key: 1 }, url: 'x', hashes: ['h1:x'] }) })
      using _ = setup.origin.fault(
        { kind: 'versions', provider },
        { body: listOf([{ version: DEFAULT_TEST_VERSION, extra: [1] }]) },
      )
      // The schema rejects other keys.
      await setup.install(provider)
    },
  },
  {
    name: 'index_bad_version',
    client: 'installs',
    stance: 'avoided',
    guarantee: 'index.json omits invalid versions and keeps the valid ones',
    check: (setup, recorded) =>
      expectListed(
        setup,
        recorded,
        ['v1.1.0', DEFAULT_TEST_VERSION, 'latest', '', '1.2.3.4', ' 1.3.0', '1.4.0-'],
        [DEFAULT_TEST_VERSION],
      ),
  },
  {
    name: 'index_only_v',
    client: 'fails',
    stance: 'avoided',
    guarantee: 'index.json is empty if the origin lists only invalid versions',
    check: (setup, recorded) => expectListed(setup, recorded, ['v1.0.0'], []),
  },
  {
    name: 'index_two_part',
    client: 'installs',
    stance: 'avoided',
    guarantee: 'a version such as 1.1 is listed and served as 1.1.0',
    check: async (setup, recorded) => {
      await expectListed(setup, recorded, ['1.1', '01.2.3'], ['1.1.0', '1.2.3'])
      const provider = 'documents/index_two_part-served'
      const release = await setup.publish({ provider, version: '1.1' })
      const archive = await setup.install(provider, '1.1.0')
      expect(computeZhHash(archive.body)).toBe(`zh:${release.package(DEFAULT_TEST_PLATFORM).sha256}`)
    },
  },
  {
    name: 'index_build_meta',
    client: 'installs',
    stance: 'ours',
    guarantee: 'versions keep their build metadata, and the plus sign works literally or encoded',
    check: async (setup) => {
      const provider = 'documents/index_build_meta'
      for (const version of ['1.1.0', '1.1.0+b1', '1.1.0+b2']) await setup.publish({ provider, version })
      expect(await setup.versions(provider)).toEqual(['1.1.0', '1.1.0+b1', '1.1.0+b2'])
      await setup.install(provider, '1.1.0+b1')
      const literal = () => setup.mirror.request(`/providers/registry.example.test/${provider}/1.1.0+b1.json`)
      const encoded = () => setup.mirror.version(provider, '1.1.0+b1')
      // The h1 of the installed archive may appear between two responses.
      await expect.poll(async () => (await literal()).body.equals((await encoded()).body)).toBe(true)
      const all = await Promise.all(['1.1.0', '1.1.0+b1', '1.1.0+b2'].map((each) => setup.packages(provider, each)))
      expect(new Set(all.map((listed) => listed[DEFAULT_TEST_PLATFORM]?.hashes[0])).size).toBe(3)
    },
  },
  {
    name: 'index_prerelease_only',
    client: 'fails',
    stance: 'ours',
    guarantee: 'index.json lists pre-releases',
    check: (setup, recorded) =>
      expectListed(setup, recorded, ['1.0.0-rc1', '1.0.0-beta.2'], ['1.0.0-beta.2', '1.0.0-rc1']),
  },
  {
    name: 'index_prerelease_exact',
    client: 'installs',
    stance: 'ours',
    guarantee: 'a pre-release is served when it is requested exactly',
    check: async (setup) => {
      await setup.publish({ provider: 'documents/index_prerelease_exact', version: '1.0.0-rc1' })
      await setup.install('documents/index_prerelease_exact', '1.0.0-rc1')
    },
  },
  {
    name: 'index_version_value_null',
    client: 'installs',
    stance: 'avoided',
    guarantee: 'index.json maps each version to an empty object, never to null',
    check: async (setup, recorded) => {
      await expectListed(setup, recorded, [DEFAULT_TEST_VERSION], [DEFAULT_TEST_VERSION])
      const response = await setup.mirror.index(`documents/${recorded.case}`)
      expect(response.body.toString()).toBe(`{"versions":{"${DEFAULT_TEST_VERSION}":{}}}`)
    },
  },
  {
    name: 'index_list_instead_of_map',
    client: 'fails',
    stance: 'avoided',
    guarantee: "the registry's version array is converted to a map for index.json",
    check: async (setup, recorded) => {
      await expectListed(setup, recorded, ['1.0.0', '1.1.0'], ['1.0.0', '1.1.0'])
      const provider = 'documents/index_list_instead_of_map-reverse'
      using _ = setup.origin.fault({ kind: 'versions', provider }, jsonBody({ versions: { '1.0.0': {} } }))
      expect((await setup.mirror.index(provider)).status).toBe(502)
    },
  },
  {
    name: 'index_bigint',
    client: 'installs',
    stance: 'avoided',
    guarantee: 'very large version numbers are preserved and sorted numerically',
    check: (setup, recorded) =>
      expectListed(
        setup,
        recorded,
        ['1.0.99999999999999999999', '1.0.18446744073709551616', '1.0.0', '1.0.9007199254740993'],
        ['1.0.0', '1.0.9007199254740993', '1.0.18446744073709551616', '1.0.99999999999999999999'],
      ),
  },
]

/** Expects the mirror to list exactly `listed`, in order, when the origin lists `spellings`. */
async function expectListed(
  setup: ValidatingMirrorSetup,
  recorded: RecordedProtocolCase,
  spellings: readonly string[],
  listed: readonly string[],
): Promise<void> {
  const provider = `documents/${recorded.case}`
  const list = listOf(spellings.map((version) => ({ version, protocols: ['5.0'], platforms: [] })))
  using _ = setup.origin.fault(
    { kind: 'versions', provider },
    { status: 200, contentType: 'application/json', body: list },
  )
  expect(await setup.versions(provider)).toEqual(listed)
}

function listOf(versions: readonly JsonResponseBody[]): string {
  return JSON.stringify({ versions })
}

function jsonBody(document: JsonResponseBody) {
  return { status: 200, contentType: 'application/json', body: JSON.stringify(document) }
}
