import { setImmediate } from 'node:timers/promises'
import { expect, it, vi } from 'vitest'
import { silentLog } from '../../../../src/base/log.ts'
import { RepositoryDiskSpaceTracker } from '../../../../src/server/mirror/repositories/repository-space.ts'
import type { GitRepositoryStore, StoredGitRepository } from '../../../../src/server/upstream/git-repository-store.ts'
import {
  parseRepositoryAddress,
  type RepositoryAddress,
} from '../../../../src/terraform/protocol/repository-address.ts'

const DAY = 24 * 3_600_000
const address = (name: string): RepositoryAddress => parseRepositoryAddress('git.example.test', `acme/${name}`)

/** Copies by name: their bytes, and when they were last used. */
function createSpace(stored: Record<string, [bytes: number, usedAt: number]>) {
  const all = new Map(
    Object.entries(stored).map(([name, [bytes, usedAt]]): [string, StoredGitRepository] => [
      `acme/${name}`,
      { address: address(name), bytes, usedAt, changedAt: 0 },
    ]),
  )
  const gitStore: Pick<GitRepositoryStore, 'list' | 'touch' | 'delete'> = {
    async *list() {
      yield* all.values()
    },
    touch: async ({ path }) => all.get(path),
    delete: async ({ path }) => void all.delete(path),
  }
  const sums: number[] = []
  const uses = new Map<string, number>()
  const check = vi.fn(async ({ name }: { name: string }) =>
    name.endsWith('/unreadable') ? Promise.reject(new Error(name)) : name.endsWith('/only'),
  )
  const space = new RepositoryDiskSpaceTracker({
    gitStore,
    pins: { isPinned: (name) => name.endsWith('/pinned') },
    onlyCopies: { peek: ({ name }) => (/only|unreadable|slow/.test(name) ? undefined : false), check },
    usage: { of: (name) => ({ lastUsedAt: uses.get(name), hits: 0 }), forget: () => undefined },
    health: { repositoryRemoved: () => undefined },
    observer: { evicted: () => undefined },
    log: silentLog(),
    onChange: (bytes) => sums.push(bytes),
    now: () => 10 * DAY,
  })
  return { space, all, sums, uses, gitStore, check }
}

it('evicts the least recently used git repository first, and reports the remaining disk usage', async () => {
  const { space, all, sums } = createSpace({ new: [100, 9 * DAY], old: [20, DAY], older: [3, 0] })
  await space.load()
  expect(await space.evict({ usedBefore: 3 * DAY })).toBe(3)
  expect(await space.evict({ usedBefore: 3 * DAY })).toBe(20)
  expect(await space.evict({ usedBefore: 3 * DAY })).toBe(0)
  expect([...all.keys()]).toEqual(['acme/new'])
  expect(await space.evict()).toBe(100)
  expect(sums).toEqual([123, 120, 100, 0])
})

it('does not evict a git repository while it is in use, and resets its idle time on access', async () => {
  const { space, uses } = createSpace({ one: [5, 0] })
  await space.load()
  await space.use(address('one'), async () => expect(await space.evict()).toBe(0))
  uses.set('git::https://git.example.test/acme/one', 10 * DAY)
  expect(await space.evict({ usedBefore: 9 * DAY })).toBe(0)
  expect(await space.evict()).toBe(5)
})

it('never evicts a pinned repository', async () => {
  const { space } = createSpace({ pinned: [5, 0], other: [7, DAY] })
  await space.load()
  expect([await space.evict(), await space.evict()]).toEqual([7, 0])
})

it.each(['only', 'unreadable'])('never evicts a repository that is or may be an only copy: %s', async (name) => {
  const { space } = createSpace({ [name]: [5, 0], other: [7, DAY] })
  await space.load()
  expect([await space.evict(), await space.evict()]).toEqual([7, 0])
})

it('does not evict a repository that was fetched while its marks were read', async () => {
  const { space, check } = createSpace({ slow: [5, 0] })
  await space.load()
  check.mockImplementationOnce(() => space.measure(address('slow')).then(() => false))
  expect([await space.evict(), await space.evict()]).toEqual([0, 5])
})

it('two concurrent evictions delete only one git repository', async () => {
  const { space, all } = createSpace({ one: [5, 0], two: [7, DAY] })
  await space.load()
  await Promise.all([space.evict(), space.evict()])
  expect([...all.keys()]).toEqual(['acme/two'])
})

it('a pinned repository is not evicted if it is in use or was fetched since it was listed', async () => {
  const { space } = createSpace({ pinned: [5, 0] })
  const listCopy = async () => (await space.listPinnedCopies(async () => true)).copies[0]
  const listed = await listCopy()
  expect(await space.use(address('pinned'), async () => await listed?.evict())).toBe(0)
  await space.measure(address('pinned'))
  expect(await listed?.evict()).toBe(0)
  expect(await (await listCopy())?.evict()).toBe(5)
})

it('work on a repository waits for an eviction that has already begun', async () => {
  const { space, all, gitStore } = createSpace({ one: [5, 0] })
  gitStore.delete = async ({ path }) => {
    await setImmediate()
    all.delete(path)
  }
  await space.load()
  const evicting = space.evict()
  expect(await space.use(address('one'), async () => all.size)).toBe(0)
  expect(await evicting).toBe(5)
})
