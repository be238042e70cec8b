import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { silentLog } from '../../../../src/base/log.ts'
import {
  RepositoryUpdater,
  type RepositoryUpdaterParts,
} from '../../../../src/server/mirror/repositories/repository-updater.ts'
import {
  parseRepositoryAddress,
  type RepositoryAddress,
} from '../../../../src/terraform/protocol/repository-address.ts'
import { stubOf } from '../../../fixtures/stub.ts'

const net = parseRepositoryAddress('git.example.test', 'acme/net')
const dns = parseRepositoryAddress('git.example.test', 'acme/dns')

/** `onChange` runs in place of every change to a repository. */
function createUpdater(
  onChange: (address: RepositoryAddress) => Promise<void>,
  isCached: (address: RepositoryAddress) => boolean,
): RepositoryUpdater {
  const change = async (address: RepositoryAddress) => {
    await onChange(address)
    return { moved: [], overruled: [], followed: [] }
  }
  return new RepositoryUpdater(
    stubOf<RepositoryUpdaterParts>({
      gitStore: { has: async (address: RepositoryAddress) => isCached(address), delete: change, runMaintenance() {} },
      space: { use: (_: unknown, work: () => unknown) => work(), measure() {} },
      source: { fetch: change, import: change, purge: change, restore: change, publish: change, sync: change },
      health: { repositoryFetched() {} },
      sources: { isSealed: () => false },
      onlyCopies: { observeRepository() {} },
      metadata: { get: async () => undefined, set: async () => undefined },
      isAllowed: () => true,
      shutdown: new AbortController().signal,
      now: Date.now,
      log: silentLog(),
    }),
  )
}

test.each<[string, (updater: RepositoryUpdater, address: RepositoryAddress) => Promise<unknown>]>([
  ['fetch', (updater, address) => updater.fetch(address, { by: 'operator' })],
  ['import', (updater, address) => updater.import(address, stubOf({}))],
  ['purge', (updater, address) => updater.purge(address, { forget: true })],
  ['repair', (updater, address) => updater.repair(address)],
  ['restore', (updater, address) => updater.restore(address)],
  ['publish', (updater, address) => updater.publish(address)],
  ['sync', (updater, address) => updater.sync(address)],
])('%s waits for a running fetch of the same git repository, but not of another', async (_, start) => {
  const started: RepositoryAddress[] = []
  const finish = Promise.withResolvers<void>()
  const change = async (address: RepositoryAddress) => {
    started.push(address)
    await finish.promise
  }
  const updater = createUpdater(change, () => true)
  const fetching = updater.fetch(net, { by: 'client' })
  // Nothing here does I/O, so whatever can start has started after one turn of the event loop.
  await setImmediate()
  const others = [start(updater, net), start(updater, dns)]
  await setImmediate()
  expect(started.splice(0)).toEqual([net, dns])
  finish.resolve()
  await Promise.all([fetching, ...others])
  expect(started).toContain(net)
})

test('a hanging git host gets eight clones and eight updates, and delays no other host and no restore', async () => {
  const started: RepositoryAddress[] = []
  const finish = Promise.withResolvers<void>()
  const change = async (address: RepositoryAddress) => {
    started.push(address)
    await finish.promise
  }
  const updater = createUpdater(change, ({ path }) => path.startsWith('cached/'))
  const atHangingHost = (path: string) => parseRepositoryAddress('hanging.example.test', path)
  for (let count = 0; count < 20; count++) {
    updater.join(atHangingHost(`new/net${count}`))
    updater.join(atHangingHost(`cached/net${count}`))
  }
  await setImmediate()
  expect(started.splice(0)).toHaveLength(16)

  const cached = parseRepositoryAddress(net.host, 'cached/net')
  const inBucket = atHangingHost('shared/net')
  updater.join(net)
  updater.join(cached)
  void updater.restore(inBucket)
  await setImmediate()
  expect(new Set(started)).toEqual(new Set([net, cached, inBucket]))
  finish.resolve()
  await updater.idle()
})

test.each<[string, string, (updater: RepositoryUpdater, address: RepositoryAddress) => unknown]>([
  ['clones a new repository', 'new', (updater, address) => updater.join(address)],
  ["needs a job's queued clone", 'job11', (updater, address) => updater.join(address)],
  ["looks in the bucket behind a job's queued clone", 'job11', (updater, address) => updater.restore(address)],
])('a client that %s goes before the other clones of jobs', async (_, wanted, request) => {
  const started: string[] = []
  const [first, rest] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  const change = ({ path }: RepositoryAddress) => (started.push(path) === 1 ? first : rest).promise
  const updater = createUpdater(change, () => false)
  const addressOf = (name: string) => parseRepositoryAddress(net.host, `acme/${name}`)
  for (let count = 0; count < 12; count++) void updater.fetch(addressOf(`job${count}`), { by: 'operator' })
  await setImmediate()
  request(updater, addressOf(wanted))
  await setImmediate()
  first.resolve()
  await setImmediate()
  expect(started.slice(8)).toEqual([`acme/${wanted}`])
  rest.resolve()
  await updater.idle()
})

test.each([true, false])(
  'a repeated import counts as done only if its repository is included: %s',
  async (isIncluded) => {
    const updater = new RepositoryUpdater(
      stubOf<RepositoryUpdaterParts>({
        gitStore: { repeatImport: async () => true },
        space: { use: (_: unknown, work: () => unknown) => work(), measure() {} },
        source: {},
        isAllowed: () => isIncluded,
        shutdown: new AbortController().signal,
      }),
    )
    expect(await updater.repeatImport(net, stubOf({}))).toBe(isIncluded)
  },
)
