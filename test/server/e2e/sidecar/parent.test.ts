import { execFile } from 'node:child_process'
import { rm, writeFile } from 'node:fs/promises'
import type { ServerResponse } from 'node:http'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { promisify } from 'node:util'
import { gunzipSync } from 'node:zlib'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { CURRENT_PLATFORM } from '../../../../src/client/prepare/prepare-provider.ts'
import { runDiagnostics } from '../../../../src/doctor/diagnostics.ts'
import { DIAGNOSTIC_REQUEST_HEADER } from '../../../../src/terraform/protocol/diagnostic-request.ts'
import { TestLaptop } from '../../../client/laptop.ts'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { gitClientEnv } from '../../../fixtures/git-client.ts'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { createZipArchive } from '../../../fixtures/origin/provider-archive.ts'
import { fileReply, jsonReply } from '../../../fixtures/origin/reply.ts'
import { publishModuleFiles } from '../../../fixtures/origin/sample-modules.ts'
import { RELEASE_SITE_PATHS, startReleaseSite, type TestReleaseSite } from '../../../fixtures/release-site.ts'
import { startReverseProxy } from '../../../fixtures/reverse-proxy.ts'
import { hasPrograms } from '../../../prerequisites.ts'
import { BASE_ENV } from '../../../programs.ts'
import {
  createTokenConfig,
  fetchDownloadLinks,
  getMetadataPaths,
  getTestToken,
  SHARED_REGISTRY_HOST,
  withTestToken,
} from '../../access/two-teams.ts'

type Settings = Record<string, unknown>
type Fault = (path: string, outgoing: ServerResponse) => unknown

const METADATA_PATHS = getMetadataPaths(`${SHARED_REGISTRY_HOST}/acme`)
const refsOf = (name: string) => `/git/${SHARED_REGISTRY_HOST}/git/acme/${name}.git/info/refs?service=git-upload-pack`
const BAN = {
  versions: {
    [`${SHARED_REGISTRY_HOST}/acme/widget`]: '!= 1.0.0',
    [`${SHARED_REGISTRY_HOST}/acme/net/aws`]: '!= 1.0.0',
    terraform: '!= 1.0.0',
  },
  git: { exclude: [`${SHARED_REGISTRY_HOST}/git/acme/net`] },
}
const OUTAGES: Record<string, Fault> = {
  'a reset': (_, outgoing) => outgoing.destroy(),
  'a 503': (_, outgoing) => outgoing.writeHead(503).end(),
  "a reverse proxy's 404": (_, outgoing) => outgoing.writeHead(404).end('404 page not found'),
  "a firewall's 403": (_, outgoing) => outgoing.writeHead(403).end('{"message":"Forbidden"}'),
}

let testbed: GitTestbed
let site: TestReleaseSite
let program: string

/**
 * Starts a parent with tokens behind a reverse proxy with a path prefix, and a sidecar that knows neither the origin's
 * address nor its CA.
 */
async function startPair(parentSettings: Settings = {}, sidecarSettings: Settings = {}) {
  const opened = new AsyncDisposableStack()
  onTestFinished(() => opened.disposeAsync())
  const auth = { tokens: { first: createTokenConfig('first') } }
  const parentOptions = (more: Settings) =>
    testbed.options({ listen: { port: 0, tls: 'off' }, auth, programs: site.programs, ...parentSettings, ...more })
  const parent = opened.use(await startMirror(parentOptions({})))
  const network: { fault?: Fault | undefined } = {}
  const intercept = (...request: Parameters<Fault>) => Boolean(network.fault?.(...request))
  const proxy = opened.use(await startReverseProxy({ prefix: '/central', target: parent.url, intercept }))
  const tokenFile = testbed.newPath()
  await writeFile(tokenFile, `${getTestToken('first')}\n`)
  const options = testbed.options({
    parent: { url: proxy.url, caFile: './origin-ca.pem', tokenFile },
    origins: { '*.example.test': {} },
    git: { [SHARED_REGISTRY_HOST]: { include: ['**'] } },
    hosts: {},
    programs: { terraform: { keys: site.programs.terraform.keys } },
    ...sidecarSettings,
  })
  const sidecar = opened.use(
    await startMirror({ ...options, origin: { hosts: [] as never, address: '', caPem: proxy.caPem } }),
  )
  const configureParent = async (more: Settings) => {
    await parent.reload(parentOptions(more).config ?? {})
    testbed.expire()
  }
  return { parent, sidecar, network, tokenFile, configureParent }
}

