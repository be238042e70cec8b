import { mkdir, readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { DiskSpaceLedger } from '../../../../src/server/cache/space/space-ledger.ts'
import { DiskSpaceTrackingTempWorkspaces } from '../../../../src/server/cache/space/space-tracking-workspaces.ts'
import { DiskTempWorkspaceFactory } from '../../../../src/server/store/disk/workspaces.ts'
import { captureRejection } from '../../mirror/parts-fixture.ts'
import { createTempDirectory } from '../../store/temp-directory.ts'
import { STUB_LEDGER_PARTS } from '../../stub-parts.ts'

const MB = 1_048_576

function openLedger(maxSize: number): DiskSpaceLedger {
  const ledger = new DiskSpaceLedger({
    ...STUB_LEDGER_PARTS,
    limits: { maxSize, minFree: undefined },
    diskFree: async () => 0,
    shutdown: new AbortController().signal,
    onFailure: (error) => expect.fail(String(error)),
  })
  ledger.setUsed(0, { isWhole: true })
  return ledger
}

it('a temporary workspace counts as reserved disk space until it is deleted', async () => {
  await using directory = await createTempDirectory()
  const ledger = openLedger(100 * MB)
  const workspaces = new DiskSpaceTrackingTempWorkspaces(new DiskTempWorkspaceFactory(directory.path), ledger)
  const workspace = await workspaces.create()
  await workspace.run(() => mkdir(join(workspace.path, 'objects')))
  await writeFile(join(workspace.path, 'spool'), Buffer.alloc(3 * MB, 1))
  await writeFile(join(workspace.path, 'objects', 'pack'), Buffer.alloc(2 * MB, 1))
  await expect.poll(() => ledger.reserved).toBe(5 * MB)
  await workspace[Symbol.asyncDispose]()
  expect(ledger.reserved).toBe(0)
  expect(await readdir(directory.path)).toEqual([])
})

it('a full cache creates no temporary workspace, and leaves no space reserved', async () => {
  await using directory = await createTempDirectory()
  const ledger = openLedger(MB)
  ledger.setUsed(2 * MB, { isWhole: true })
  const workspaces = new DiskSpaceTrackingTempWorkspaces(new DiskTempWorkspaceFactory(directory.path), ledger)
  expect(await captureRejection(workspaces.create())).toMatchObject({ code: 'STORAGE_FULL' })
  expect([ledger.reserved, await readdir(directory.path)]).toEqual([0, []])
})

it('a workspace that stays empty, as while a git host hangs, does not hold up a download at a nearly full cache', async () => {
  await using directory = await createTempDirectory()
  const ledger = openLedger(MB)
  ledger.setUsed(0.9 * MB, { isWhole: true })
  const workspaces = new DiskSpaceTrackingTempWorkspaces(new DiskTempWorkspaceFactory(directory.path), ledger)
  await using _hanging = await workspaces.create()
  using download = await ledger.reserve()
  await download.growTo(MB / 2)
  expect(download.bytes).toBe(MB / 2)
})
