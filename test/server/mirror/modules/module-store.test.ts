import { expect, it } from 'vitest'
import {
  createInventoryFixture,
  createModuleRecord,
  parseTestModuleId,
} from '../../cache/inventory/inventory-fixture.ts'
import { MemoryRecordStore } from '../../store/memory/memory-record-store.ts'
import { withVersionLock } from '../locked-writes.ts'

const VPC = 'acme/vpc/aws 1.0.0'
const { address, version } = parseTestModuleId(VPC)

it('a deleted module version is no longer cached, also after a restart', async () => {
  const records = new MemoryRecordStore()
  const before = createInventoryFixture({ records })
  await before.saveModule(VPC)
  await before.saveModule('acme/vpc/aws 2.0.0')
  await withVersionLock(before.modules, { address, version }, (locked) => locked.deleteItem(''))
  await withVersionLock(before.modules, { address, version }, (locked) => locked.deleteItem(''))
  for (const { modules } of [before, createInventoryFixture({ records })]) {
    expect(await modules.find({ address, version })).toBeUndefined()
    expect(await modules.cachedVersions(address)).toEqual(['2.0.0'])
  }
  expect(before.inventory.count('module')).toBe(1)
})

it('reading a module record during its deletion does not bring it back', async () => {
  const records = new MemoryRecordStore()
  await createInventoryFixture({ records }).saveModule(VPC)
  const { modules } = createInventoryFixture({ records })
  await Promise.all([
    modules.find({ address, version }),
    withVersionLock(modules, { address, version }, (locked) => locked.deleteItem('')),
  ])
  expect(await modules.find({ address, version })).toBeUndefined()
})

it('concurrent saves and deletions of a module record take effect in call order', async () => {
  const records = new MemoryRecordStore()
  const { modules, inventory } = createInventoryFixture({ records })
  const record = createModuleRecord(VPC)
  await Promise.all([
    withVersionLock(modules, { address, version }, (locked) => locked.save(record)),
    withVersionLock(modules, { address, version }, (locked) => locked.deleteItem('')),
    withVersionLock(modules, { address, version }, (locked) => locked.save(record)),
  ])
  expect(await modules.find({ address, version })).toEqual(record)
  expect(inventory.count('module')).toBe(1)
})

it('lists the recorded modules, and ignores records with invalid addresses', async () => {
  const { modules, records, saveModule } = createInventoryFixture()
  await saveModule(VPC)
  await saveModule('acme/Other/gcp 1.0.0')
  await records.put(['modules', 'registry.example.test', 'acme', '-bad-', 'aws', '1.0.0'], 1)
  expect((await Array.fromAsync(modules.modules())).map(({ name }) => name).sort()).toEqual(['Other', 'vpc'])
})
