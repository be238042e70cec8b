import { readdirSync, readFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { sharedData } from '../../shared-data.ts'
import { describeWithTestVectors } from '../protocol/vectors.ts'
import { createRecordedSite } from './recorded-site.ts'
import { startMirrorForFakeSite } from './registry-mirror.ts'

/** Serves real static registries unchanged, and checks what the mirror can use of them. */

/** Every file of `vectors/static-registries`, where its site serves it, and whether the mirror reads it. */
const SITES = [
  {
    site: 'azizsoule',
    host: 'azizsoule.github.io',
    // Service discovery points to a network mirror tree, which has no registry version list.
    below: '/terraform-provider-hostinger/',
    provider: 'azizsoule/hostinger',
    requestedUrl: 'https://azizsoule.github.io/terraform-provider-hostinger/providers/azizsoule/hostinger/versions',
    files: {
      'dot-well-known/terraform.json': 'read',
      'providers/azizsoule.github.io/azizsoule/hostinger/index.json': 'never asked for',
      'providers/azizsoule.github.io/azizsoule/hostinger/0.1.28.json': 'never asked for',
      'providers/azizsoule.github.io/azizsoule/hostinger/0.1.29.json': 'never asked for',
    },
  },
  {
    site: 'experiment-4',
    host: 'experiment-4.github.io',
    below: '/',
    provider: 'acme/widget',
    requestedUrl: 'https://experiment-4.github.io/v1/providers/acme/widget/versions',
    files: { 'dot-well-known/terraform.json': 'read' },
  },
  {
    site: 'testuser2697',
    host: 'testuser2697.github.io',
    below: '/',
    provider: 'acme/widget',
    requestedUrl: 'https://testuser2697.github.io/v1/providers/acme/widget/versions',
    // The second file exists because some static hosts do not serve dot files. No client requests it.
    files: { 'dot-well-known/terraform.json': 'read', 'well-known/terraform.json': 'never asked for' },
  },
] as const

const root = sharedData('vectors/static-registries/')

describeWithTestVectors('real registries made of static files', () => {
  test('the test table covers exactly the files of the static registries', () => {
    const files = readdirSync(root, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => relative(fileURLToPath(root), join(entry.parentPath, entry.name)))
    const named = SITES.flatMap(({ site, files }) => Object.keys(files).map((file) => `${site}/${file}`))
    expect(named.sort()).toEqual(files.sort())
  })

  test.each(SITES)('the static registry $site has no version list, so its provider is not found', async (each) => {
    const { site, host, below, provider, requestedUrl, files } = each
    const urlOf = (file: string): string =>
      file.startsWith('dot-well-known/')
        ? `https://${host}/.well-known/${file.slice('dot-well-known/'.length)}`
        : `https://${host}${below}${file}`
    const responses = Object.keys(files).map((file) => [
      urlOf(file),
      readFileSync(new URL(`${site}/${file}`, root), 'utf8'),
    ])
    await using mirror = await startMirrorForFakeSite(createRecordedSite(Object.fromEntries(responses)), {
      hosts: [host],
    })

    const index = await mirror.fetchJson(`${host}/${provider}/index.json`)
    expect([index.status, index.json.code, index.json.upstream_url]).toEqual([404, 'PROVIDER_NOT_FOUND', requestedUrl])
    const version = await mirror.fetchJson(`${host}/${provider}/0.1.29.json`)
    expect([version.status, version.json]).toEqual([200, { archives: {} }])
    for (const [file, outcome] of Object.entries(files)) {
      expect(mirror.requestCounts.get(urlOf(file)), file).toBe(outcome === 'read' ? 1 : undefined)
    }
    // The mirror requested only the discovery document and the missing list.
    expect([...mirror.requestCounts.keys()]).toEqual([`https://${host}/.well-known/terraform.json`, requestedUrl])
  })

  test("a network mirror's index.json is rejected as a registry's version list", async () => {
    const index = readFileSync(new URL('azizsoule/providers/azizsoule.github.io/azizsoule/hostinger/index.json', root))
    const site = createRecordedSite({
      'https://azizsoule.github.io/.well-known/terraform.json': '{"providers.v1":"/v1/"}',
      'https://azizsoule.github.io/v1/azizsoule/hostinger/versions': { body: index },
    })
    await using mirror = await startMirrorForFakeSite(site, { hosts: ['azizsoule.github.io'] })
    const { status, json } = await mirror.fetchJson('azizsoule.github.io/azizsoule/hostinger/index.json')
    expect([status, json.code]).toEqual([502, 'UPSTREAM_INVALID'])
    expect(json.error).toContain('no array "versions"')
  })
})

/** The notes of the vectors describe two more sites without their files. These tests recreate them. */

const DIGEST = 'ab'.repeat(32)

function downloadDocument(base: string, platform: string, more: Record<string, unknown>): string {
  const [os, arch] = platform.split('_')
  const filename = `terraform-provider-widget_1.0.0_${platform}.zip`
  const urls = { download_url: `${base}${filename}`, shasums_url: `${base}SHA256SUMS` }
  return JSON.stringify({ protocols: ['5.0'], os, arch, filename, shasum: DIGEST, ...urls, ...more })
}

test('a provider is not found if its registry serves index.json instead of versions (t0tt1)', async () => {
  const host = 't0tt1.github.io'
  const base = `https://${host}/terraform-registry/providers/t0tt1/widget/`
  const site = createRecordedSite({
    [`https://${host}/.well-known/terraform.json`]: `{"providers.v1":"https://${host}/terraform-registry/providers"}`,
    [`${base}index.json`]: '{"versions":[{"version":"1.0.0"}]}',
    [`${base}1.0.0/download/linux/amd64`]: downloadDocument(base, 'linux_amd64', {
      shasums_signature_url: '',
      signing_keys: {},
    }),
    [`${base}SHA256SUMS`]: `${DIGEST}  terraform-provider-widget_1.0.0_linux_amd64.zip\n`,
  })
  await using mirror = await startMirrorForFakeSite(site, { hosts: [host] })
  const { status, json } = await mirror.fetchJson(`${host}/t0tt1/widget/index.json`)
  expect([status, json.code, json.upstream_url]).toEqual([404, 'PROVIDER_NOT_FOUND', `${base}versions`])
})

test.each([
  { signatures: 'required', status: 502, code: 'SIGNATURE_REQUIRED', hashes: undefined },
  { signatures: 'whenListed', status: 200, code: undefined, hashes: [`zh:${DIGEST}`] },
])('a release without a key or signature URL is handled according to signatures: $signatures', async (expected) => {
  const host = 't0tt1.github.io'
  const base = `https://${host}/providers/t0tt1/widget/`
  const site = createRecordedSite({
    [`https://${host}/.well-known/terraform.json`]: '{"providers.v1":"/providers"}',
    [`${base}versions`]: '{"versions":[{"version":"1.0.0","platforms":[{"os":"linux","arch":"amd64"}]}]}',
    [`${base}1.0.0/download/linux/amd64`]: downloadDocument(base, 'linux_amd64', {
      shasums_signature_url: '',
      signing_keys: {},
    }),
    [`${base}SHA256SUMS`]: `${DIGEST}  terraform-provider-widget_1.0.0_linux_amd64.zip\n`,
  })
  const origins = { [host]: { verification: { signatures: expected.signatures } } }
  await using mirror = await startMirrorForFakeSite(site, { hosts: [host], origins })
  const { status, json } = await mirror.fetchJson(`${host}/t0tt1/widget/1.0.0.json`)
  expect([status, json.code, json.archives?.linux_amd64.hashes]).toEqual([
    expected.status,
    expected.code,
    expected.hashes,
  ])
})

test('platforms that are in SHA256SUMS but not in the version list are served (cloudserviceconsulting)', async () => {
  const host = 'registry.demothinkupc.com'
  const base = `https://${host}/v1/providers/acme/widget/`
  const platforms = ['darwin_arm64', 'linux_amd64', 'linux_arm64', 'windows_amd64']
  const lines = platforms.map((platform) => `${DIGEST}  terraform-provider-widget_1.0.0_${platform}.zip\n`)
  const documents = platforms.map((platform) => [
    `${base}1.0.0/download/${platform.replace('_', '/')}`,
    downloadDocument(base, platform, { signing_keys: { gpg_public_keys: null } }),
  ])
  const site = createRecordedSite({
    [`https://${host}/.well-known/terraform.json`]: '{"providers.v1":"/v1/providers/"}',
    [`${base}versions`]: '{"versions":[{"version":"1.0.0","platforms":[{"os":"linux","arch":"amd64"}]}]}',
    [`${base}SHA256SUMS`]: lines.join(''),
    ...Object.fromEntries(documents),
  })
  const origins = { [host]: { verification: { signatures: 'whenListed' } } }
  await using mirror = await startMirrorForFakeSite(site, { hosts: [host], origins })
  const { json } = await mirror.fetchJson(`${host}/acme/widget/1.0.0.json`)
  expect(Object.keys(json.archives)).toEqual(platforms)
})
