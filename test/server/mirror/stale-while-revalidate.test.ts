import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { MirrorError } from '../../../src/base/errors.ts'
import { silentLog } from '../../../src/base/log.ts'
import { GitRepositoryService } from '../../../src/server/mirror/repositories/git-repository-service.ts'
import type { RepositoryParts } from '../../../src/server/mirror/repositories/repository-parts.ts'
import {
  RepositoryUpdater,
  type RepositoryUpdaterParts,
} from '../../../src/server/mirror/repositories/repository-updater.ts'
import { ServiceDiscoveryClient } from '../../../src/server/upstream/registry/discovery.ts'
import { parseRepositoryAddress } from '../../../src/terraform/protocol/repository-address.ts'
import { stubOf } from '../../fixtures/stub.ts'
import { MemoryMetadataCache } from '../store/memory/memory-metadata-cache.ts'
import { MemoryOriginClient } from '../upstream/memory-origin-client.ts'
import {
  createProviderTestParts,
  createTestContext,
  flushEventLoop,
  ManualClock,
  testFreshness,
  unrestrictedView,
  widgetProviderAddress,
  widgetV1ReleaseId,
} from './parts-fixture.ts'
import { createAcmeModuleId, createModuleTestParts } from './scripted-module-upstream.ts'
import { originUnreachableError } from './scripted-upstream.ts'

interface Subject {
  /** `get` returns the outcome that a client sees. `query` stands for the request to the origin. */
  open(query: () => Promise<void>): Promise<{ clock: ManualClock; get(): Promise<string> }>
  /** The outcomes that differ from those of a version list. */
  readonly outcomes?: Partial<typeof OUTCOMES>
  readonly graceMs?: number
}

const OUTCOMES = { fresh: 'hit', refreshed: 'miss', stale: 'stale', gone: 'VERSION_NOT_FOUND' }
/** No deadline ends a wait in these tests. */
const createContext = () => createTestContext(600_000)

async function providerParts() {
  const parts = createProviderTestParts()
  await parts.upstream.publish('1.0.0')
  return parts
}

const SUBJECTS: Record<string, Subject> = {
  'a version list': {
    async open(query) {
      const { upstream, providerLists, clock } = await providerParts()
      upstream.beforeVersions = query
      return { clock, get: async () => (await providerLists.list(widgetProviderAddress, createContext())).outcome }
    },
  },
  'a release': {
    async open(query) {
      const { upstream, releases, clock } = await providerParts()
      upstream.beforeRelease = query
      return { clock, get: async () => (await releases.get(widgetV1ReleaseId, createContext())).outcome }
    },
  },
  'the description of a version': {
    async open(query) {
      const { upstream, providers, clock } = await providerParts()
      upstream.details = () => query().then(() => ({}))
      return {
        clock,
        get: async () =>
          (await providers.describeVersion(unrestrictedView, widgetV1ReleaseId, createContext())).outcome,
      }
    },
  },
  'service discovery': {
    outcomes: { fresh: '/v1/', refreshed: '/v1/', stale: '/v1/', gone: '/v1/' },
    async open(query) {
      const [clock, { hostname }] = [new ManualClock(), widgetProviderAddress]
      const client = new MemoryOriginClient().on(`https://${hostname}/.well-known/terraform.json`, () =>
        query().then(
          () => ({ body: { 'providers.v1': '/v1/' } }),
          (error: MirrorError) => (error.is('VERSION_NOT_FOUND') ? { status: 404, body: '' } : Promise.reject(error)),
        ),
      )
      const parts = { hostname, client, overrides: {}, store: new MemoryMetadataCache(), log: silentLog() }
      const discovery = new ServiceDiscoveryClient({ url: undefined, ...parts, ...testFreshness, now: clock.now })
      const request = { signal: createContext().deadline.signal, hops: [] }
      return { clock, get: async () => (await discovery.serviceBase('providers.v1', request)).url.pathname }
    },
  },
  'a module on a branch': {
    outcomes: { refreshed: 'hit', gone: 'stale' },
    async open(query) {
      const { upstream, archives, clock } = createModuleTestParts()
      Object.assign(upstream, { commit: 'a'.repeat(40), moving: true })
      upstream.currentCommit = () => query().then(() => upstream.commit)
      return { clock, get: async () => (await archives.get(createAcmeModuleId('net'), createContext())).outcome }
    },
  },
  'a git repository': {
    outcomes: { refreshed: 'hit', gone: 'stale' },
    graceMs: 15_000,
    async open(query) {
      const clock = new ManualClock()
      const parts = stubOf<RepositoryParts & RepositoryUpdaterParts>({
        gitStore: { has: async () => true, runMaintenance() {} },
        space: { use: (_: unknown, work: () => unknown) => work(), touch() {}, measure() {} },
        source: { fetch: () => query().then(() => ({ moved: [], overruled: [], followed: [] })) },
        sources: { canFetch: () => true, isSealed: () => false },
        onlyCopies: { observeRepository() {} },
        usage: { touch() {} },
        health: { repositoryFetched() {}, repositoryFailed() {} },
        metadata: { get: async () => undefined, set: async () => undefined },
        isAllowed: () => true,
        shutdown: new AbortController().signal,
        now: clock.now,
        log: silentLog(),
      })
      const repositories = new GitRepositoryService({ ...parts, updates: new RepositoryUpdater(parts) })
      return { clock, get: () => repositories.refresh(parseRepositoryAddress('git.example.test', 'acme/net')) }
    },
  },
}

