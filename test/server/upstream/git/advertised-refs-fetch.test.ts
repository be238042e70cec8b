import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { DiskTempWorkspaceFactory } from '../../../../src/server/store/disk/workspaces.ts'
import { createOriginClient, type OriginClientOptions } from '../../../../src/server/upstream/http/origin-client.ts'
import { createOriginGitFetcher } from '../../../../src/server/upstream/module-source/origin-git-fetcher.ts'
import type { Hostname } from '../../../../src/terraform/protocol/hostname.ts'
import type { GitModuleSource } from '../../../../src/terraform/protocol/module-source.ts'
import { GitTestbed } from '../../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import type { FaultBehavior } from '../../../fixtures/origin/fault.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { GIT_FETCHER_LIMITS } from '../module-source/git-fetcher-fixture.ts'
import { createTestOriginOptions } from '../origin-fixture.ts'

const url = new URL(`https://${REGISTRY_HOST}/git/acme/net.git`)
const SOURCE: GitModuleSource = { kind: 'git', url, ref: undefined, subfolder: '', login: undefined }
const { signal } = new AbortController()

let testbed: GitTestbed

/** The two ways in which one fetcher lists the refs of `acme/net`. */
async function openFetcher(settings: Partial<OriginClientOptions> = {}) {
  const { origin, directory } = testbed
  const options = await createTestOriginOptions({
    hostname: REGISTRY_HOST as Hostname,
    address: { host: '127.0.0.1', port: origin.port },
    ca: [origin.caPem],
    ...settings,
  })
  const fetcher = createOriginGitFetcher(options, {
    workspaces: new DiskTempWorkspaceFactory(directory.path),
    limits: GIT_FETCHER_LIMITS,
    openClient(shared) {
      const client = createOriginClient({ ...options, ...shared })
      onTestFinished(() => client.close())
      return client
    },
  })
  return {
    withoutGit: () => fetcher.listRefsWithoutGit(url, signal),
    withGit: (until = signal) => fetcher.connect(SOURCE, until, (git) => git.run(['ls-remote', '--symref', url.href])),
  }
}

function injectFault(behavior: FaultBehavior): void {
  const fault = testbed.origin.fault({ kind: 'git' }, behavior)
  onTestFinished(() => fault.clear())
}

describe.runIf(findGitHttpBackend())('listing refs without git', () => {
  beforeAll(async () => {
    testbed = await GitTestbed.open()
    await testbed.publish('net')
  })
  afterAll(() => testbed[Symbol.asyncDispose]())
  afterEach(() => {
    vi.useRealTimers()
    testbed.origin.reset()
  })

  test("returns what git prints, and sends git's user agent and the form of the login that git found to work", async () => {
    const { origin } = testbed
    using _onlyBearer = origin.fault(
      { when: ({ headers }) => headers.authorization !== 'Bearer planted' },
      { status: 401 },
    )
    const { withGit, withoutGit } = await openFetcher({ hosts: new Map([[REGISTRY_HOST, { token: 'planted' }]]) })
    const listing = await withGit()
    const userAgent = origin.requests[0]?.headers['user-agent']
    expect(await withoutGit()).toEqual({ listing, isStale: false })
    expect(origin.requests.at(-1)?.headers).toMatchObject({ 'user-agent': userAgent, pragma: 'no-cache' })
  })

  test("reports another mirror's stale mark", async () => {
    injectFault({ headers: { 'terramirror-cache': 'stale' } })
    expect(await (await openFetcher()).withoutGit()).toMatchObject({ isStale: true })
  })

  test("counts received bytes, but like git's own requests nothing else", async () => {
    const observer = { sending: vi.fn(), responded: vi.fn(), received: vi.fn(), retried: vi.fn() }
    await (await openFetcher({ observer })).withoutGit()
    const called = Object.entries(observer).filter(([, method]) => method.mock.calls.length > 0)
    expect(called.map(([name]) => name)).toEqual(['received'])
  })

  test.for<[string, FaultBehavior]>([
    ['a redirect', { redirect: `https://${REGISTRY_HOST}/git/acme/new.git/info/refs?service=git-upload-pack` }],
    ['status 400', { status: 400 }],
    ['status 401', { status: 401 }],
    ['status 503', { status: 503 }],
    ['a list with the media type of a web page', { headers: { 'Content-Type': 'text/html' } }],
    ['a list that ends early', { shortChunked: 0.9 }],
    ['a broken connection', { drop: true }],
    ['a host that hangs', { hang: true }],
  ])('gives up after one request for %s', async ([, behavior]) => {
    injectFault(behavior)
    const { withoutGit } = await openFetcher({ retries: 3, hosts: new Map([[REGISTRY_HOST, { token: 'planted' }]]) })
    expect(await withoutGit()).toBeUndefined()
    expect(testbed.origin.requests).toHaveLength(1)
  })

  test('pauses git too if the host limits the request', async () => {
    injectFault({ status: 429, headers: { 'retry-after': '300' } })
    const { withGit, withoutGit } = await openFetcher()
    expect(await withoutGit()).toBeUndefined()
    await expect(withGit()).rejects.toMatchObject({ code: 'UPSTREAM_RATE_LIMITED' })
    expect(testbed.origin.requests).toHaveLength(1)
  })

  test('sends nothing until a pause that git has started is over', async () => {
    vi.useFakeTimers({ toFake: ['Date'] })
    const paused = new AbortController()
    const observer = { sending: vi.fn(), responded: vi.fn(), received: vi.fn(), retried: () => paused.abort() }
    const { withGit, withoutGit } = await openFetcher({ observer })
    using _limit = testbed.origin.fault({ kind: 'git', times: 1 }, { status: 429 })
    await expect(withGit(paused.signal)).rejects.toThrow()
    expect(await withoutGit()).toBeUndefined()
    expect(testbed.origin.requests).toHaveLength(1)
    vi.advanceTimersByTime(1_000)
    expect(await withoutGit()).toBeDefined()
  })
})
