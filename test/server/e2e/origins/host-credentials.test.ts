import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { type InProcessTestMirror, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { fetchModuleFiles, requestModuleDownload } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { createZipArchive } from '../../../fixtures/origin/provider-archive.ts'
import { bufferBody, fileReply } from '../../../fixtures/origin/reply.ts'
import { findSshd, TestSshServer } from '../../../fixtures/origin/ssh-host.ts'
import { startForwardProxy } from '../../../fixtures/proxy-fixture.ts'
import { runOperatorCommand } from '../../access/two-teams.ts'

const PUBLIC = 'registry.terraform.io'
const TOFU = 'registry.opentofu.org'
/** A registry on the Internet, with default settings. */
const VENDOR = 'registry.vendor.test'
const COMPANY = 'registry.company.test'
/** Has public and private content, and the mirror has a token for it. */
const FORGE = 'forge.example.test'
/** Matches the pattern `*.tenants.test`. */
const TENANT = 'acme.tenants.test'
const STRANGER = 'stranger.example.test'
const TOKEN = 'company-token'
const REFS = '/info/refs?service=git-upload-pack'
const LINUX = 'linux_amd64'
const ready = [findGitHttpBackend(), findSshd()].every((program) => program !== undefined)

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let ssh: TestSshServer
let secrets: TestGitRepository
let library: TestGitRepository
let mirror: InProcessTestMirror
let proxyUrl: string
let count = 0

const repository = (name: string, host = FORGE) => `https://${host}/git/${name}.git`
const withheldAt = (key: string) => `origins.${key}.useHostCredentials is false`
const LINE_TO_ADD = 'set useHostCredentials: true'
const isAnonymous = ({ headers }: { headers: { authorization?: string | undefined } }) => !headers.authorization

function config(origins: Record<string, Record<string, unknown>> = {}, hosts: object = {}) {
  const allowPrivateAddresses = true
  return {
    // The proxy sends every name to the test's origin.
    upstream: { retries: 0, proxy: proxyUrl, caFile: './origin-ca.pem' },
    origins: {
      [PUBLIC]: { allowPrivateAddresses },
      [COMPANY]: { allowPrivateAddresses, useHostCredentials: true },
      ...origins,
    },
    git: { [FORGE]: { include: ['**'] } },
    hosts: {
      [FORGE]: { token: TOKEN },
      [`127.0.0.1:${ssh.port}`]: { sshKeyFile: ssh.keyFile, knownHostsFile: ssh.knownHostsFile },
      ...hosts,
    },
  }
}

/** Requests an item of a registry. Returns `served`, or the error message. */
type Route = (registry: string, from?: TestMirror) => Promise<string>

function publishModule(registry: string, location: string, fields?: Record<string, unknown>): string {
  const module = `${registry}/author/item${++count}/aws`
  origin.publishModule({ module, version: '1.0.0', location, responseStyle: 'json', ...(fields && { fields }) })
  return module
}

function moduleAt(locate: () => string | Promise<string>, fields?: Record<string, unknown>): Route {
  return async (registry, from = mirror) => {
    const response = await requestModuleDownload(from, publishModule(registry, await locate(), fields), '1.0.0')
    return response.status === 204 ? 'served' : response.json().error
  }
}

/** A provider with one private file. All of these providers have the same archive. */
function providerWith(key: string, link = (url: string) => url): Route {
  return async (registry, from = mirror) => {
    const provider = `${registry}/author/item${++count}`
    const path = `/private/${count}`
    const url = link(`https://${FORGE}${path}`)
    const release = await origin.publish({
      provider,
      version: '1.0.0',
      platforms: [LINUX],
      files: { 'terraform-provider-item': Buffer.from('secret') },
      document: (document) => ({ ...document, [key]: url }),
    })
    const file = { shasums_url: release.sums, shasums_signature_url: release.signature }[key]
    origin.page(FORGE, path, fileReply(file ? bufferBody(file) : release.package(LINUX).body, 'file'))
    const response = await from.archive(provider, '1.0.0', LINUX)
    return response.status === 200 ? 'served' : response.json().error
  }
}

/** Serves a public repository that has `inner` as a submodule. */
async function withSubmodule(url: string, inner = secrets): Promise<TestGitRepository & { url: string }> {
  const outer = opened.use(await TestGitRepository.create())
  await outer.commit({ '.gitmodules': `[submodule "s"]\npath = s\nurl = ${url}\n` })
  outer.git('update-index', '--add', '--cacheinfo', `160000,${inner.git('rev-parse', 'HEAD')},s`)
  outer.git('commit', '--quiet', '-m', 'submodule')
  origin.serveGit(`author/outer${++count}`, outer)
  return Object.assign(outer, { url: repository(`author/outer${count}`) })
}

const submodule = (url: () => string) => moduleAt(async () => `git::${(await withSubmodule(url())).url}`)

function page(host: string, headers: Record<string, string>, { body = '', suffix = '' } = {}): string {
  origin.page(host, `/pages/${++count}${suffix}`, {
    status: headers.location ? 302 : 200,
    headers,
    body: bufferBody(body),
  })
  return `https://${host}/pages/${count}${suffix}`
}

const redirect = (host: string, location: string) => page(host, { location }, { suffix: '.zip' })

function redirectGit(host: string, when = (_: Parameters<typeof isAnonymous>[0]) => true): string {
  const name = `author/moved${++count}`
  origin.serveGit(name, library)
  origin.fault({ repository: name, when }, { redirect: SECRETS + REFS })
  return `git::${repository(name, host)}`
}

const SECRETS = repository('acme/secrets')
const ARCHIVE = `https://${FORGE}/private/module.zip`
const gitLocation = moduleAt(() => `git::${SECRETS}`)
const archiveLocation = moduleAt(() => ARCHIVE)

const ROUTES: Record<string, Route> = {
  'a git location': gitLocation,
  'a commit': moduleAt(() => `git::${SECRETS}?ref=${secrets.git('rev-parse', 'HEAD')}`),
  'another spelling of the host': moduleAt(() => `git::${repository('acme/secrets', `${FORGE.toUpperCase()}:443`)}`),
  'a git location with a wrong login': moduleAt(() => `git::${repository('acme/secrets', `a:b@${FORGE}`)}`),
  'an ssh location': moduleAt(() => ssh.source(secrets.path)),
  'a git redirect on the same host': moduleAt(() => redirectGit(FORGE)),
  'a git redirect from another host': moduleAt(() => redirectGit(STRANGER)),
  'a submodule': submodule(() => SECRETS),
  'a relative submodule': submodule(() => '../../acme/secrets.git'),
  'an ssh submodule': submodule(() => ssh.source(secrets.path).replace(/^git::|\?.*/g, '')),
  'a nested submodule': moduleAt(async () => {
    const middle = await withSubmodule(SECRETS)
    return `git::${(await withSubmodule(middle.url, middle)).url}`
  }),
  'an archive': archiveLocation,
  'an archive with use_registry_credentials': moduleAt(() => ARCHIVE, { use_registry_credentials: true }),
  'an archive that looks presigned': moduleAt(() => `${ARCHIVE}?X-Amz-Signature=0`),
  'a redirect on the same host': moduleAt(() => redirect(FORGE, ARCHIVE)),
  'a redirect from another host': moduleAt(() => redirect(STRANGER, ARCHIVE)),
  'a checksum file': moduleAt(() => `https://${STRANGER}/module.zip?checksum=file:https://${FORGE}/private/sums`),
  "a page's header": moduleAt(() => page(STRANGER, { 'x-terraform-get': `git::${SECRETS}` })),
  "a page's meta tag": moduleAt(() => page(STRANGER, {}, { body: `<meta name="terraform-get" content="${ARCHIVE}">` })),
  'a private page': moduleAt(() => `https://${FORGE}/private/page`),
  "a redirect of the registry's response": moduleAt(() => {
    origin.fault({ kind: 'module-download' }, { redirect: `https://${FORGE}/private/page` })
    return ''
  }),
  "a provider's archive, which is cached for another origin": providerWith('download_url'),
  "a redirect of a provider's archive": providerWith('download_url', (url) => redirect(STRANGER, url)),
  "a provider's checksums": providerWith('shasums_url'),
  "a provider's signature": providerWith('shasums_signature_url'),
  'service discovery': async (registry) => {
    const body = JSON.stringify({ 'modules.v1': `https://${FORGE}/at/${registry}/v1/modules/` })
    origin.fault({ kind: 'discovery' }, { body })
    await using fresh = await startMirror({ origin, config: config() })
    return await moduleAt(() => `https://${STRANGER}/module.zip`)(registry, fresh)
  },
  "a network mirror's link": async (registry) => {
    const { sha256 } = await createZipArchive({ 'main.tf': Buffer.from('# secret') })
    const files = {
      'index.json': { versions: { '1.0.0': {} } },
      '1.0.0.json': { archives: { [LINUX]: { url: ARCHIVE, hashes: [`zh:${sha256}`] } } },
    }
    for (const [name, json] of Object.entries(files))
      origin.page(STRANGER, `/m/${registry}/a/b/${name}`, fileReply(bufferBody(JSON.stringify(json)), name))
    const defaults: Record<string, object> = config().origins
    const settings = { networkMirror: `https://${STRANGER}/m/`, verification: { signatures: 'whenListed' } }
    await using fresh = await startMirror({
      origin,
      config: config({ [registry]: { ...defaults[registry], ...settings } }),
    })
    const response = await fresh.archive(`${registry}/a/b`, '1.0.0', LINUX)
    return response.status === 200 ? 'served' : response.json().error
  },
}

/** How hosts hide private content from anonymous clients, other than with a 401. */
const DENIALS = {
  'a 403': () => ({ status: 403 }),
  'a 404': () => ({ status: 404 }),
  'a sign-in page': () => ({
    redirect: page(STRANGER, { 'content-type': 'text/html' }, { body: '<html>Sign in</html>\n' }),
  }),
}

describe.runIf(ready)('useHostCredentials', () => {
  beforeAll(async () => {
    origin = opened.use(await startOrigin({ hosts: [STRANGER, PUBLIC, TOFU, VENDOR, TENANT, COMPANY, FORGE] }))
    proxyUrl = `http://127.0.0.1:${opened.use(await startForwardProxy(origin.port)).port}`
    ssh = opened.use(await TestSshServer.start())
    secrets = opened.use(await TestGitRepository.create())
    library = opened.use(await TestGitRepository.create())
    await secrets.commit({ 'main.tf': '# secret' })
    await library.commit({ 'main.tf': '# public' })
    origin.serveGit('acme/secrets', { path: secrets.path, login: `x-access-token:${TOKEN}` })
    const { body, sha256 } = await createZipArchive({ 'main.tf': Buffer.from('# secret') })
    origin.page(FORGE, '/private/module.zip', fileReply(body, sha256))
    origin.page(STRANGER, '/module.zip', fileReply(body, sha256))
    origin.page(FORGE, '/private/sums', fileReply(bufferBody(`${sha256}  module.zip\n`), 'sums'))
    const headers = { 'x-terraform-get': `https://${STRANGER}/module.zip` }
    origin.page(FORGE, '/private/page', { status: 200, headers, body: bufferBody('') })
    mirror = opened.use(await startMirror({ origin, config: config() }))
    expect((await mirror.request(`/git/${FORGE}/git/acme/secrets.git${REFS}`)).status).toBe(200)
  })
  afterAll(() => opened.disposeAsync())
  beforeEach(() => {
    origin.reset()
    origin.serveGit('author/library', library)
    origin.fault({ when: (request) => /^\/(private|at)\//.test(request.url) && isAnonymous(request) }, { status: 401 })
  })

  const getLibrary = moduleAt(() => `git::${repository('author/library')}`)
  const listUrlsWithToken = () => origin.requests.filter((each) => !isAnonymous(each)).map(({ url }) => url)

  test.each(Object.entries(ROUTES))("only the company's registry gets private content through %s", async (_, route) => {
    expect(await route(COMPANY)).toBe('served')
    expect(await route(PUBLIC)).toContain(withheldAt(PUBLIC))
    expect(await route(VENDOR)).toMatch(new RegExp(`${withheldAt(VENDOR)}.*${LINE_TO_ADD}`))
  })

  test.each([
    [VENDOR, 'a token', false, () => ({ token: 'vendor-token' })],
    [VENDOR, 'a token and the setting', true, () => ({ token: 'vendor-token', useHostCredentials: true })],
    [VENDOR, 'url', false, () => ({ url: `https://${VENDOR}/` })],
    [VENDOR, 'private addresses', false, () => ({ allowPrivateAddresses: true })],
    [TOFU, 'url and private addresses', false, () => ({ url: `https://${TOFU}/`, allowPrivateAddresses: true })],
  ])('%s with %s gets a private repository: %s', async (registry, _, isServed, settings) => {
    await using fresh = await startMirror({ origin, config: config({ [registry]: settings() }) })
    expect(await gitLocation(registry, fresh)).toContain(isServed ? 'served' : withheldAt(registry))
  })

  test('a pattern has the same default, and its errors name the pattern', async () => {
    const withoutTenant = { hosts: [], address: origin.address, caPem: origin.caPem }
    await using fresh = await startMirror({ origin: withoutTenant, config: config({ '*.tenants.test': {} }) })
    expect(await gitLocation(TENANT, fresh)).toContain(withheldAt('*.tenants.test'))
    expect(listUrlsWithToken()).toEqual([])
    await fresh.reload(config({ '*.tenants.test': { useHostCredentials: true } }))
    expect(await gitLocation(TENANT, fresh)).toBe('served')
  })

  test('no error suggests the setting for a public registry, where anyone can publish', async () => {
    for (const route of [gitLocation, archiveLocation]) expect(await route(PUBLIC)).not.toContain(LINE_TO_ADD)
  })

  test.each(Object.entries(DENIALS))(
    'the error has the line to add if a host hides content behind %s',
    async (_, deny) => {
      origin.reset()
      const isPrivate = (url: string) => /^\/(private|git\/acme)\//.test(url)
      origin.fault({ when: (request) => isPrivate(request.url) && isAnonymous(request) }, deny())
      const names = /^a git location$|^a submodule|^an archive$|checksum|private page|registry's response|^a provider's/
      for (const [name, route] of Object.entries(ROUTES))
        if (names.test(name)) expect.soft(await route(VENDOR), name).toContain(LINE_TO_ADD)
    },
  )

  test.each(Object.entries({ 'a 401': () => ({ status: 401 }), ...DENIALS }))(
    'the error has the line to add if a registry has its own login in hosts, and responds with %s',
    async (_, deny) => {
      await using fresh = await startMirror({ origin, config: config({}, { [VENDOR]: { basic: 'ci:password' } }) })
      for (const kind of ['discovery', 'versions', 'download', 'module-versions', 'module-download'] as const) {
        const fault = origin.fault({ kind, when: isAnonymous }, deny())
        const route = kind.startsWith('module') ? archiveLocation : providerWith('download_url')
        expect.soft(await route(VENDOR, fresh), kind).toContain(LINE_TO_ADD)
        fault.clear()
      }
    },
  )

  test("if the origin's own token is rejected, only an error of git blames the setting", async () => {
    await using fresh = await startMirror({ origin, config: config({ [FORGE]: { token: 'expired' } }) })
    origin.fault({ kind: 'module-versions' }, { status: 401 })
    expect(await archiveLocation(FORGE, fresh)).toMatch(/check the token of this origin$/)
    origin.reset()
    expect(await gitLocation(FORGE, fresh)).toContain(LINE_TO_ADD)
  })

  test('the error has the line to add, however https fails in place of an ssh key', async () => {
    const hosts = { [FORGE]: { sshKeyFile: ssh.keyFile, knownHostsFile: ssh.knownHostsFile } }
    await using fresh = await startMirror({ origin, config: config({}, hosts) })
    const url = `git@${FORGE}:git/acme/secrets.git`
    for (const status of [401, 404, 503]) {
      const fault = origin.fault({ repository: 'acme/secrets' }, { status })
      for (const route of [moduleAt(() => url), submodule(() => url)])
        expect.soft(await route(VENDOR, fresh), String(status)).toContain(LINE_TO_ADD)
      fault.clear()
    }
  })

  test("without credentials for a private registry's git host, the error names both settings", async () => {
    await using fresh = await startMirror({ origin, config: { ...config(), hosts: {} } })
    expect(await gitLocation(VENDOR, fresh)).toMatch(new RegExp(`hosts.${FORGE}.token.*${LINE_TO_ADD}`))
    const sshLocation = moduleAt(() => ssh.source(secrets.path))
    expect(await sshLocation(VENDOR, fresh)).toMatch(new RegExp(`sshKeyFile.*${LINE_TO_ADD}`))
  })

  test('no error names the setting if it withheld nothing', async () => {
    const hosts = { [FORGE]: { caFile: './origin-ca.pem' } }
    await using fresh = await startMirror({ origin, config: { ...config(), hosts } })
    const sshLocation = moduleAt(() => ssh.source(secrets.path))
    const missing = moduleAt(() => `git::${repository('acme/missing')}`)
    for (const route of [gitLocation, sshLocation, missing, archiveLocation, providerWith('shasums_url')])
      expect(await route(PUBLIC, fresh)).not.toMatch(/^served$|useHostCredentials/)
    expect(await gitLocation(PUBLIC, fresh)).toContain('may be private or deleted')
  })

  test('a module that was cached with credentials is still served, and refresh finds it', async () => {
    await using fresh = await startMirror({ origin, config: config({ [PUBLIC]: { useHostCredentials: true } }) })
    const module = publishModule(PUBLIC, `git::${(await withSubmodule(SECRETS)).url}`)
    const files = await fetchModuleFiles(fresh, module, '1.0.0')
    await fresh.reload(config())
    await expect(runOperatorCommand(fresh, 'refresh', module, '1.0.0')).rejects.toThrow('useHostCredentials')
    expect(await fetchModuleFiles(fresh, module, '1.0.0')).toEqual(files)
  })

  test('the hosts of configured services keep their credentials, for archives too', async () => {
    const services = { 'modules.v1': `https://${FORGE}/at/${PUBLIC}/v1/modules/` }
    await using fresh = await startMirror({ origin, config: config({ [PUBLIC]: { services } }) })
    expect(await archiveLocation(PUBLIC, fresh)).toBe('served')
  })

  test('the login for a configured service opens no repository at its host', async () => {
    const services = { 'modules.v1': `https://${FORGE}/at/${VENDOR}/v1/modules/` }
    await using fresh = await startMirror({ origin, config: config({ [VENDOR]: { services } }) })
    expect(await gitLocation(VENDOR, fresh)).toContain(LINE_TO_ADD)
    expect(await getLibrary(VENDOR, fresh)).toBe('served')
  })

  test('a registry at a url needs its own token or the setting, and the error has the line to add', async () => {
    const url = `https://${FORGE}/at/${VENDOR}/`
    await using fresh = await startMirror({ origin, config: config({ [VENDOR]: { url } }) })
    expect(await getLibrary(VENDOR, fresh)).toContain(LINE_TO_ADD)
    const body = JSON.stringify({ 'modules.v1': `${url}v1/modules/` })
    origin.fault({ kind: 'discovery', when: (request) => !isAnonymous(request) }, { body })
    for (const remedy of [{ token: TOKEN }, { useHostCredentials: true }]) {
      await fresh.reload(config({ [VENDOR]: { url, ...remedy } }))
      expect(await getLibrary(VENDOR, fresh)).toBe('served')
    }
  })

  test("on a host that it shares with private repositories, a registry has only the origin's own token", async () => {
    await using fresh = await startMirror({ origin, config: config() })
    for (const route of [gitLocation, archiveLocation])
      expect(await route(FORGE, fresh)).toContain('useHostCredentials')
    await fresh.reload(config({ [FORGE]: { token: TOKEN } }, { [FORGE]: { token: 'other' } }))
    for (const route of [gitLocation, archiveLocation]) expect(await route(FORGE, fresh)).toBe('served')
  })

  test.each([
    ['the token that is used against its rate limit', FORGE, `x-access-token:${TOKEN}`],
    ["a location's own login", `ci:own-password@${FORGE}`, 'ci:own-password'],
  ])('if a git host echoes %s, it is redacted', async (_, host, login) => {
    const [, password = ''] = login.split(':')
    const body = `bad ${password} in Basic ${btoa(login)}\n`
    origin.fault({ kind: 'git', when: (each) => !isAnonymous(each) }, { status: 503, body, contentType: 'text/plain' })
    const error = await moduleAt(() => `git::${repository('author/library', host)}`)(PUBLIC)
    expect(error).toContain('bad (redacted) in Basic (redacted)')
    for (const secret of [password, btoa(login)]) expect(mirror.logText).not.toContain(secret)
  })

  test('a public submodule with an ssh URL is fetched over https', async () => {
    const { url } = await withSubmodule(`git@${FORGE}:git/author/library.git`, library)
    const files = await fetchModuleFiles(mirror, publishModule(PUBLIC, `git::${url}`), '1.0.0')
    expect(files['s/main.tf']).toBe('# public')
  })

  test('a repository that redirects only the request with the token delivers nothing private', async () => {
    const location = redirectGit(FORGE, (request) => !isAnonymous(request))
    expect(await moduleAt(() => location)(COMPANY)).toBe('served')
    origin.fault({ method: 'POST', when: isAnonymous }, { status: 401 })
    const commit = secrets.git('rev-parse', 'HEAD')
    for (const ref of ['main', commit, commit.slice(0, 8)])
      expect(await moduleAt(() => `${location}?ref=${ref}`)(PUBLIC)).not.toBe('served')
  })

  test.each(['smart', 'v0'] as const)('the token fetches any public ref or commit from a %s host', async (style) => {
    await using history = await TestGitRepository.create()
    const old = await history.commit({ 'main.tf': 'old' })
    await history.commit({ 'main.tf': 'tag' }, { annotated: 'v1' })
    await history.commit({ 'main.tf': 'new' })
    origin.serveGit(style, { path: history.path, style })
    origin.fault({ method: 'POST', when: isAnonymous }, { status: 401 })
    for (const [ref, text] of Object.entries({ [old]: 'old', [old.slice(0, 8)]: 'old', v1: 'tag', main: 'new' })) {
      const module = publishModule(PUBLIC, `git::${repository(style)}?ref=${ref}`)
      expect(await fetchModuleFiles(mirror, module, '1.0.0')).toEqual({ 'main.tf': text })
    }
  })

  test('a public repository is fetched despite a limit on anonymous requests, until it becomes private', async () => {
    expect(await getLibrary(PUBLIC)).toBe('served')
    origin.fault({ kind: 'git', when: isAnonymous }, { status: 429 })
    expect(await getLibrary(PUBLIC)).toBe('served')
    origin.reset()
    origin.serveGit('author/library', { path: library.path, login: `x-access-token:${TOKEN}` })
    expect(await getLibrary(PUBLIC)).toContain('useHostCredentials')
  })

  test.each([
    { status: 429 },
    { status: 503 },
    { status: 404 },
    { body: '', contentType: 'text/plain' },
    { body: '<html>Sign in</html>\n', contentType: 'text/html' },
  ])('this response does not show that a repository is public, and is not remembered: %j', async (behavior) => {
    await using fresh = await startMirror({ origin, config: config() })
    const fault = origin.fault({ kind: 'git', when: isAnonymous, times: 1 }, behavior)
    await getLibrary(PUBLIC, fresh)
    const [, second] = origin.requests.filter(({ kind }) => kind === 'git')
    expect(second?.headers.authorization).toBeUndefined()
    fault.clear()
    expect(await getLibrary(PUBLIC, fresh)).toBe('served')
  })
})
