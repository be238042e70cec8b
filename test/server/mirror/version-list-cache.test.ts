import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { MirrorError } from '../../../src/base/errors.ts'
import type { ValueWithCacheOutcome } from '../../../src/server/mirror/request-context.ts'
import { type OriginVersionList, VersionListCache } from '../../../src/server/mirror/version-list-cache.ts'
import { formatProviderAddress, type ProviderAddress } from '../../../src/terraform/protocol/provider-address.ts'
import { MemoryMetadataCache } from '../store/memory/memory-metadata-cache.ts'
import { STUB_SOURCES, STUB_VERSION_LIST_PARTS } from '../stub-parts.ts'
import {
  captureRejection,
  createRecordingLog,
  createTestContext,
  flushEventLoop,
  ManualClock,
  testFreshness,
  widgetProviderAddress,
} from './parts-fixture.ts'
import { hangUntilAborted, originUnreachableError, providerNotFoundError } from './scripted-upstream.ts'

const KEY = 'versions registry.example.test/acme/widget'

/** `copy` identifies the fetch that returned the list. */
interface TestList extends OriginVersionList {
  readonly copy: string
}

type TestLists = VersionListCache<ProviderAddress, TestList>

let clock: ManualClock
let cache: MemoryMetadataCache
let shutdown: AbortController
let fetched: number
let backedOff: [string, number][]
let origin: (signal: AbortSignal) => Promise<string>

beforeEach(() => {
  clock = new ManualClock()
  cache = new MemoryMetadataCache()
  shutdown = new AbortController()
  fetched = 0
  backedOff = []
  origin = async () => `copy ${fetched}`
})

function listOf(copy: string): TestList {
  return { copy, versions: [], problems: [] }
}

function createLists(times: Partial<typeof testFreshness> = {}): TestLists {
  return new VersionListCache<ProviderAddress, TestList>(
    {
      ...STUB_VERSION_LIST_PARTS,
      sources: STUB_SOURCES,
      cache,
      onBackOff: (hostname, untilMs) => void backedOff.push([hostname, untilMs]),
      freshness: () => ({ ...testFreshness, ...times }),
      now: clock.now,
      log: createRecordingLog().log,
      shutdown: shutdown.signal,
    },
    {
      name: 'provider',
      formatAddress: formatProviderAddress,
      onChange: () => undefined,
      parse: (stored) => (isTestList(stored) ? stored : undefined),
      fetch: async (_, { signal }) => {
        fetched += 1
        return listOf(await origin(signal))
      },
    },
  )
}

function isTestList(stored: unknown): stored is TestList {
  return typeof stored === 'object' && stored !== null && 'copy' in stored && typeof stored.copy === 'string'
}

async function get(lists: TestLists, deadlineMs?: number): Promise<ValueWithCacheOutcome<string>> {
  const result = await lists.get(widgetProviderAddress, createTestContext(deadlineMs))
  return { ...result, value: result.value.copy }
}

function goDown(): void {
  origin = async () => {
    throw originUnreachableError()
  }
}

function respondNotFound(): void {
  origin = async () => {
    throw providerNotFoundError(widgetProviderAddress)
  }
}

describe('a fresh version list', () => {
  it('a version list is served from the cache until it expires, also after a restart', async () => {
    const first = createLists()
    expect(await get(first)).toEqual({ value: 'copy 1', outcome: 'miss' })
    clock.advance(testFreshness.freshForMs - 1)
    expect(await get(first)).toMatchObject({ value: 'copy 1', outcome: 'hit' })
    expect(await get(createLists())).toMatchObject({ value: 'copy 1', outcome: 'hit' })
    clock.advance(1)
    expect(await get(first)).toEqual({ value: 'copy 2', outcome: 'miss' })
    expect(fetched).toBe(2)
  })

  it("a version list's age counts from the start of the request, not from the response", async () => {
    origin = async () => {
      clock.advance(testFreshness.freshForMs)
      return 'slow copy'
    }
    const slow = createLists()
    await get(slow)
    origin = async () => 'next copy'
    expect(await get(slow)).toEqual({ value: 'next copy', outcome: 'miss' })
  })

  it('concurrent requests for a version list cause one origin request', async () => {
    const lists = createLists()
    const results = await Promise.all([get(lists), get(lists), get(lists)])
    expect(results.map(({ outcome }) => outcome)).toEqual(['miss', 'coalesced', 'coalesced'])
    expect(fetched).toBe(1)
  })
})

