import { readdirSync } from 'node:fs'
import { join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { sharedData } from '../../shared-data.ts'
import { describeWithTestVectors, readJsonTestVector, readTestVector } from '../protocol/vectors.ts'
import { toCanonicalVersion } from './client-rules.ts'
import type { FakeSiteResponse } from './metadata-origin.ts'
import { createRecordedSite, readCassette, signRecordingWithTestKey } from './recorded-site.ts'
import { startMirrorForFakeSite } from './registry-mirror.ts'

const DIRECTORY = 'responses/'
const TERRAFORM = 'registry.terraform.io'
const OPENTOFU = 'registry.opentofu.org'
const CUSTOM = 'terraform.example.org'
const DISCOVERY = '{"modules.v1":"/v1/modules/","providers.v1":"/v1/providers/"}'
const ZH_RANDOM_200 = 'zh:5f9c7aa76b7c34d722fc9123208e26b22d60440cb47150dd04733b9b94f4541a'
const ZH_RANDOM_343 = 'zh:59d98081c4475f2ad77d881c4412c5129c56214892f490adf11c7e7a5a47de9b'
const ZH_AWS_4620 = 'zh:61ad9739e7d6fca8fddef269cb2ba7285f0632f5f27660755662550e1f69e4bb'

/**
 * Replays every recorded response in `vectors/responses`. Version lists are compared completely. Download metadata is
 * served twice: as recorded, without a SHA256SUMS to verify it, and with a test key and a generated SHA256SUMS.
 */

/** Responses to `NAMESPACE/TYPE/versions`. `count` is the number of versions that a client could choose. */
const LISTS = [
  { file: `${TERRAFORM}/random_versions_2023.json`, host: TERRAFORM, name: 'hashicorp/random', count: 30 },
  { file: `${TERRAFORM}/aws_versions_2023.json.gz`, host: TERRAFORM, name: 'hashicorp/aws', count: 324 },
  { file: `${OPENTOFU}/docs_versions.json`, host: OPENTOFU, name: 'hashicorp/random', count: 2 },
]

/** Download metadata for linux_amd64. The file with `packages` lacks this platform, so it gives no h1. */
const DOWNLOADS = [
  { file: `${TERRAFORM}/random_2.0.0_linux_amd64_2020.json`, list: LISTS[0], version: '2.0.0', zh: ZH_RANDOM_200 },
  { file: `${TERRAFORM}/random_3.4.3_linux_amd64.json`, list: LISTS[0], version: '3.4.3', zh: ZH_RANDOM_343 },
  { file: `${TERRAFORM}/aws_4.62.0_linux_amd64.json`, list: LISTS[1], version: '4.62.0', zh: ZH_AWS_4620 },
  { file: `${OPENTOFU}/docs_download_with_packages.json`, list: LISTS[2], version: '2.0.0', zh: ZH_RANDOM_200 },
]

/** Responses of other endpoints, served in place of a version list. */
const NOT_VERSION_LISTS = [
  { file: `${TERRAFORM}/hc-releases-terraform-index.json`, status: 502, code: 'UPSTREAM_INVALID' },
  { file: `${TERRAFORM}/module_consul_aws_versions.json`, status: 502, code: 'UPSTREAM_INVALID' },
  // Its "versions" are strings, which are all skipped. The empty list makes clients try their next source.
  { file: `${TERRAFORM}/module_consul_aws_0.3.8.json.gz`, status: 200, code: undefined },
]

/** VCR cassettes. `count` is undefined if the provider's version list was not recorded, which gives a 404. */
const CASSETTES = [
  { file: 'fetches_provider_versions.yml', host: TERRAFORM, name: 'hashicorp/aws', count: 190 },
  { file: 'fetches_module_versions.yml', host: TERRAFORM, name: 'hashicorp/aws', count: undefined },
  {
    file: 'fetches_the_source_for_a_module_dependency.yml',
    host: TERRAFORM,
    name: 'hashicorp/consul',
    count: undefined,
  },
  {
    file: 'fetches_the_source_for_a_provider_dependency.yml',
    host: TERRAFORM,
    name: 'terraform-providers/opsgenie',
    count: undefined,
  },
  {
    file: 'fetches_the_source_for_a_provider_from_a_custom_registry.yml',
    host: CUSTOM,
    name: 'hashicorp/ciscoasa',
    count: undefined,
  },
  { file: 'handles_sources_that_can_t_be_found.yml', host: TERRAFORM, name: 'dependabot/package', count: undefined },
  {
    file: 'raises_DependencyNotFound_when_the_module_does_not_exist.yml',
    host: TERRAFORM,
    name: 'does/not',
    count: undefined,
  },
]

/** Each host's `providers.v1` URL, if any, in the order of discovery.json. */
const SERVICES: readonly { readonly host: string; readonly base: string | undefined }[] = [
  { host: TERRAFORM, base: `https://${TERRAFORM}/v1/providers/` },
  { host: OPENTOFU, base: `https://${OPENTOFU}/v1/providers/` },
  { host: 'app.terraform.io', base: 'https://app.terraform.io/api/registry/v1/providers/' },
  // The same host in 2021, when it had only modules. Renamed, because a host has one discovery document.
  { host: 'app-2021.terraform.io', base: undefined },
  { host: 'gitlab.com', base: undefined },
  { host: 'terralist.example', base: 'https://terralist.example/v1/providers/' },
  { host: 'opendepot.example', base: 'https://opendepot.example/opendepot/providers/v1/' },
  { host: 'terrapod.example', base: 'https://terrapod.example/api/terrapod/v1/registry/providers/' },
  // Without a slash at its end in the document.
  { host: 't0tt1.github.io', base: 'https://t0tt1.github.io/terraform-registry/providers/' },
  { host: 'azizsoule.github.io', base: 'https://azizsoule.github.io/terraform-provider-hostinger/providers/' },
  { host: 'crainte.github.io', base: 'https://crainte.github.io/' },
  { host: 'registry.demothinkupc.com', base: 'https://registry.demothinkupc.com/v1/providers/' },
  { host: 'terrakube.example', base: undefined },
  { host: 'proxied.example', base: undefined },
  // No discovery document was found for this host.
  { host: 'spacelift.io', base: undefined },
]

/** Files without a response about providers. */
const NOT_ABOUT_PROVIDERS = ['recorded-exchanges.json', 'module-source-forms.json']

describeWithTestVectors('recorded provider registry responses', () => {
  test('the test tables cover exactly the recorded response files', () => {
    const directory = sharedData(`vectors/${DIRECTORY}`)
    const files = readdirSync(directory, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => relative(fileURLToPath(directory), join(entry.parentPath, entry.name)))
    const named = [
      ...[...LISTS, ...DOWNLOADS, ...NOT_VERSION_LISTS].map(({ file }) => file),
      ...CASSETTES.map(({ file }) => `${TERRAFORM}/vcr/${file}`),
      'discovery.json',
      ...NOT_ABOUT_PROVIDERS,
    ]
    expect(named.sort()).toEqual(files.sort())
  })

  test.each(LISTS)('the recorded version list $file is served completely', async ({ file, host, name, count }) => {
    const recorded = readTestVector(DIRECTORY + file)
    const site = createRecordedSite(registry(host, { [`${name}/versions`]: recorded }))
    await using mirror = await startMirrorForFakeSite(site, { hosts: [host] })
    const { status, json } = await mirror.fetchJson(`${host}/${name}/index.json`)
    expect([status, ...Object.keys(json.versions).sort()]).toEqual([200, ...versionsIn(recorded)])
    expect(versionsIn(recorded)).toHaveLength(count)
  })

  test.each(DOWNLOADS)(
    'recorded download metadata is rejected if its SHA256SUMS is missing: $file',
    async (recorded) => {
      const { host = '', name = '', file: list = '' } = recorded.list ?? {}
      const site = createRecordedSite(
        registry(host, {
          [`${name}/versions`]: readTestVector(DIRECTORY + list),
          [`${name}/${recorded.version}/download/linux/amd64`]: readTestVector(DIRECTORY + recorded.file),
        }),
      )
      await using mirror = await startMirrorForFakeSite(site, { hosts: [host] })
      const { status, json } = await mirror.fetchJson(`${host}/${name}/${recorded.version}.json`)
      expect([status, json.code]).toEqual([502, 'CHECKSUMS_INVALID'])
      expect(json.error).toContain('has no SHA256SUMS for this version: checksums 404')
    },
  )

  test.each(DOWNLOADS)(
    'recorded download metadata is served when it is signed with a test key: $file',
    async (recorded) => {
      const { host = '', name = '', file: list = '' } = recorded.list ?? {}
      const url = `https://${host}/v1/providers/${name}/${recorded.version}/download/linux/amd64`
      const site = createRecordedSite({
        ...registry(host, { [`${name}/versions`]: readTestVector(DIRECTORY + list) }),
        ...(await signRecordingWithTestKey(url, readTestVector(DIRECTORY + recorded.file))),
      })
      await using mirror = await startMirrorForFakeSite(site, { hosts: [host] })
      const { status, json } = await mirror.fetchJson(`${host}/${name}/${recorded.version}.json`)
      expect([status, Object.keys(json.archives), json.archives.linux_amd64?.hashes]).toEqual([
        200,
        ['linux_amd64'],
        [recorded.zh],
      ])
      // The other listed platforms were requested and not found, which is logged for each.
      const absent = mirror.mirror.logLines.filter(({ msg }) => msg === 'the origin does not publish a listed platform')
      const { versions } = JSON.parse(readTestVector(DIRECTORY + list))
      const listed = versions.find(({ version }: { version: string }) => version === recorded.version).platforms
      expect(absent).toHaveLength(listed.length - 1)
    },
  )

  test.each(NOT_VERSION_LISTS)(
    'an unrelated response in place of a version list gives no versions: $file',
    async ({ file, status, code }) => {
      const site = createRecordedSite(registry(TERRAFORM, { 'acme/widget/versions': readTestVector(DIRECTORY + file) }))
      await using mirror = await startMirrorForFakeSite(site, { hosts: [TERRAFORM] })
      const response = await mirror.fetchJson(`${TERRAFORM}/acme/widget/index.json`)
      expect([response.status, response.json.code]).toEqual([status, code])
      if (status === 200) expect(response.json).toEqual({ versions: {} })
    },
  )

  test.each(CASSETTES)(
    'replaying the cassette $file gives its provider versions, or 404 if it has none',
    async ({ file, host, name, count }) => {
      const responses = readCassette(file)
      await using mirror = await startMirrorForFakeSite(createRecordedSite(responses), { hosts: [host] })
      const { status, json } = await mirror.fetchJson(`${host}/${name}/index.json`)
      if (count === undefined) {
        expect([status, json.code]).toEqual([404, 'PROVIDER_NOT_FOUND'])
        return
      }
      const recorded = String(responses[`https://${host}/v1/providers/${name}/versions`]?.body)
      expect([status, ...Object.keys(json.versions).sort()]).toEqual([200, ...versionsIn(recorded)])
      expect(versionsIn(recorded)).toHaveLength(count)
    },
  )

  test('each recorded discovery document leads to its provider service, or to NO_PROVIDER_SERVICE', async () => {
    const documents = readJsonTestVector(`${DIRECTORY}discovery.json`) as {
      body: unknown
      headers?: Record<string, string>
    }[]
    expect(documents).toHaveLength(SERVICES.length)
    const responses: Record<string, FakeSiteResponse | string> = {}
    for (const [index, { host, base }] of SERVICES.entries()) {
      const { body, headers } = documents[index] ?? {}
      if (base !== undefined) responses[`${base}acme/widget/versions`] = '{"versions":[{"version":"1.2.3"}]}'
      if (body === null) continue
      responses[`https://${host}/.well-known/terraform.json`] = {
        body: JSON.stringify(body),
        ...(headers && { headers }),
      }
    }
    await using mirror = await startMirrorForFakeSite(createRecordedSite(responses), {
      hosts: SERVICES.map(({ host }) => host),
    })
    for (const { host, base } of SERVICES) {
      const { status, json } = await mirror.fetchJson(`${host}/acme/widget/index.json`)
      const outcome = base === undefined ? [404, 'NO_PROVIDER_SERVICE', undefined] : [200, undefined, { '1.2.3': {} }]
      expect([status, json.code, json.versions], host).toEqual(outcome)
      expect(mirror.requestCounts.get(`https://${host}/.well-known/terraform.json`), host).toBe(1)
      if (base !== undefined) expect(mirror.requestCounts.get(`${base}acme/widget/versions`), host).toBe(1)
    }
  })

  test('recorded module paths without an origin host give 404 if the default origin has no modules', async () => {
    const exchanges = readJsonTestVector(`${DIRECTORY}recorded-exchanges.json`) as { request: string }[]
    const paths = exchanges.flatMap(({ request }) => URL.parse(request.split(' ')[1] ?? '')?.pathname ?? [])
    expect(exchanges).toHaveLength(12)
    expect(paths).toHaveLength(10)
    expect(paths.filter((path) => path.includes('/providers/'))).toEqual([])
    await using registryMirror = await startMirrorForFakeSite(createRecordedSite({}), { hosts: [TERRAFORM] })
    for (const path of paths) {
      const response = await registryMirror.mirror.request(encodeURI(path))
      // Some paths have placeholders, or belong to a registry with a base path of its own.
      const isWhole = /^\/v1\/modules\/[^%]+$/.test(path)
      const codes = isWhole ? ['NO_MODULE_SERVICE'] : ['INVALID_ADDRESS', 'ROUTE_NOT_FOUND']
      expect([response.status, codes.includes(response.json().code)], path).toEqual([404, true])
    }
    // This file has header values and source strings, not responses.
    expect(Object.keys(readJsonTestVector(`${DIRECTORY}module-source-forms.json`) as object).length).toBeGreaterThan(0)
  })
})

/** A registry with these responses, by their paths below its provider service. */
function registry(host: string, responses: Record<string, string>): Record<string, FakeSiteResponse | string> {
  const entries = Object.entries(responses).map(([path, body]) => [`https://${host}/v1/providers/${path}`, body])
  return { [`https://${host}/.well-known/terraform.json`]: DISCOVERY, ...Object.fromEntries(entries) }
}

/** The canonical versions of a list, sorted by text. */
function versionsIn(recorded: string): string[] {
  const { versions }: { versions: { version: string }[] } = JSON.parse(recorded)
  return versions.flatMap(({ version }) => toCanonicalVersion(version) ?? []).sort()
}
