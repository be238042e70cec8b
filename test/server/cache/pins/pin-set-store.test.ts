import { beforeEach, expect, it } from 'vitest'
import { PinSetStore } from '../../../../src/server/cache/pins/pin-set-store.ts'
import { captureRejection, createRecordingLog, ManualClock } from '../../mirror/parts-fixture.ts'
import { MemoryRecordStore } from '../../store/memory/memory-record-store.ts'

const AWS = 'registry.terraform.io/hashicorp/aws'
const VPC = 'registry.terraform.io/terraform-aws-modules/vpc/aws'

let records: MemoryRecordStore
let clock: ManualClock
const open = (log = createRecordingLog().log): Promise<PinSetStore> =>
  PinSetStore.open({ records, now: clock.now, log })

beforeEach(() => {
  records = new MemoryRecordStore()
  clock = new ManualClock()
})

it('a pin protects one package, all platforms of a version, or all versions of an address', async () => {
  const sets = await open()
  await sets.put('one', () => ({ items: [`${AWS} 5.100.0 linux_amd64`] }))
  await sets.put('version', () => ({ items: [`${AWS} 4.0.0`] }))
  await sets.put('modules', () => ({ items: [VPC] }))
  expect(sets.isPinned(`${AWS} 5.100.0 linux_amd64`)).toBe(true)
  expect(sets.isPinned(`${AWS} 5.100.0 darwin_arm64`)).toBe(false)
  expect(sets.isPinned(`${AWS} 4.0.0 darwin_arm64`)).toBe(true)
  expect(sets.isPinned(`${AWS} 4.0.0-beta1 darwin_arm64`)).toBe(false)
  expect(sets.isPinned(`${AWS}x 4.0.0 darwin_arm64`)).toBe(false)
  expect(sets.isPinned(`${VPC} 5.1.0`)).toBe(true)
  expect(sets.setsOf(`${VPC} 5.1.0`)).toEqual(['modules'])
})

it('an item in several pin sets stays pinned until it is removed from the last one', async () => {
  const sets = await open()
  await sets.put('b', () => ({ items: [`${AWS} 1.0.0`, AWS] }))
  await sets.put('a', () => ({ items: [AWS, AWS] }))
  const item = `${AWS} 1.0.0 linux_amd64`
  expect(sets.setsOf(item)).toEqual(['a', 'b'])
  await sets.put('b', () => ({ items: [`${AWS} 2.0.0`] }))
  expect(sets.setsOf(item)).toEqual(['a'])
  expect([await sets.delete('a'), await sets.delete('a')]).toEqual([true, false])
  expect(sets.isPinned(item)).toBe(false)
  expect(sets.isPinned(`${AWS} 2.0.0 linux_amd64`)).toBe(true)
})

it('a pin set is normalized and deduplicated, and survives a restart with its update time', async () => {
  const sets = await open()
  const put = await sets.put('ci', () => ({
    items: [`Registry.Terraform.io/HashiCorp/AWS  5.1.0 linux_amd64`, `${AWS} 5.1.0 linux_amd64`],
  }))
  expect(put).toEqual({ name: 'ci', updatedAt: '2026-11-30T12:00:00.000Z', items: [`${AWS} 5.1.0 linux_amd64`] })
  clock.advance(1_000)
  const again = await open()
  expect(again.list()).toEqual([put])
  expect(again.get('ci')).toEqual(put)
  expect(again.isPinned(`${AWS} 5.1.0 linux_amd64`)).toBe(true)
  await again.delete('ci')
  expect((await open()).list()).toEqual([])
})

it.each([
  ['', 'INVALID_ADDRESS'],
  ['hashicorp/aws 1.0.0', 'INVALID_ADDRESS'],
  [`${AWS} latest`, 'INVALID_ADDRESS'],
  [`${AWS} 1.0.0 linux_amd64 more`, 'INVALID_ADDRESS'],
  [`${VPC} 1.0.0 linux_amd64`, 'INVALID_ADDRESS'],
  [`${AWS} 1.0.0 windows`, expect.any(String)],
])('pinning the invalid name %j fails, and leaves the set unchanged', async (item, code) => {
  const sets = await open()
  await sets.put('ci', () => ({ items: [AWS] }))
  expect(await captureRejection(sets.put('ci', () => ({ items: [VPC, item] })))).toMatchObject({ code })
  expect(sets.get('ci')?.items).toEqual([AWS])
})

it('a pin set keeps its previous items if the write fails', async () => {
  const sets = await open()
  await sets.put('ci', () => ({ items: [AWS] }))
  records.put = async () => {
    throw new Error('full')
  }
  await captureRejection(sets.put('ci', () => ({ items: [VPC] })))
  expect(sets.get('ci')?.items).toEqual([AWS])
  expect(sets.isPinned(`${VPC} 1.0.0`)).toBe(false)
})

it('an unreadable pin set is logged, and the other sets are still loaded', async () => {
  await (await open()).put('good', () => ({ items: [AWS] }))
  await records.put(['pins', 'bad'], { format: 2 })
  const { log, lines } = createRecordingLog()
  const sets = await open(log)
  expect(sets.list().map(({ name }) => name)).toEqual(['good'])
  expect(lines).toContainEqual(expect.objectContaining({ level: 'error', set: 'bad' }))
})
