import { afterEach, describe, expect, test, vi } from 'vitest'
import { Inventory } from '../../../src/server/cache/inventory/inventory.ts'
import { testInterleavings } from './enumeration.ts'
import { HOST } from './origin.ts'
import { STEPS } from './steps.ts'
import { World } from './world.ts'

afterEach(() => void vi.restoreAllMocks())

describe.each(['provider', 'module'] as const)('a %s on a single mirror', (kind) => {
  describe('a registry origin', () => testInterleavings({ kind }, { sampleEvery: 23 }))
  describe('an in-house origin', () => testInterleavings({ kind, isInHouse: true }, { sampleEvery: 23 }))
})

test('a purge before the inventory is loaded leaves the blob that another item needs', async () => {
  await using world = await World.open({ kind: 'provider' })
  await STEPS.fetch(world.first, world)
  const digest = await STEPS['fetch a twin'](world.first, world)
  vi.spyOn(Inventory.prototype, 'start').mockResolvedValue()
  await world.restart(world.first)
  expect((await STEPS.purge(world.first, world)).removed).toHaveLength(1)
  expect(await world.first.disk.blobs.stat(digest)).toBeDefined()
})

test.each([
  ['provider', `providers/${HOST}/acme/widget/versions/1.0.0/archives/linux_amd64`],
  ['module', `modules/${HOST}/acme/net/aws/1.0.0`],
] as const)('a purge removes a %s that is served from memory although its record is damaged', async (kind, key) => {
  await using world = await World.open({ kind })
  const { disk, mirror } = world.first
  const digest = await STEPS.fetch(world.first, world)
  await disk.records.put(key.split('/'), { format: 1 })
  await STEPS.purge(world.first, world)
  expect([mirror.inventory.all(), await disk.blobs.stat(digest)]).toEqual([[], undefined])
})
