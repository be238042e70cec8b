import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { openDownload } from '../../fixtures/download.ts'
import { GitTestbed } from '../../fixtures/git-testbed.ts'
import { type MirrorRequestOptions, startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { findGitHttpBackend } from '../../fixtures/origin/git-host.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { startReleaseSite } from '../../fixtures/release-site.ts'
import { createIdentityConfig, TestJwtSigningKey } from '../access/issuer.ts'
import { createTokenConfig, fetchDownloadLinks, stripLinkSignature, withTestToken } from '../access/two-teams.ts'

const ACME = `${REGISTRY_HOST}/acme`
const PLATFORM = 'linux_amd64'
const WITH_TOKEN = withTestToken('team')

const opened = new AsyncDisposableStack()
let testbed: GitTestbed
let mirror: TestMirror
let withJwt: MirrorRequestOptions
let links: Awaited<ReturnType<typeof fetchDownloadLinks>>
let program: { archive: string; sums: string }
let digest: string

beforeAll(async () => {
  testbed = opened.use(await GitTestbed.open())
  const { origin } = testbed
  const site = opened.use(await startReleaseSite())
  program = await site.publish('terraform', '1.0.0')
  const release = await origin.publish({ provider: 'acme/widget', version: '1.0.0', platforms: [PLATFORM] })
  digest = release.package(PLATFORM).sha256
  publishModuleFiles(origin, 'acme/net/aws', '1.0.0', { 'main.tf': '# net' })
  withJwt = { headers: { authorization: `Bearer ${new TestJwtSigningKey().publishAt(origin).jwt()}` } }
  const auth = {
    tokens: { team: createTokenConfig('team') },
    identities: [createIdentityConfig(origin, { policy: undefined })],
  }
  const archives = { delivery: 'progressive', uncompressed: true }
  mirror = opened.use(await startMirror(testbed.options({ auth, archives, programs: site.programs })))
  links = await fetchDownloadLinks(mirror, ACME, WITH_TOKEN)
})
afterAll(() => opened.disposeAsync())

/** Expects success and a private response, for each way to request a file. */
async function expectPrivate(path: string, { headers }: MirrorRequestOptions): Promise<void> {
  const whole = await mirror.request(path, { headers: { ...headers } })
  const head = await mirror.request(path, { headers: { ...headers }, method: 'HEAD' })
  const part = await mirror.request(path, { headers: { ...headers, range: 'bytes=0-1' } })
  for (const response of [whole, head, part]) {
    expect(response.status).toBeOneOf([200, 206])
    expect(response.headers['cache-control']).toMatch(/^private,/)
  }
}

describe('with auth, shared caches may not keep', () => {
  test.each<[string, () => string]>([
    ['a provider of the network mirror', () => stripLinkSignature(links.archive)],
    ['a provider of the registry protocol', () => stripLinkSignature(links.registryArchive)],
    ["a provider's checksums", () => stripLinkSignature(links.sums)],
    [
      'an uncompressed provider',
      () => `/providers-uncompressed/${ACME}/widget/1.0.0/copies/${digest}/${PLATFORM}/a.zip`,
    ],
    ['a module', () => stripLinkSignature(links.module)],
    ['a module under its path without a digest', () => `/v1/modules/${ACME}/net/aws/1.0.0/archive/module.tar.gz`],
    ['a program', () => program.archive],
    ["a program's checksums", () => program.sums],
  ])('%s', (_, getPath) => expectPrivate(getPath(), WITH_TOKEN))

  test('an archive that is requested with a signed link', () => expectPrivate(links.archive, {}))

  test('an archive that is requested with an OIDC token', () =>
    expectPrivate(stripLinkSignature(links.archive), withJwt))

  test('an archive that is sent while it is being downloaded', async () => {
    const { origin } = testbed
    await origin.publish({ provider: 'acme/large', version: '1.0.0', platforms: [PLATFORM], archiveBytes: 500_000 })
    using _stall = origin.fault({ kind: 'archive' }, { stall: 0.5 })
    const { url } = (await mirror.version('acme/large', '1.0.0', WITH_TOKEN)).json().archives[PLATFORM]
    const download = await openDownload(mirror, `/providers/${ACME}/large/${url}`)
    download.abort()
    expect(download.status).toBe(200)
    expect(download.headers['cache-control']).toMatch(/^private,/)
  })

  test.runIf(findGitHttpBackend())('the refs of a git repository', async () => {
    await testbed.publish('net')
    const path = `/git/${REGISTRY_HOST}/git/acme/net.git/info/refs?service=git-upload-pack`
    const { status, headers } = await mirror.request(path, WITH_TOKEN)
    expect(status).toBe(200)
    expect(headers['cache-control']).toMatch(/^private,/)
  })
})

test('without auth, shared caches may keep archives', async () => {
  await using open = await testbed.start()
  const { headers } = await open.archive('acme/widget', '1.0.0', PLATFORM, { method: 'HEAD' })
  expect(headers['cache-control']).toMatch(/^public,/)
})