/** Caches version 1.0.0 of everything. Returns every path that serves a part of it. */
async function fill(sidecar: TestMirror): Promise<string[]> {
  const links = Object.values(await fetchDownloadLinks(sidecar, `${SHARED_REGISTRY_HOST}/acme`, {}))
  const paths = [...links, METADATA_PATHS.download, METADATA_PATHS.location, program, refsOf('net')]
  expect(await served(sidecar, paths)).toEqual(paths)
  return paths
}

async function served(mirror: TestMirror, paths: readonly string[]): Promise<string[]> {
  const responses = await Promise.all(paths.map((path) => mirror.request(path)))
  return paths.filter((_, index) => Number(responses[index]?.status) < 300)
}

/** From now on, the waits of the mirrors end only when the test advances the timers. */
function stopTimers(): void {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
  onTestFinished(() => void vi.useRealTimers())
}

/** Waits for `work` while the timers are stopped. Only those without a delay run. */
async function withoutDelay<T>(work: Promise<T>): Promise<T> {
  while (!(await Promise.race([work.then(() => true), setImmediate()]))) await vi.advanceTimersByTimeAsync(0)
  return await work
}

describe.runIf(hasPrograms('git'))('a sidecar with a parent', () => {
  beforeAll(async () => {
    testbed = await GitTestbed.open()
    site = await startReleaseSite()
    const { body, sha256 } = await createZipArchive({ 'main.tf': Buffer.from('# net\n') })
    testbed.origin.page(SHARED_REGISTRY_HOST, '/files/net.zip', fileReply(body, sha256))
    for (const version of ['1.1.0', '1.0.0']) {
      await testbed.origin.publish({ provider: 'acme/widget', version, platforms: ['linux_amd64', 'linux_arm64'] })
      testbed.origin.publishModule({ module: 'acme/net/aws', version, location: '/files/net.zip' })
      program = (await site.publish('terraform', version)).archive
    }
    await testbed.publish('net')
  })
  afterAll(() => Promise.all([testbed[Symbol.asyncDispose](), site[Symbol.asyncDispose]()]))

  test("git gets the reason of the parent's ban", async () => {
    const { sidecar, configureParent } = await startPair()
    await fill(sidecar)
    await configureParent({ policy: { git: { exclude: [{ pattern: BAN.git.exclude[0], reason: 'Moved' }] } } })
    expect((await sidecar.request(refsOf('net'))).body.toString()).toContain(
      'banned by the policy of this mirror: Moved',
    )
  })

  test('starts and serves its cache during every kind of outage, and never reports an outage as "not found"', async () => {
    const { sidecar, network } = await startPair()
    const paths = await fill(sidecar)
    for (const [name, fault] of Object.entries(OUTAGES)) {
      network.fault = fault
      testbed.expire()
      await sidecar.restart()
      expect(await served(sidecar, paths), name).toEqual(paths)
      const uncached = [
        getMetadataPaths(`${SHARED_REGISTRY_HOST}/other`).index,
        METADATA_PATHS.location.replace('1.0.0', '1.1.0'),
        refsOf('other'),
      ]
      for (const path of uncached) {
        const { status, body } = await sidecar.request(path)
        expect([status, String(body)], `${name} ${path}`).toEqual([502, expect.stringContaining('localhost:')])
      }
    }
    network.fault = (_, outgoing) => outgoing.end('<html>Back soon</html>')
    testbed.expire()
    expect(await served(sidecar, paths)).toEqual(paths)
    expect(await testbed.clone(sidecar, 'net', 'main')).toBe('# one')
  })

  test("applies the parent's ban to cached files, also after a restart during an outage, and deletes nothing", async () => {
    const { parent, sidecar, network, configureParent } = await startPair()
    const paths = await fill(sidecar)
    // The response cache must not outlive the list.
    for (const _ of [1, 2]) expect((await sidecar.request(METADATA_PATHS.version)).json().archives).not.toEqual({})
    await configureParent({ policy: BAN })
    expect((await sidecar.request(METADATA_PATHS.version)).json().archives).toEqual({})
    const pack = await sidecar.request(refsOf('net').replace(/info.*/, 'git-upload-pack'), { method: 'POST' })
    expect(pack.status).toBe(404)
    expect(await served(sidecar, paths)).toEqual([])
    expect((await sidecar.request(METADATA_PATHS.download)).json().error).toMatch(
      /the parent .* is banned by the policy/,
    )

    network.fault = OUTAGES['a reset']
    testbed.expire()
    await sidecar.restart()
    expect(await served(sidecar, paths)).toEqual([])
    for (const list of [
      METADATA_PATHS.index,
      METADATA_PATHS.versions,
      METADATA_PATHS.moduleVersions,
      RELEASE_SITE_PATHS.terraform,
    ])
      expect(new Set((await sidecar.request(list)).body.toString().match(/1\.\d\.0/g))).toEqual(new Set(['1.1.0']))
    await sidecar.stop()
    await rm(join(sidecar.dataDir, 'metadata'), { recursive: true })
    await sidecar.start()
    expect(await served(sidecar, paths)).toEqual([])

    network.fault = undefined
    await configureParent({})
    parent.clearLog()
    expect(await served(sidecar, paths)).toEqual(paths)
    expect(parent.logText).not.toMatch(/\/archives\//)
  })

  test.each([
    [
      'hides all items',
      {
        policy: {
          providers: { include: ['x/*'] },
          modules: { include: ['x/*/*'] },
          git: BAN.git,
          programs: { exclude: ['terraform'] },
        },
      },
      404,
    ],
    ['revokes the token', { auth: { tokens: { first: createTokenConfig('first', { revoked: true }) } } }, 403],
  ])('serves nothing after the parent %s, even during a later outage', async (_, settings, status) => {
    const { sidecar, network, configureParent } = await startPair()
    const paths = [...(await fill(sidecar)), METADATA_PATHS.index, METADATA_PATHS.moduleVersions]
    await configureParent(settings)
    for (const path of paths) expect((await sidecar.request(path)).status, path).toBe(status)
    network.fault = OUTAGES["a firewall's 403"]
    testbed.expire()
    await sidecar.restart()
    expect(await served(sidecar, paths)).toEqual([])
    expect(sidecar.logText).not.toContain('planted')
  })

  test("takes a reverse proxy's 401 for a denial", async () => {
    const { sidecar, network } = await startPair()
    const paths = await fill(sidecar)
    network.fault = (_, outgoing) => outgoing.writeHead(401).end('<html>Sign in</html>')
    testbed.expire()
    expect(await served(sidecar, paths)).toEqual([])
  })

  test('keeps what its clients use from being purged at the parent, with one request in the lifetime of a list', async () => {
    const { parent, sidecar, network } = await startPair({}, { freshness: { versions: '1h' } })
    const paths = await fill(sidecar)
    const listUnused = async () =>
      (await requestAdmin(parent, '/purge', { method: 'POST', body: { unusedFor: '1d', dryRun: true } })).json.removed
    testbed.expire(2 * 86_400_000)
    expect(await listUnused()).toHaveLength(4)
    await served(sidecar, paths)
    await expect.poll(listUnused).toEqual([])

    await sidecar.restart()
    const requested: string[] = []
    network.fault = (path, { req }) =>
      void (req.headers[DIAGNOSTIC_REQUEST_HEADER.toLowerCase()] || requested.push(path))
    const downloads = [METADATA_PATHS.location, METADATA_PATHS.download]
    for (const _ of [1, 2, 3]) await served(sidecar, paths)
    await expect
      .poll(() => requested.filter((path) => path.includes('/download')).sort())
      .toEqual(downloads.map((path) => `/central${path}`))
  })

  test('keeps its first copy of a version that the parent has replaced, and reports that once', async () => {
    const { parent, sidecar } = await startPair()
    const namespace = `${SHARED_REGISTRY_HOST}/replaced`
    const addresses = [`${namespace}/widget`, `${namespace}/net/aws`]
    const publish = (text: string) => {
      publishModuleFiles(testbed.origin, 'replaced/net/aws', '1.0.0', { 'main.tf': text })
      return testbed.origin.publish({ provider: 'replaced/widget', version: '1.0.0' })
    }
    const install = async () => {
      testbed.expire()
      const links = Object.values(await fetchDownloadLinks(sidecar, namespace, {}))
      return await Promise.all(links.map(async (link) => (await sidecar.request(link)).body.toString('hex')))
    }
    await publish('# first')
    const first = await install()
    await publish('# second')
    for (const address of addresses) await runAdminCommand(parent, 'refresh', address, '1.0.0', '--accept')
    expect(await install()).toEqual(first)
    const explain = (address: string) => runAdminCommand(sidecar, 'explain', address, '1.0.0', '--json')
    for (const address of addresses)
      await expect.poll(async () => (await explain(address)).stdout).toContain('"changed"')
    expect(await install()).toEqual(first)
    await sidecar.stop()
    expect(sidecar.logText.match(/changed a release|has replaced the files/g)).toHaveLength(2)
  })

  test("waits for the parent's first download beyond a proxy's timeout, but not for a parent that is down", async () => {
    const { sidecar, network } = await startPair()
    const cutOff = new Set<string>()
    network.fault = (path, outgoing) =>
      /\.zip|\.tar\.gz|info\/refs/.test(path) &&
      !cutOff.has(path) &&
      cutOff.add(path) &&
      outgoing.writeHead(504, { 'content-type': 'text/plain' }).end('stream timeout')
    await fill(sidecar)
    expect(cutOff.size).toBe(4)
    network.fault = (_, outgoing) => outgoing.writeHead(504).end()
    expect((await sidecar.request(refsOf('other'))).status).toBe(502)
  })

  test('serves its cache while the parent hangs, and names the parent when a request times out', async () => {
    const { sidecar, network } = await startPair()
    const paths = await fill(sidecar)
    network.fault = () => true
    const uncached = [
      METADATA_PATHS.download.replace('1.0.0', '1.1.0'),
      METADATA_PATHS.index.replace('acme', 'other'),
      METADATA_PATHS.location.replace('1.0.0', '1.1.0'),
    ]
    const responses = Promise.all(uncached.map((path) => sidecar.request(path)))
    testbed.expire()
    await sidecar.request(METADATA_PATHS.moduleVersions)
    expect(await served(sidecar, paths)).toEqual(paths)
    for (const { json } of await responses) expect(json().error).toContain('localhost:')
  })

  test('serves each kind of cached metadata after 1.5 seconds in total if the parent hangs', async () => {
    const { sidecar, network } = await startPair({}, { upstream: { metadataTimeout: '4m' } })
    const { index, version, download, location } = METADATA_PATHS
    const details = download.replace(/\/download.*/, '')
    testbed.origin.page(SHARED_REGISTRY_HOST, '/v1/providers/acme/widget/1.0.0', jsonReply(200, { version: '1.0.0' }))
    const paths = [index, version, download, details, location, RELEASE_SITE_PATHS.terraform, program, refsOf('net')]
    await fill(sidecar)
    expect(await served(sidecar, paths)).toEqual(paths)
    testbed.expire(600_000)
    for (const path of paths) {
      await sidecar.restart()
      const arrival = Promise.withResolvers<void>()
      network.fault = () => arrival.resolve() ?? true
      stopTimers()
      const response = served(sidecar, [path])
      await withoutDelay(arrival.promise)
      await vi.advanceTimersByTimeAsync(1_500)
      expect(await withoutDelay(response)).toEqual([path])
      vi.useRealTimers()
    }
  })

  test('applies a ban although the parent is slow to send its list', async () => {
    const { sidecar, network, configureParent } = await startPair({}, { upstream: { metadataTimeout: '4m' } })
    await fill(sidecar)
    await configureParent({ policy: BAN })
    const arrival = Promise.withResolvers<ServerResponse>()
    network.fault = (path, outgoing) => path.endsWith('/aws/versions') && (arrival.resolve(outgoing) ?? true)
    stopTimers()
    const response = served(sidecar, [METADATA_PATHS.location])
    const list = await withoutDelay(arrival.promise)
    network.fault = undefined
    // Any response shows that the parent is up, and the test can wait for this one.
    await withoutDelay(sidecar.request(METADATA_PATHS.index))
    await vi.advanceTimersByTimeAsync(2_000)
    vi.useRealTimers()
    list.setHeader('content-type', 'application/json').end('{"modules":[{"versions":[{"version":"1.1.0"}]}]}')
    expect(await response).toEqual([])
  })

  test('applies a ban although a git fetch is stuck', async () => {
    const { sidecar, network, configureParent } = await startPair()
    await fill(sidecar)
    await configureParent({ policy: BAN })
    network.fault = () => true
    expect(await served(sidecar, [refsOf('net')])).toEqual([refsOf('net')])
    network.fault = undefined
    await expect.poll(() => served(sidecar, [refsOf('net')])).toEqual([])
  })

  test('uses a new parent token immediately, and the previous one while the token file is being replaced', async () => {
    const { sidecar, tokenFile, configureParent } = await startPair()
    const paths = await fill(sidecar)
    await configureParent({ auth: { tokens: { second: createTokenConfig('second') } } })
    expect((await sidecar.request(METADATA_PATHS.index)).json()).toMatchObject({ code: 'PARENT_DENIED' })
    expect((await sidecar.request(refsOf('net'))).status).toBe(403)
    await writeFile(tokenFile, getTestToken('second'))
    expect((await sidecar.request(refsOf('net'))).headers['terramirror-cache']).toBe('hit')
    expect(await served(sidecar, paths)).toEqual(paths)
    await writeFile(tokenFile, '')
    testbed.expire()
    expect(await served(sidecar, paths)).toEqual(paths)
    await expect(sidecar.restart()).rejects.toThrow(/parent\.tokenFile: .* must contain only the token/)
  })

  test('returns NOT_CACHED behind a sealed parent, whose wanted list gets exactly what clients needed', async () => {
    await using online = await testbed.start()
    await online.archive('acme/widget', '1.0.0', 'linux_amd64')
    for (const path of [METADATA_PATHS.location, refsOf('net')]) await online.request(path)
    const { parent, sidecar } = await startPair({ mode: 'sealed' })
    const transfer = async () => {
      const file = `${testbed.newPath()}.tar`
      expect(await runAdminCommand(online, 'export', file)).toMatchObject({ code: 0 })
      // Only 1.0.0 gets linux_arm64, which is a gap.
      expect(await runAdminCommand(parent, 'import', file, '--no-strict')).toMatchObject({ code: 0 })
    }
    await transfer()
    const archive = (version: string, platform: string) =>
      sidecar.archivePath(`${SHARED_REGISTRY_HOST}/acme/widget`, version, platform)
    expect((await sidecar.request(archive('1.0.0', 'linux_amd64'))).status).toBe(200)
    const later = [
      archive('1.0.0', 'linux_arm64'),
      archive('1.1.0', 'linux_amd64'),
      METADATA_PATHS.location.replace('1.0.0', '1.1.0'),
    ]
    const others = [
      getMetadataPaths(`${SHARED_REGISTRY_HOST}/other`).index,
      getMetadataPaths(`${SHARED_REGISTRY_HOST}/other`).moduleVersions,
      program,
      refsOf('other'),
      `/v1/client/explain/${SHARED_REGISTRY_HOST}/acme/widget?version=~>2.0`,
      `/v1/client/explain-ref?repository=${getGitItemName('net')}&ref=v9.0.0`,
    ]
    for (const path of [...later, ...others]) {
      const { status, headers, json } = await sidecar.request(path)
      expect([status, headers['terramirror-error'] ?? json().code], path).toEqual([404, 'NOT_CACHED'])
    }
    expect((await runAdminCommand(parent, 'wanted')).stdout.trim().split('\n')).toEqual([
      `module ${getGitItemName('net')} v9.0.0`,
      `module ${getGitItemName('other')}`,
      `module ${SHARED_REGISTRY_HOST}/acme/net/aws 1.1.0`,
      `module ${SHARED_REGISTRY_HOST}/other/net/aws latest`,
      `${SHARED_REGISTRY_HOST}/acme/widget 1.0.0 linux_arm64`,
      `${SHARED_REGISTRY_HOST}/acme/widget 1.1.0 linux_amd64`,
      `${SHARED_REGISTRY_HOST}/acme/widget ~> 2.0`,
      `${SHARED_REGISTRY_HOST}/other/widget latest`,
      `terraform 1.0.0 ${CURRENT_PLATFORM}`,
    ])

    await served(online, later)
    await transfer()
    testbed.expire()
    expect(await served(sidecar, later)).toEqual(later)
  })

  test('verifies signatures itself, and follows no redirect away from the parent', async () => {
    const { sidecar, network } = await startPair({}, { programs: {} })
    expect((await sidecar.request(program)).json().code).toBe('SIGNATURE_INVALID')
    network.fault = (path, outgoing) => path.endsWith('SUMS') && outgoing.end(`${'0'.repeat(64)}  other.zip\n`)
    expect((await sidecar.request(METADATA_PATHS.download)).json().code).toBe('SIGNATURE_INVALID')
    network.fault = (_, outgoing) => outgoing.writeHead(302, { location: site.url }).end()
    expect((await sidecar.request(METADATA_PATHS.location)).json().code).toBe('UPSTREAM_REFUSED')
    expect((await sidecar.request(refsOf('net'))).status).toBe(502)
    expect(site.requests).not.toContain('/')
  })

  test('never lets exec bypass it and contact an origin directly', async () => {
    const { parent, sidecar, network } = await startPair()
    const query = `/v1/client/direct?address=${SHARED_REGISTRY_HOST}/acme/widget&version=1.0.0`
    expect((await parent.request(query, withTestToken('first'))).json()).toEqual({ allowed: true })
    expect((await sidecar.request(query)).json()).toEqual({ allowed: false })
    await using laptop = await TestLaptop.create()
    await laptop.useMirror(sidecar)
    for (const [name, fault] of Object.entries({ missing: undefined, net: OUTAGES['a 503'] })) {
      network.fault = fault
      const { stderr } = await laptop.exec(['git', 'clone', `https://${SHARED_REGISTRY_HOST}/git/acme/${name}.git`])
      expect(stderr).toContain('remote: terramirror: ')
      expect(stderr).not.toContain('bypass')
    }
  })

  test('locates a module that its parent is still downloading, and serves it afterward', async () => {
    const { sidecar } = await startPair()
    publishModuleFiles(testbed.origin, 'acme/slow/aws', '1.0.0', { 'main.tf': '# slow' })
    const download = Promise.withResolvers<void>()
    onTestFinished(() => download.resolve())
    testbed.origin.fault({ when: ({ url }) => url.includes('acme-slow-aws') }, { until: download.promise })
    const base = `/v1/modules/${SHARED_REGISTRY_HOST}/acme/slow/aws/1.0.0/`
    const { status, headers } = await sidecar.request(`${base}download`)
    expect(status).toBe(204)
    download.resolve()
    const archive = await sidecar.request(base + String(headers['x-terraform-get']).replace('./', ''))
    expect(gunzipSync(archive.body).toString()).toContain('# slow')
  })

  test('marks a repository and a module as stale while its parent cannot refresh them', async () => {
    const { sidecar } = await startPair()
    await testbed.publish('followed')
    const location = `${getGitItemName('followed')}.git?ref=main`
    testbed.origin.publishModule({ module: 'acme/followed/aws', version: '1.0.0', location })
    const paths = [refsOf('followed'), `/v1/modules/${SHARED_REGISTRY_HOST}/acme/followed/aws/1.0.0/download`]
    const marks = () => {
      testbed.expire(3_600_000)
      return Promise.all(paths.map(async (path) => (await sidecar.request(path)).headers['terramirror-cache']))
    }
    expect(await marks()).toEqual(['miss', 'miss'])
    {
      using _expired = testbed.origin.fault({ kind: 'git' }, { status: 401 })
      await expect.poll(marks).toEqual(['stale', 'stale'])
    }
    await expect.poll(marks).toEqual(['hit', 'hit'])
  })

  test('checks an unchanged repository with one request to its parent, and still sees a ban', async () => {
    const { sidecar, network, configureParent } = await startPair()
    await testbed.publish('settled')
    const check = () => {
      testbed.expire()
      return sidecar.request(refsOf('settled'))
    }
    for (const _ of [1, 2]) await check()
    const paths: string[] = []
    network.fault = (path) => void paths.push(path)
    expect((await check()).status).toBe(200)
    expect(paths.filter((path) => path.includes('settled'))).toHaveLength(1)
    const policy = { git: { exclude: [`${SHARED_REGISTRY_HOST}/git/acme/settled`] } }
    await configureParent({ policy })
    expect((await check()).status).toBe(404)
  })

  test('tracks new commits on a pull request ref through its parent', async () => {
    const { sidecar } = await startPair()
    const repository = await testbed.publish('reviewed')
    const cwd = testbed.directory.path
    const env = { ...BASE_ENV, ...(await gitClientEnv(sidecar, cwd)), GIT_DIR: testbed.newPath() }
    const git = async (...args: string[]) => (await promisify(execFile)('git', args, { cwd, env })).stdout.trim()
    await git('init')
    for (const text of ['# first', '# second']) {
      const commit = await repository.commit({ 'main.tf': text })
      repository.git('update-ref', 'refs/pull/7/head', commit)
      await git('fetch', `https://${SHARED_REGISTRY_HOST}/git/acme/reviewed.git`, 'refs/pull/7/head')
      expect(await git('rev-parse', 'FETCH_HEAD')).toBe(commit)
    }
  })

  test("fetches the other platforms of a cached release after the parent's URL has changed", async () => {
    const { sidecar } = await startPair()
    await fill(sidecar)
    await sidecar.stop()
    const { sidecar: moved } = await startPair({}, { dataDir: sidecar.dataDir })
    expect((await moved.archive(`${SHARED_REGISTRY_HOST}/acme/widget`, '1.0.0', 'linux_arm64')).status).toBe(200)
  })

  test("doctor checks a --provider through the parent, by the sidecar's own rules", async () => {
    const { sidecar } = await startPair({ verification: { signatures: 'addIfMissing' } })
    const provider = `${SHARED_REGISTRY_HOST}/acme/unsigned`
    await testbed.origin.publish({ provider, version: '1.0.0', key: null })
    const providers = [provider, `${SHARED_REGISTRY_HOST}/acme/widget`, 'tf.acme.test/acme/widget']
    const findings = await runDiagnostics({ set: [], cwd: sidecar.directory, env: {}, isOffline: false, providers })
    const report = findings.map(({ verdict, text }) => `${verdict} ${text}`).join('\n')
    expect(report).toMatch(/^warning acme\/unsigned 1\.0\.0: .* addIfMissing/m)
    expect(report).toMatch(/^ok acme\/widget \S+ is signed by key/m)
    expect(report).toMatch(/^warning this sidecar does not serve tf\.acme\.test$/m)
  })

  test('doctor reports a rejected token, origins that the parent does not offer, whenListed, and settings without effect', async () => {
    const { sidecar, network, tokenFile } = await startPair(
      {},
      {
        origins: {
          [SHARED_REGISTRY_HOST]: { token: 'own', verification: { signatures: 'addIfMissing' } },
          'tf.acme.test': { verification: { signatures: 'whenListed' } },
        },
      },
    )
    const check = async () => {
      const findings = await runDiagnostics({
        set: [],
        cwd: sidecar.directory,
        env: {},
        isOffline: false,
        providers: [],
      })
      return findings.map(({ verdict, text }) => `${verdict} ${text}`).join('\n')
    }
    const report = await check()
    expect(report.match(/^warning .*cannot install its unsigned providers/gm)).toHaveLength(1)
    expect(report).toMatch(/^warning the parent does not offer tf\.acme\.test$/m)
    expect(report).toMatch(/^warning .*token: has no effect/m)
    expect(report).not.toMatch(/^problem/m)
    await writeFile(tokenFile, 'wrong')
    expect(await check()).toMatch(/^problem the parent .* denied this sidecar with status 401/m)
    network.fault = OUTAGES["a firewall's 403"]
    expect(await check()).toMatch(/^problem a firewall or proxy in front of the parent .* 403/m)
  })

  test("doctor warns of the hosts that only the parent serves, unless the sidecar's policy there hides them", async () => {
    const { sidecar, configureParent } = await startPair({}, { git: {} })
    const check = async () => {
      const options = { set: [], cwd: sidecar.directory, env: {}, isOffline: false, providers: [] }
      const findings = (await runDiagnostics(options)).filter(({ check }) => check === 'parent')
      return findings.slice(1).map(({ verdict, text }) => `${verdict} ${text}`)
    }
    const origins = { [SHARED_REGISTRY_HOST]: {}, 'tf.acme.test': {} }
    await configureParent({ origins })
    expect(await check()).toEqual([
      `warning only the parent offers tf.acme.test, git repositories of ${SHARED_REGISTRY_HOST}`,
    ])
    const policies = { narrow: { providers: { include: [`${SHARED_REGISTRY_HOST}/*/*`] } } }
    const tokens = { first: { ...createTokenConfig('first'), policy: 'narrow' } }
    await configureParent({ origins, policies, auth: { tokens } })
    expect((await check()).join()).not.toMatch(/tf\.acme\.test|git repositories/)
  })

  test.each([{ mode: 'sealed' }, { seed: './seed' }])(
    'the parent setting cannot be combined with %j',
    async (settings) => {
      await expect(testbed.start({ parent: { url: site.url }, ...settings })).rejects.toThrow('cannot be combined')
    },
  )
})