describe.each(Object.entries(SUBJECTS))('caching of %s', (_, subject) => {
  const { graceMs = testFreshness.graceMs } = subject
  const outcomes = { ...OUTCOMES, ...subject.outcomes }
  const query = vi.fn(async (): Promise<void> => undefined)
  let clock: ManualClock
  let get: () => Promise<string>

  beforeEach(async () => {
    query.mockReset()
    ;({ clock, get } = await subject.open(query))
    await get()
    query.mockClear()
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
  })
  afterEach(() => void vi.useRealTimers())

  async function getWithin(ms: number): Promise<string> {
    const outcome = get()
    await flushEventLoop()
    await vi.advanceTimersByTimeAsync(ms)
    return await Promise.race([outcome, flushEventLoop().then(() => 'still waiting')])
  }

  test('fresh data is served without an origin request', async () => {
    expect(await get()).toBe(outcomes.fresh)
    expect(query).not.toHaveBeenCalled()
  })

  test.each([
    ['it has expired', testFreshness.freshForMs],
    ['the clock was set back', -3_600_000],
  ])('cached data is refreshed once for all clients after %s', async (_, ms) => {
    clock.advance(ms)
    query.mockImplementation(flushEventLoop)
    const [first] = await Promise.all([get(), get()])
    expect([first, await get()]).toEqual([outcomes.refreshed, outcomes.fresh])
    expect(query).toHaveBeenCalledOnce()
  })

  test('stale data is served after one grace period if the origin is slow, and the refresh continues', async () => {
    const response = Promise.withResolvers<void>()
    clock.advance(testFreshness.freshForMs)
    query.mockReturnValue(response.promise)
    expect([await getWithin(graceMs), await getWithin(0)]).toEqual([outcomes.stale, outcomes.stale])
    response.resolve()
    await flushEventLoop()
    expect(await get()).toBe(outcomes.fresh)
    expect(query).toHaveBeenCalledOnce()
  })

  test('stale data is served during an outage, and the origin is retried only after a backoff', async () => {
    clock.advance(testFreshness.freshForMs)
    query.mockRejectedValueOnce(originUnreachableError())
    expect([await get(), await get()]).toEqual([outcomes.stale, outcomes.stale])
    expect(query).toHaveBeenCalledOnce()
    clock.advance(testFreshness.backOffMs)
    expect(await get()).toBe(outcomes.refreshed)
    expect(query).toHaveBeenCalledTimes(2)
  })

  test(`expired data ${outcomes.gone === OUTCOMES.gone ? 'is no longer served' : 'is still served'} after a 404 from the origin`, async () => {
    clock.advance(testFreshness.freshForMs)
    query.mockRejectedValue(new MirrorError('VERSION_NOT_FOUND', 'gone', { address: '', version: '' }))
    expect(await get().catch(({ code }) => code)).toBe(outcomes.gone)
  })
})
