import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { SingleFlight } from '../../../../src/base/concurrency/single-flight.ts'
import { GitRepositoryService } from '../../../../src/server/mirror/repositories/git-repository-service.ts'
import type { RepositoryParts } from '../../../../src/server/mirror/repositories/repository-parts.ts'
import {
  parseRepositoryAddress,
  type RepositoryAddress,
} from '../../../../src/terraform/protocol/repository-address.ts'
import { stubOf } from '../../../fixtures/stub.ts'
import { unrestrictedView } from '../parts-fixture.ts'

const address = parseRepositoryAddress('git.example.test', 'acme/net')
const request = { body: Buffer.from('want 1234'), protocol: 'version=2', signal: new AbortController().signal }

/** A service with one cached repository, whose responses come from `respond`. */
function createRepositories(respond: () => AsyncIterable<Uint8Array>): GitRepositoryService {
  const parts = stubOf<RepositoryParts>({
    gitStore: { has: async () => true, serveUploadPack: async () => respond() },
    space: { use: (_: unknown, work: () => unknown) => work() },
    source: { isLive: false },
    usage: { of: () => ({ hits: 0 }), touch: () => undefined },
    updates: { last: () => undefined },
    isAllowed: () => true,
  })
  return new GitRepositoryService(parts)
}

it('git clients that stop reading their packs do not block other clients', async () => {
  const repositories = createRepositories(async function* () {
    yield Buffer.from('000dpackfile\n')
    yield Buffer.from('0011\x01PACK12345678')
  })
  const stopped = Promise.withResolvers<void>()
  const stuck = Array.from({ length: 20 }, () =>
    repositories.serveUploadPack(unrestrictedView, address, request, async (chunks) => {
      for await (const chunk of chunks) if (chunk.includes(1)) await stopped.promise
    }),
  )
  const read: string[] = []
  await repositories.serveUploadPack(unrestrictedView, address, request, async (chunks) => {
    for await (const chunk of chunks) read.push(String(chunk))
  })
  expect(read).toEqual(['000dpackfile\n', '0011\x01PACK12345678'])
  stopped.resolve()
  await Promise.all(stuck)
})

it('responses are stale for as long as an update outlasts the wait of clients', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const update = Promise.withResolvers<void>()
  const repositories = new GitRepositoryService(
    stubOf<RepositoryParts>({
      gitStore: { has: async () => true, serveUploadPack: async () => [] },
      space: { use: (_: unknown, work: () => unknown) => work(), touch: () => undefined },
      usage: { touch: () => undefined },
      source: {},
      sources: { canFetch: () => true },
      updates: { last: () => undefined, join: () => ({ done: update.promise, ageMs: 0 }) },
      now: Date.now,
    }),
  )
  const send = vi.fn()
  const outcome = repositories.refresh(address)
  await vi.advanceTimersByTimeAsync(15_000)
  await repositories.serveUploadPack(unrestrictedView, address, request, send)
  update.resolve()
  expect([await outcome, send.mock.lastCall?.[1], await repositories.refresh(address)]).toEqual(['stale', true, 'hit'])
})

describe('a git host that usually takes 2 seconds', () => {
  /** Returns a job that needs a repository whose fetch takes `ms`. It yields the outcome and the client's wait. */
  function createJobs(): (name: string, ms?: number) => Promise<string> {
    vi.useFakeTimers()
    onTestFinished(() => void vi.useRealTimers())
    const flights = new SingleFlight<void>()
    let fetchMs = 0
    const fetch = () => new Promise<void>((resolve) => setTimeout(resolve, fetchMs))
    const repositories = new GitRepositoryService(
      stubOf<RepositoryParts>({
        gitStore: { has: async ({ path }: RepositoryAddress) => path !== 'acme/uncached' },
        space: { use: (_: unknown, work: () => unknown) => work(), touch: () => undefined },
        usage: { touch: () => undefined },
        source: {},
        sources: { canFetch: () => true },
        updates: {
          last: () => undefined,
          restore: async () => false,
          join: ({ path }: RepositoryAddress) => flights.run(path, fetch),
        },
        now: () => Date.now(),
      }),
    )
    return async (name, ms = 2_000) => {
      fetchMs = ms
      const start = Date.now()
      const outcome = repositories.refresh(parseRepositoryAddress('git.example.test', `acme/${name}`))
      const result = outcome.then((value) => `${value} after ${Date.now() - start} ms`)
      await vi.advanceTimersByTimeAsync(20_000)
      return await result
    }
  }

  it('delays only one client while it hangs', async () => {
    const job = createJobs()
    expect(await job('first', 600_000)).toBe('stale after 15000 ms')
    expect(await job('second', 600_000)).toBe('stale after 1500 ms')
    expect(await job('first')).toBe('stale after 0 ms')
  })

  it.each([
    ['has ended', 16_000],
    ['continues', 600_000],
  ])('is waited for again after one timely fetch, if an earlier stall %s', async (_, stallMs) => {
    const job = createJobs()
    await job('stalled', stallMs)
    expect([await job('net'), await job('net')]).toEqual(['stale after 1500 ms', 'hit after 2000 ms'])
  })

  it('is still waited for after a slow first clone', async () => {
    const job = createJobs()
    expect([await job('uncached', 19_000), await job('net')]).toEqual(['miss after 19000 ms', 'hit after 2000 ms'])
  })
})

it('at most eight git packs are built concurrently', async () => {
  const made = Promise.withResolvers<void>()
  let making = 0
  const repositories = createRepositories(async function* () {
    making += 1
    await made.promise
    yield Buffer.from('PACK')
  })
  const responses = Array.from({ length: 20 }, () =>
    repositories.serveUploadPack(unrestrictedView, address, request, async (chunks) => {
      for await (const _ of chunks);
    }),
  )
  await expect.poll(() => making).toBe(8)
  made.resolve()
  await Promise.all(responses)
  expect(making).toBe(20)
})

it.each([
  ['packs', 32, request],
  ['lists of refs', 16, { ...request, body: undefined }],
])(
  'slow readers of %s occupy at most %i git processes, and further clients time out with OVERLOADED',
  async (_, limit, sent) => {
    vi.useFakeTimers()
    onTestFinished(() => void vi.useRealTimers())
    let started = 0
    const repositories = createRepositories(async function* () {
      started += 1
      yield Buffer.from('PACK')
    })
    const stopped = Promise.withResolvers<void>()
    const readSlowly = () =>
      repositories.serveUploadPack(unrestrictedView, address, sent, async (chunks) => {
        for await (const _ of chunks) await stopped.promise
      })
    const slow = Array.from({ length: limit }, readSlowly)
    const late = readSlowly().catch((error: unknown) => error)
    await vi.advanceTimersByTimeAsync(60_000)
    expect(await late).toMatchObject({ code: 'OVERLOADED' })
    expect(started).toBe(limit)
    const waiting = readSlowly()
    stopped.resolve()
    await Promise.all([...slow, waiting])
    expect(started).toBe(limit + 1)
  },
)
