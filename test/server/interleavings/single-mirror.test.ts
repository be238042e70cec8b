import { afterEach, describe, expect, test, vi } from 'vitest'
import { CacheInventory } from '../../../src/server/cache/inventory/inventory.ts'
import { defineInterleavingTests } from './enumeration.ts'
import { ORIGIN_HOST } from './origin.ts'
import { INTERLEAVING_STEPS } from './steps.ts'
import { InterleavingEnvironment } from './world.ts'

afterEach(() => void vi.restoreAllMocks())

describe.each(['provider', 'module'] as const)('a %s on a single mirror', (kind) => {
  describe('a registry origin', () => defineInterleavingTests({ kind }, { sampleEvery: 179 }))
  describe('an in-house origin', () => defineInterleavingTests({ kind, isInHouse: true }, { sampleEvery: 179 }))
})

test('a purge before the inventory is loaded leaves the blob that another item needs', async () => {
  await using world = await InterleavingEnvironment.open({ kind: 'provider' })
  await INTERLEAVING_STEPS.fetch(world.first, world)
  const digest = await INTERLEAVING_STEPS['fetch a twin'](world.first, world)
  vi.spyOn(CacheInventory.prototype, 'start').mockResolvedValue()
  await world.restart(world.first)
  expect((await INTERLEAVING_STEPS.purge(world.first, world)).removed).toHaveLength(1)
  expect(await world.first.disk.blobs.stat(digest)).toBeDefined()
})

test.each([
  ['provider', `providers/${ORIGIN_HOST}/acme/widget/versions/1.0.0/archives/linux_amd64`],
  ['module', `modules/${ORIGIN_HOST}/acme/net/aws/1.0.0`],
] as const)('a purge removes a %s that is served from memory although its record is damaged', async (kind, key) => {
  await using world = await InterleavingEnvironment.open({ kind })
  const { disk, mirror } = world.first
  const digest = await INTERLEAVING_STEPS.fetch(world.first, world)
  await disk.records.put(key.split('/'), { format: 1 })
  await INTERLEAVING_STEPS.purge(world.first, world)
  expect([mirror.inventory.all(), await disk.blobs.stat(digest)]).toEqual([[], undefined])
})
