import { zipSync } from 'fflate'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { TestGitRepository } from '../../fixtures/git-source-fixture.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { requestModuleDownload } from '../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../fixtures/origin/git-host.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import type { RecordedRequest } from '../../fixtures/origin/origin-request.ts'
import { bufferBody, fileReply } from '../../fixtures/origin/reply.ts'
import { startForwardProxy } from '../../fixtures/proxy-fixture.ts'

const PUBLIC = 'registry.terraform.io'
const TOFU = 'registry.opentofu.org'
const COMPANY = 'registry.company.test'
/** Has private content, for which the mirror has a token. It is also a registry that anyone can publish to. */
const FORGE = 'forge.example.test'
const TOKEN = 'company-token'
const ARCHIVE = `https://${FORGE}/private/archive.zip`
const SECRETS = `https://${FORGE}/git/acme/secrets.git`
const PLATFORM = 'linux_amd64'

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: TestMirror
let count = 0

const zip = Buffer.from(zipSync({ 'main.tf': Buffer.from('# secret') }))
const isAnonymous = ({ headers }: RecordedRequest) => headers.authorization === undefined

beforeAll(async () => {
  origin = opened.use(await startOrigin({ hosts: [COMPANY, PUBLIC, TOFU, FORGE] }))
  origin.page(FORGE, '/private/archive.zip', fileReply(bufferBody(zip), 'zip'))
  // The proxy sends every name to the test's origin.
  const proxy = opened.use(await startForwardProxy(origin.port))
  const reachable = { allowPrivateAddresses: true }
  const config = {
    upstream: { retries: 0, proxy: `http://127.0.0.1:${proxy.port}`, caFile: './origin-ca.pem' },
    origins: {
      [COMPANY]: { ...reachable, useHostCredentials: true },
      [PUBLIC]: reachable,
      [TOFU]: reachable,
      [FORGE]: reachable,
    },
    hosts: { [FORGE]: { token: TOKEN } },
  }
  mirror = opened.use(await startMirror({ origin, config }))
})
beforeEach(() => {
  origin.reset()
  origin.fault({ when: (request) => request.url.startsWith('/private/') && isAnonymous(request) }, { status: 401 })
})
afterAll(() => opened.disposeAsync())

/** Publishes a new module, and requests it. Returns `served`, or the error message. */
async function requestModule(registry: string, location: string): Promise<string> {
  const module = `${registry}/author/item${++count}/aws`
  origin.publishModule({ module, version: '1.0.0', location })
  const response = await requestModuleDownload(mirror, module, '1.0.0')
  return response.status === 204 ? 'served' : response.json().error
}

/** The same for a provider with the private archive. */
async function requestProvider(registry: string): Promise<string> {
  const provider = `${registry}/author/item${++count}`
  await origin.publish({
    provider,
    version: '1.0.0',
    platforms: [PLATFORM],
    archive: () => zip,
    document: (document) => ({ ...document, download_url: ARCHIVE }),
  })
  const response = await mirror.archive(provider, '1.0.0', PLATFORM)
  return response.status === 200 ? 'served' : response.json().error
}

describe('the credentials in hosts, over HTTP', () => {
  test.each([PUBLIC, TOFU, FORGE])('fetch no private archive for a module of %s', async (registry) => {
    expect(await requestModule(COMPANY, ARCHIVE)).toBe('served')
    expect(await requestModule(registry, ARCHIVE)).toContain(`origins.${registry}.useHostCredentials is false`)
  })

  test("lead to the advice to use the origin's token, but only for the registry's own host", async () => {
    expect(await requestModule(FORGE, ARCHIVE)).toContain("move that to the origin's token")
    expect(await requestModule(PUBLIC, ARCHIVE)).not.toContain("the origin's token")
  })

  test("give a public registry's provider no private archive, even if it is cached for another origin", async () => {
    expect(await requestProvider(COMPANY)).toBe('served')
    expect(await requestProvider(PUBLIC)).toContain('useHostCredentials is false')
  })
})

describe.runIf(findGitHttpBackend())('the credentials in hosts, over git', () => {
  let secretCommit: string

  beforeAll(async () => {
    const secrets = opened.use(await TestGitRepository.create())
    const library = opened.use(await TestGitRepository.create())
    secretCommit = await secrets.commit({ 'main.tf': '# secret' })
    await library.commit({ 'main.tf': '# public' })
    origin.serveGit('acme/secrets', { path: secrets.path, login: `x-access-token:${TOKEN}` })
    origin.serveGit('author/library', library)
  })

  test("fetch no private repository for a public registry's module", async () => {
    expect(await requestModule(COMPANY, `git::${SECRETS}`)).toBe('served')
    expect(await requestModule(PUBLIC, `git::${SECRETS}`)).toContain('useHostCredentials is false')
  })

  test('fetch nothing private from a public repository that redirects only requests with the token', async () => {
    const library = `git::https://${FORGE}/git/author/library.git`
    expect(await requestModule(PUBLIC, `${library}?ref=main`)).toBe('served')
    const redirect = `${SECRETS}/info/refs?service=git-upload-pack`
    origin.fault({ repository: 'author/library', when: (request) => !isAnonymous(request) }, { redirect })
    origin.fault({ method: 'POST', when: isAnonymous }, { status: 401 })
    expect(await requestModule(COMPANY, `${library}?ref=${secretCommit}`)).toBe('served')
    for (const ref of ['main', secretCommit])
      expect(await requestModule(PUBLIC, `${library}?ref=${ref}`), ref).not.toBe('served')
  })

  test("a public registry's module is never fetched over ssh, which has no anonymous access", async () => {
    const location = `git::ssh://git@${origin.address}/acme/secrets.git`
    expect(await requestModule(PUBLIC, location)).toContain("requires a key, but this origin's modules must be public")
  })
})
