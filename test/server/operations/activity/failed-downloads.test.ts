import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { UsageHistoryEntry } from '../../../../src/admin-api/usage.ts'
import { readAdminToken, requestAdmin } from '../../../fixtures/admin-client.ts'
import { gitClientEnv } from '../../../fixtures/git-client.ts'
import { GitTestbed } from '../../../fixtures/git-testbed.ts'
import { type MirrorRequestOptions, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { moduleDownloadPath, requestModuleVersions } from '../../../fixtures/module-client.ts'
import type { TestOrigin } from '../../../fixtures/origin/origin.ts'
import { publishModuleFiles } from '../../../fixtures/origin/sample-modules.ts'
import { downloadMetadataPath, resolveMirrorLink } from '../../../fixtures/registry-client.ts'
import { startReleaseSite, type TestReleaseSite } from '../../../fixtures/release-site.ts'
import { startSidecarOf } from '../../../fixtures/sidecar.ts'
import { BASE_ENV } from '../../../programs.ts'
import { createIdentityConfig, TestJwtSigningKey } from '../../access/issuer.ts'
import { useFleetS3Server } from '../../fleet/fleet.suite.ts'
import { signInToConsole } from '../../ui/console-client.ts'

const LINUX = 'linux_amd64'
const opened = new AsyncDisposableStack()
const issuer = new TestJwtSigningKey()
const openFleet = useFleetS3Server('memory')
let testbed: GitTestbed
let origin: TestOrigin
let site: TestReleaseSite
let mirror: TestMirror

const job = (repository: string) => ({ headers: { authorization: `Bearer ${issuer.jwt({ repository })}` } })
const authAt = (at: TestOrigin) => ({
  auth: { anonymous: 'all', identities: [createIdentityConfig(at, { name: 'ci', policy: 'all' })] },
  policies: { all: { providers: {}, modules: {}, git: {}, programs: {} } },
})

beforeAll(async () => {
  testbed = opened.use(await GitTestbed.open())
  origin = testbed.origin
  issuer.publishAt(origin)
  site = opened.use(await startReleaseSite())
  const { now: _, ...options } = testbed.options({ ...authAt(origin), programs: site.programs })
  mirror = opened.use(await startMirror(options))
}, 60_000)
afterAll(() => opened.disposeAsync())

async function publishProvider(): Promise<string> {
  const provider = origin.unusedProvider()
  await origin.publish({ provider, version: '1.0.0', platforms: [LINUX] })
  return provider
}

async function listUsers(address: string, at = mirror): Promise<string[]> {
  const { items } = (await requestAdmin(at, `/usage?address=${address}`)).json
  return items.map(({ project, caller }: UsageHistoryEntry) => project ?? caller).sort()
}

const ARCHIVE_LINKS = {
  async 'network mirror'(at: TestMirror, provider: string, options?: MirrorRequestOptions) {
    const path = `/providers/${REGISTRY_HOST}/${provider}/1.0.0.json`
    return resolveMirrorLink(path, (await at.request(path, options)).json().archives[LINUX].url)
  },
  async registry(at: TestMirror, provider: string, options?: MirrorRequestOptions) {
    const path = downloadMetadataPath(provider, '1.0.0', LINUX)
    return resolveMirrorLink(path, (await at.request(path, options)).json().download_url)
  },
}
const findLink = ARCHIVE_LINKS['network mirror']

/** Sends no token, like Terraform. True if the whole archive arrived. */
function download(link: string, at = mirror, options?: MirrorRequestOptions): Promise<boolean> {
  return at.request(link, options).then(
    ({ status }) => status === 200,
    () => false,
  )
}

test.each([
  ['network mirror', { wrongBytes: true }],
  ['network mirror', { torn: 0.5 }],
  ['registry', { status: 500 }],
] as const)('in the %s protocol, a download that fails with %j is no use', async (protocol, fault) => {
  const provider = await publishProvider()
  using _ = origin.fault({ kind: 'archive', provider }, fault)
  await mirror.index(provider)
  // All requests come from one address, and every job gets its link before the first download.
  const links = []
  for (const caller of [undefined, job('acme/one'), job('acme/two'), job('acme/has-copy')])
    links.push(await ARCHIVE_LINKS[protocol](mirror, provider, caller))
  for (const link of links.slice(0, -1)) expect(await download(link)).toBe(false)
  await expect.poll(() => listUsers(provider)).toEqual(['acme/has-copy'])
  expect((await requestAdmin(mirror, `/usage?address=${provider}`)).json.coverage.listedWithoutFetch).toBeNull()
})

test('a download that the client abandons is no use', async () => {
  const provider = await publishProvider()
  const released = Promise.withResolvers<void>()
  using held = origin.fault({ kind: 'archive', provider }, { until: released.promise })
  const abort = new AbortController()
  const result = download(await findLink(mirror, provider), mirror, { signal: abort.signal })
  await origin.until(() => origin.count(`archive ${provider}`) > 0 && held.hitCount > 0)
  abort.abort()
  await result
  await expect.poll(() => listUsers(provider)).toEqual([])
  released.resolve()
})

test("a failed HEAD, or a failed report of a client's own copy, does not withdraw a use", async () => {
  const provider = await publishProvider()
  using _ = origin.fault({ kind: 'archive', provider }, { status: 500 })
  const link = await findLink(mirror, provider)
  expect(await download(link.replace(LINUX, 'plan9_arm'), mirror, { method: 'HEAD' })).toBe(false)
  expect(await download(link, mirror, { headers: { range: 'bytes=0-0' } })).toBe(false)
  expect(await listUsers(provider)).toEqual(['127.0.0.1'])
})

test("a pipeline's failed module download is no use, and its successful download is", async () => {
  const module = 'acme/net/aws'
  publishModuleFiles(origin, module, '1.0.0', { 'main.tf': '# net' })
  const path = moduleDownloadPath(module, '1.0.0')
  const locate = async (project: string) => {
    const { headers } = await mirror.request(path, job(project))
    return new URL(String(headers['x-terraform-get']), new URL(path, mirror.url)).pathname
  }
  expect(await download(await locate('acme/one'))).toBe(true)
  const link = await locate('acme/two')
  await requestAdmin(mirror, `/modules/${REGISTRY_HOST}/${module}?forget=true`, { method: 'DELETE' })
  origin.withdrawModule(module)
  expect(await download(link)).toBe(false)
  await expect.poll(() => listUsers(module)).toEqual(['acme/one'])
})

test("a pipeline's failed download of a program is no use", async () => {
  const { archive, sums } = await site.publish('tofu', '1.8.0')
  await mirror.request(sums, job('acme/one'))
  expect(await listUsers('tofu')).toEqual(['acme/one'])
  site.files.set(archive, Buffer.from('tampered'))
  expect(await download(archive, mirror, job('acme/one'))).toBe(false)
  await expect.poll(() => listUsers('tofu')).toEqual([])
})

test('a git fetch that fails is no use, but a list of refs alone is', async () => {
  await testbed.publish('dns')
  const env = { ...BASE_ENV, ...(await gitClientEnv(mirror, testbed.directory.path)) }
  const git = (...args: string[]) => promisify(execFile)('git', args, { env, cwd: testbed.directory.path })
  const url = `https://${REGISTRY_HOST}/git/acme/dns.git`
  await git('init', '--bare', 'copy')
  await git('ls-remote', url)
  expect(await listUsers('acme/dns')).toEqual(['127.0.0.1'])
  await expect(git('-C', 'copy', 'fetch', url, '1'.repeat(40))).rejects.toThrow()
  await expect.poll(() => listUsers('acme/dns')).toEqual([])
  await testbed.clone(mirror, 'dns')
  await expect.poll(() => listUsers('acme/dns')).toEqual(['127.0.0.1'])
})

test('a download that fails through a sidecar is no use, there or at its parent', async () => {
  const provider = await publishProvider()
  await using sidecar = await startSidecarOf(mirror, REGISTRY_HOST)
  using _ = origin.fault({ kind: 'archive', provider }, { wrongBytes: true })
  expect(await download(await findLink(sidecar, provider), sidecar)).toBe(false)
  await expect.poll(() => listUsers(provider)).toEqual([])
  await expect.poll(() => listUsers(provider, sidecar)).toEqual([])
})

test('a link names only the holder that it was issued to, hides that name from proxies, and works without it', async () => {
  const provider = await publishProvider()
  const link = await findLink(mirror, provider, job('acme/one'))
  const otherLink = await findLink(mirror, await publishProvider(), job('acme/framed'))
  const [own = '', other = ''] = [link, otherLink].map((each) => /\/for-([\w-]+)\./.exec(each)?.[1])
  expect(Buffer.from(own, 'base64url').toString()).not.toContain('acme')
  for (const forged of [other, own.slice(1), 'A']) expect(await download(link.replace(own, forged))).toBe(true)
  const longName = `acme/${'x'.repeat(150)}`
  const longLink = await findLink(mirror, provider, job(longName))
  expect(longLink).toMatch(/\/terraform-provider-[^/]+$/)
  await expect.poll(() => listUsers(provider)).toEqual(['acme/one', longName, 'ci'])
})

test('a project is never "metadata only" if its downloads cannot name it: with a long name, or as anonymous', async () => {
  await using lenient = await startMirror({ origin, config: { ...authAt(origin), strictAccess: false } })
  const provider = await publishProvider()
  const unnamed = [`acme/${'x'.repeat(150)}`, 'other/shop']
  for (const project of unnamed)
    expect(await download(await findLink(lenient, provider, job(project)), lenient)).toBe(true)
  await findLink(lenient, provider, job('acme/has-copy'))
  await expect.poll(() => listUsers(provider, lenient)).toEqual(expect.arrayContaining([...unnamed, 'acme/has-copy']))
  await lenient.restart()
  const items: UsageHistoryEntry[] = (await requestAdmin(lenient, `/usage?address=${provider}`)).json.items
  expect(items.filter(({ isMetadataOnly }) => isMetadataOnly).map(({ project }) => project)).toEqual(['acme/has-copy'])
})

test("a module's version list is recorded when it comes from the response cache", async () => {
  publishModuleFiles(origin, 'acme/listed/aws', '1.0.0', { 'main.tf': '# listed' })
  const findListed = async () =>
    (await requestAdmin(mirror, '/usage?address=acme/listed')).json.coverage.listedWithoutFetch
  for (const _ of [1, 2]) await requestModuleVersions(mirror, 'acme/listed/aws')
  const before = await findListed()
  await expect.poll(() => Date.now()).toBeGreaterThan(Date.parse(before.lastFetchedAt))
  await requestModuleVersions(mirror, 'acme/listed/aws')
  const after = await findListed()
  expect(after).toMatchObject({ item: `${REGISTRY_HOST}/acme/listed/aws`, caller: '127.0.0.1' })
  expect(after.lastFetchedAt > before.lastFetchedAt).toBe(true)
})

test('after a restart, a failed download is under its project with a remedy, and an earlier success counts', async () => {
  const provider = await publishProvider()
  expect(await download(await findLink(mirror, provider, job('acme/earlier')))).toBe(true)
  await requestAdmin(mirror, `/packages/${REGISTRY_HOST}/${provider}`, { method: 'DELETE' })
  using _ = origin.fault({ kind: 'archive', provider }, { wrongBytes: true })
  for (const project of ['acme/earlier', 'acme/unlucky']) {
    await mirror.index(provider, job(project))
    const link = await findLink(mirror, provider, job(project))
    // Reading the history saves it, so the failure has to withdraw a fetch that is already stored.
    expect(await listUsers(provider)).toContain(project)
    expect(await download(link)).toBe(false)
  }
  await mirror.restart()
  expect(await listUsers(provider)).toEqual(['acme/earlier'])
  const { open } = await signInToConsole(mirror, await readAdminToken(mirror))
  for (const page of ['caller?name=acme/unlucky', 'search?q=acme/unlucky']) {
    const { text } = await open(page)
    expect(text).toMatch(/for acme\/unlucky.*CHECKSUM_MISMATCH.*publisher/)
    expect(text).not.toMatch(/ Fetch |No fetch followed/)
  }
})

test('a download that fails at one replica withdraws the use that another recorded', async () => {
  await using fleet = await openFleet()
  issuer.publishAt(fleet.origin)
  const config = authAt(fleet.origin)
  const [first, second] = [await fleet.start({ config }), await fleet.start({ config })]
  await fleet.origin.publish({ provider: 'acme/split', version: '1.0.0', platforms: [LINUX] })
  fleet.origin.fault({ kind: 'archive' }, { wrongBytes: true })
  await findLink(first, 'acme/split', job('acme/has-copy'))
  expect(await download(await findLink(first, 'acme/split', job('acme/unlucky')), second)).toBe(false)
  await expect.poll(() => second.logText).toContain('"project":"acme/unlucky"')
  await listUsers('acme/split', second)
  for (const replica of [first, second]) expect(await listUsers('acme/split', replica)).toEqual(['acme/has-copy'])
})