describe('an expired version list', () => {
  it('an expired version list is served stale, with the cause, if the origin is down', async () => {
    const lists = createLists()
    await get(lists)
    clock.advance(testFreshness.freshForMs)
    goDown()
    const stale = { value: 'copy 1', outcome: 'stale', reason: { code: 'UPSTREAM_UNREACHABLE' } }
    expect(await get(lists)).toMatchObject({ ...stale, staleForMs: testFreshness.freshForMs })
    clock.advance(1)
    expect(await get(lists)).toMatchObject({ ...stale, staleForMs: testFreshness.freshForMs + 1 })
  })

  it('a version list is served stale after the grace period if the origin hangs, and the refresh continues', async () => {
    const lists = createLists()
    await get(lists)
    clock.advance(testFreshness.freshForMs)
    const gate = Promise.withResolvers<string>()
    origin = () => gate.promise
    const startedAt = performance.now()
    expect(await get(lists)).toMatchObject({
      value: 'copy 1',
      outcome: 'stale',
      reason: { code: 'UPSTREAM_TIMEOUT', fields: { host: 'registry.example.test' } },
      staleForMs: testFreshness.freshForMs,
    })
    expect(performance.now() - startedAt).toBeGreaterThan(testFreshness.graceMs - 5)
    gate.resolve('late copy')
    await lists.idle()
    expect(await get(lists)).toMatchObject({ value: 'late copy', outcome: 'hit' })
    expect(fetched).toBe(2)
  })

  it('an impatient client gets a list that expired long ago after 3 seconds, while other clients wait', async () => {
    const lists = createLists()
    await get(lists)
    clock.advance(100 * testFreshness.freshForMs)
    const gate = Promise.withResolvers<string>()
    origin = () => gate.promise
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] })
    onTestFinished(() => void vi.useRealTimers())
    const [impatient, patient] = [true, false].map((isImpatient) =>
      lists.get(widgetProviderAddress, { ...createTestContext(600_000), isImpatient }),
    )
    await flushEventLoop()
    await vi.advanceTimersByTimeAsync(3_000)
    gate.resolve('late copy')
    expect([(await impatient)?.value.copy, (await patient)?.value.copy]).toEqual(['copy 1', 'late copy'])
  })

  it('after a failed refresh, a version list is served stale without origin requests during the backoff', async () => {
    const lists = createLists()
    await get(lists)
    clock.advance(testFreshness.freshForMs)
    goDown()
    await get(lists)
    expect(backedOff).toEqual([['registry.example.test', clock.nowMs + testFreshness.backOffMs]])
    clock.advance(testFreshness.backOffMs - 1)
    expect(await get(lists)).toMatchObject({ outcome: 'stale', reason: { code: 'UPSTREAM_UNREACHABLE' } })
    expect(fetched).toBe(2)
    clock.advance(1)
    await get(lists)
    expect(fetched).toBe(3)
  })

  it('a successful fetch of a version list ends the backoff', async () => {
    const lists = createLists({ freshForMs: 1_000 })
    await get(lists)
    clock.advance(1_000)
    goDown()
    expect(await get(lists)).toMatchObject({ outcome: 'stale' })
    origin = async () => `copy ${fetched}`
    await lists.fetch(widgetProviderAddress, createTestContext())
    clock.advance(1_000)
    expect(await get(lists)).toEqual({ value: 'copy 4', outcome: 'miss' })
  })

  it("a version list refresh outlives the client's deadline, and is aborted at shutdown", async () => {
    const lists = createLists()
    await get(lists)
    clock.advance(testFreshness.freshForMs)
    let seen: AbortSignal | undefined
    origin = (signal) => {
      seen = signal
      return hangUntilAborted(signal)
    }
    await get(lists, 5)
    expect(seen?.aborted).toBe(false)
    shutdown.abort()
    expect(seen?.aborted).toBe(true)
    await lists.idle()
  })
})

describe('an uncached version list', () => {
  it('a request for an uncached version list times out, and the next request joins the running fetch', async () => {
    const lists = createLists()
    const gate = Promise.withResolvers<string>()
    origin = () => gate.promise
    expect(await captureRejection(get(lists, 20))).toMatchObject({ code: 'UPSTREAM_TIMEOUT' })
    const next = get(lists)
    gate.resolve('late copy')
    expect(await next).toEqual({ value: 'late copy', outcome: 'coalesced' })
    expect(fetched).toBe(1)
  })

  it('an origin outage is reported to the client, and never cached', async () => {
    const lists = createLists()
    goDown()
    expect(await captureRejection(get(lists))).toMatchObject({ code: 'UPSTREAM_UNREACHABLE' })
    expect(await cache.get(KEY)).toBeUndefined()
    origin = async () => 'back again'
    expect(await get(lists)).toEqual({ value: 'back again', outcome: 'miss' })
  })

  it('an unexpected exception during a version list fetch is rethrown, and not cached', async () => {
    const lists = createLists()
    origin = async () => {
      throw new TypeError('a bug')
    }
    expect(await captureRejection(get(lists))).toBeInstanceOf(TypeError)
    expect(await cache.get(KEY)).toBeUndefined()
  })
})

