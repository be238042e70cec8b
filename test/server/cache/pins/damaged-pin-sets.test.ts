import { mkdir, mkdtemp, readFile, rm, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import { describeDamagedPinSet } from '../../../../src/admin-api/problems.ts'
import { silentLog } from '../../../../src/base/log.ts'
import { PinSetStore } from '../../../../src/server/cache/pins/pin-set-store.ts'
import { cacheFullError } from '../../../../src/server/cache/space/space-errors.ts'
import { toErrorResponse } from '../../../../src/server/http/responses/error-response.ts'
import { openServerStateDirectory } from '../../../../src/server/store/disk/state-directory.ts'
import type { RecordStore } from '../../../../src/server/store/record-store.ts'

const AWS = 'registry.terraform.io/hashicorp/aws'

let records: RecordStore
let directory: string
let file: string
let running: PinSetStore
const open = () => PinSetStore.open({ records, now: Date.now, log: silentLog() })

beforeEach(async () => {
  const stateDir = await mkdtemp(join(tmpdir(), 'test-pins-'))
  const state = await openServerStateDirectory({ stateDir, log: silentLog(), lockDir: false })
  records = state.records
  directory = join(stateDir, 'records/pins')
  file = join(directory, 'ci.json')
  running = await open()
  await running.put('ci', () => ({ items: [AWS] }))
  return async () => {
    await state[Symbol.asyncDispose]()
    await rm(stateDir, { recursive: true })
  }
})

const DAMAGE: [string, () => Promise<void>][] = [
  ['cut short', () => truncate(file, 20)],
  ['empty', () => truncate(file, 0)],
  ['zeroed', () => writeFile(file, Buffer.alloc(100))],
  ['null', () => writeFile(file, 'null')],
  ['of the wrong shape', () => writeFile(file, '{"format":1,"updatedAt":"","items":"all"}')],
  ['the marker of an older release', () => writeFile(file, '{"damaged":true}')],
  // Unlike a mode, this stops root too. The file is sparse.
  ['too large to read', () => truncate(file, 2 ** 31 + 1)],
]

test.each(DAMAGE)('a pin set whose record is %s stays damaged until it is replaced', async (_, damage) => {
  await damage()
  for (let start = 0; start < 3; start++) expect((await open()).damaged).toEqual(['ci'])
  const sets = await open()
  await sets.recheck()
  expect(sets.damaged).toEqual(['ci'])
  await sets.put('ci', () => ({ items: [AWS] }))
  expect([sets.damaged, (await open()).damaged]).toEqual([[], []])
})

test.each(DAMAGE)('a pin set whose record is %s can be deleted', async (_, damage) => {
  await damage()
  const sets = await open()
  expect(await sets.delete('ci')).toBe(true)
  expect([sets.damaged, (await open()).damaged]).toEqual([[], []])
})

test.each(DAMAGE)('a running mirror restores a record that is %s', async (_, damage) => {
  await damage()
  await running.recheck()
  expect((await open()).list()).toEqual(running.list())
  expect(running.isPinned(AWS)).toBe(true)
})

test('a running mirror loads a damaged pin set whose record is restored from a backup', async () => {
  const backup = await readFile(file)
  await truncate(file, 20)
  const sets = await open()
  await writeFile(file, backup)
  await sets.recheck()
  expect([sets.damaged, sets.isPinned(AWS)]).toEqual([[], true])
})

test('files that cannot be pin sets do not stop eviction', async () => {
  await mkdir(join(directory, 'backup'))
  for (const name of ['backup/ci.json', '_notes.json']) await writeFile(join(directory, name), '{}')
  expect((await open()).damaged).toEqual([])
})

test('the status line of a full cache has the damaged pin set and the whole remedy', () => {
  const name = 'platform-team-production'
  const usage = { used: 2e9, reserved: 0, unwritten: 0, free: 0 }
  const error = cacheFullError({ maxSize: 2e9, minFree: 1e9 }, usage, 0, [name])
  expect(toErrorResponse(error, 'id').reasonPhrase).toContain(describeDamagedPinSet(name))
})
