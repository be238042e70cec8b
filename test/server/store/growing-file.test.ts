import { expect, test, vi } from 'vitest'
import { DurableDirectoryTree } from '../../../src/server/store/disk/durable-directories.ts'
import { GrowingFile } from '../../../src/server/store/disk/growing-file.ts'
import { TempFile } from '../../../src/server/store/disk/temp-file.ts'
import { createTempDirectory } from './temp-directory.ts'

const MIB = 1024 * 1024

/** The disk reports a delayed write error only once, to the next sync. An early sync must not lose that error. */
test.each(['sync', 'write'] as const)(
  'a disk error in a background %s is thrown, and the file is not committed',
  async (step) => {
    await using directory = await createTempDirectory()
    await using file = await GrowingFile.open(new DurableDirectoryTree(directory.path))
    using spy = vi.spyOn(TempFile.prototype, step).mockRejectedValueOnce(new Error('EIO'))
    const fill = async (): Promise<void> => {
      for (let block = 0; block < 18; block++) await file.append(Buffer.alloc(MIB, block))
      await file.publish(`${directory.path}/blobs/whole`, 0o444)
    }
    await expect(fill()).rejects.toThrow('EIO')
    expect(spy).toHaveBeenCalled()
    await expect(file.publish(`${directory.path}/blobs/whole`, 0o444)).rejects.toThrow()
  },
)

test('a large file is synced while it grows, one sync at a time', async () => {
  await using directory = await createTempDirectory()
  await using first = await GrowingFile.open(new DurableDirectoryTree(directory.path))
  await using second = await GrowingFile.open(new DurableDirectoryTree(directory.path))
  let running = 0
  let most = 0
  let syncs = 0
  using _ = vi.spyOn(TempFile.prototype, 'sync').mockImplementation(async () => {
    most = Math.max(most, ++running)
    syncs++
    await new Promise((resolve) => setTimeout(resolve, 1))
    running--
  })
  for (let block = 0; block < 40; block++) {
    await Promise.all([first, second].map((file) => file.append(Buffer.alloc(MIB))))
  }
  for (const file of [first, second]) await file.publish(`${directory.path}/blobs/${file === first}`, 0o444)
  expect(most).toBe(1)
  expect(syncs).toBeGreaterThan(1)
})