describe('a 404 from the origin', () => {
  it('a 404 for a version list is cached briefly', async () => {
    const lists = createLists()
    respondNotFound()
    expect(await captureRejection(get(lists))).toMatchObject({ code: 'PROVIDER_NOT_FOUND' })
    clock.advance(testFreshness.notFoundForMs - 1)
    expect(await captureRejection(get(lists))).toMatchObject({
      code: 'PROVIDER_NOT_FOUND',
      message: 'registry.example.test/acme/widget: 404',
      fields: { address: 'registry.example.test/acme/widget', upstreamStatus: 404 },
    })
    expect(fetched).toBe(1)
    clock.advance(1)
    origin = async () => 'published since'
    expect(await get(lists)).toEqual({ value: 'published since', outcome: 'miss' })
    expect(await get(lists)).toMatchObject({ value: 'published since', outcome: 'hit' })
  })

  it.each([
    { code: 'PROVIDER_NOT_FOUND', fields: {}, hadList: false, isStored: false },
    { code: 'NO_PROVIDER_SERVICE', fields: {}, hadList: false, isStored: false },
    { code: 'PROVIDER_NOT_FOUND', fields: {}, hadList: true, isStored: true },
    { code: 'PROVIDER_NOT_FOUND', fields: { isFromParent: true }, hadList: false, isStored: true },
    { code: 'PARENT_DENIED', fields: { isFromParent: true }, hadList: false, isStored: true },
  ] as const)(
    'is stored only if it replaces a list or comes from a parent: %j',
    async ({ code, fields, hadList, isStored }) => {
      const lists = createLists()
      if (hadList) await get(lists)
      origin = () => Promise.reject(new MirrorError(code, 'no', { address: 'acme/widget', ...fields }))
      for (let round = 0; round < 2; round++) {
        clock.advance(testFreshness.freshForMs)
        expect(await captureRejection(get(lists))).toMatchObject({ code })
      }
      if (isStored)
        expect(await createLists().peek(widgetProviderAddress)).toMatchObject({ found: { absent: { code } } })
      else expect(await cache.get(KEY)).toBeUndefined()
    },
  )

  it('a 404 from the origin replaces an expired version list, which is not served stale', async () => {
    const lists = createLists()
    await get(lists)
    clock.advance(testFreshness.freshForMs)
    respondNotFound()
    expect(await captureRejection(get(lists))).toMatchObject({ code: 'PROVIDER_NOT_FOUND' })
    expect(await captureRejection(get(lists))).toMatchObject({ code: 'PROVIDER_NOT_FOUND' })
    expect(fetched).toBe(2)
  })

  it('an expired 404 is not served during a later outage', async () => {
    const lists = createLists()
    respondNotFound()
    await captureRejection(get(lists))
    clock.advance(testFreshness.notFoundForMs)
    goDown()
    expect(await captureRejection(get(lists))).toMatchObject({ code: 'UPSTREAM_UNREACHABLE' })
  })
})

describe('a clock that is set back', () => {
  const year = 365 * 86_400_000

  it('a cached version list expires when the clock is set back', async () => {
    const lists = createLists()
    await get(lists)
    clock.advance(-year)
    expect(await get(lists)).toEqual({ value: 'copy 2', outcome: 'miss' })
    expect(await get(lists)).toMatchObject({ value: 'copy 2', outcome: 'hit' })
  })

  it('a cached 404 expires when the clock is set back', async () => {
    const lists = createLists()
    respondNotFound()
    await captureRejection(get(lists))
    clock.advance(-year)
    origin = async () => 'there'
    expect(await get(lists)).toMatchObject({ value: 'there' })
  })

  it('setting the clock back does not prolong the backoff after an outage', async () => {
    const lists = createLists()
    await get(lists)
    clock.advance(testFreshness.freshForMs)
    goDown()
    await get(lists)
    clock.advance(-year)
    origin = async () => 'back again'
    expect(await get(lists)).toEqual({ value: 'back again', outcome: 'miss' })
  })
})

describe('invalid cache entries', () => {
  const at = new ManualClock().now()
  const foreign: unknown[] = [
    'text',
    null,
    [],
    42,
    {},
    { at },
    { at: 'now', value: listOf('x') },
    { at, value: 42 },
    { at, value: null },
    { at, absent: null },
    { at, absent: 'gone' },
    { at, absent: { code: 'UPSTREAM_UNREACHABLE', message: 'an outage is no absence', fields: {} } },
    { at, absent: { code: 'PROVIDER_NOT_FOUND' } },
    { at, absent: { code: 7, message: 'x' } },
    { at: null, value: listOf('x') },
  ]
  it.each(foreign.map((content) => ({ content })))(
    'an invalid cached version list is treated as a miss: $content',
    async ({ content }) => {
      await cache.set(KEY, content)
      expect(await get(createLists())).toEqual({ value: 'copy 1', outcome: 'miss' })
    },
  )
})

it("each provider's version list is cached separately", async () => {
  const lists = createLists()
  await get(lists)
  expect(await cache.get(KEY)).toEqual({ at: clock.now(), value: listOf('copy 1') })
  const other = { ...widgetProviderAddress, type: 'other' }
  expect(await lists.get(other, createTestContext())).toEqual({ value: listOf('copy 2'), outcome: 'miss' })
})
