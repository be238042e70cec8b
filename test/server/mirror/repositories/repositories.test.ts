import { expect, it, onTestFinished, vi } from 'vitest'
import { Repositories } from '../../../../src/server/mirror/repositories/repositories.ts'
import type { RepositoryParts } from '../../../../src/server/mirror/repositories/repository-parts.ts'
import { parseRepositoryAddress } from '../../../../src/terraform/protocol/repository-address.ts'
import { everything } from '../parts-fixture.ts'

const address = parseRepositoryAddress('git.example.test', 'acme/net')
const request = { body: Buffer.from('want 1234'), protocol: 'version=2', signal: new AbortController().signal }

/** Repositories with one cached copy, which answers as told. */
function createRepositories(answer: () => AsyncIterable<Uint8Array>): Repositories {
  const parts = {
    copies: { has: async () => true, answer: async () => answer() },
    space: { use: (_: unknown, work: () => unknown) => work() },
    source: { isLive: false },
    isAllowed: () => true,
  }
  return new Repositories(parts as unknown as RepositoryParts)
}

it('clients that stop reading their packs keep nobody else waiting', async () => {
  const repositories = createRepositories(async function* () {
    yield Buffer.from('000dpackfile\n')
    yield Buffer.from('0011\x01PACK12345678')
  })
  const stopped = Promise.withResolvers<void>()
  const stuck = Array.from({ length: 20 }, () =>
    repositories.answer(everything, address, request, async (pieces) => {
      for await (const piece of pieces) if (piece.includes(1)) await stopped.promise
    }),
  )
  const read: string[] = []
  await repositories.answer(everything, address, request, async (pieces) => {
    for await (const piece of pieces) read.push(String(piece))
  })
  expect(read).toEqual(['000dpackfile\n', '0011\x01PACK12345678'])
  stopped.resolve()
  await Promise.all(stuck)
})

it('makes no more than eight packs at the same time', async () => {
  const made = Promise.withResolvers<void>()
  let making = 0
  const repositories = createRepositories(async function* () {
    making += 1
    await made.promise
    yield Buffer.from('PACK')
  })
  const answers = Array.from({ length: 20 }, () =>
    repositories.answer(everything, address, request, async (pieces) => {
      for await (const _ of pieces);
    }),
  )
  await expect.poll(() => making).toBe(8)
  made.resolve()
  await Promise.all(answers)
  expect(making).toBe(20)
})

it.each([
  ['packs', 32, request],
  ['lists of refs', 16, { ...request, body: undefined }],
])(
  'slow clients of %s keep at most %i runs of git, and the others wait and then get OVERLOADED',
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
      repositories.answer(everything, address, sent, async (pieces) => {
        for await (const _ of pieces) await stopped.promise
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
