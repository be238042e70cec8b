import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { Inventory } from '../../../src/server/cache/inventory/inventory.ts'
import { testInterleavings } from './enumeration.ts'
import { STEPS } from './steps.ts'
import { World } from './world.ts'

describe.each(['provider', 'module'] as const)('a %s', (kind) => {
  describe('of a registry', () => testInterleavings({ kind }, { sampleEvery: 7 }))
  describe('of an in-house origin', () => testInterleavings({ kind, isInHouse: true }, { sampleEvery: 7 }))
})

test('a purge before the inventory is loaded leaves the blob that another item needs', async () => {
  onTestFinished(() => void vi.restoreAllMocks())
  await using world = await World.open({ kind: 'provider' })
  await STEPS.fetch(world.first, world)
  const digest = await STEPS['fetch a twin'](world.first, world)
  vi.spyOn(Inventory.prototype, 'start').mockResolvedValue()
  await world.restart(world.first)
  expect((await STEPS.purge(world.first, world)).removed).toHaveLength(1)
  expect(await world.first.disk.blobs.stat(digest)).toBeDefined()
})
