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
    return { moved: [], overruled: [], followed: [] }
  }
  const updater = new RepositoryUpdater(
    stubOf<RepositoryUpdaterParts>({
      gitStore: { has: async () => true, delete: change, runMaintenance() {} },
      space: { use: (_: unknown, work: () => unknown) => work(), measure() {} },
      source: { fetch: change, import: change, purge: change, restore: change, publish: change, sync: change },
      health: { repositoryFetched() {} },
      isAllowed: () => true,
      shutdown: new AbortController().signal,
      now: Date.now,
      log: silentLog(),
    }),
  )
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
