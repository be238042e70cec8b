import { existsSync, statSync } from 'node:fs'
import { type FileHandle, mkdtempDisposable, open } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { silentLog } from '../../../src/base/log.ts'
import { sha256Hex } from '../../../src/server/store/digest.ts'
import { type DataDirectory, openDataDirectory } from '../../../src/server/store/disk/data-directory.ts'

const bytes = Buffer.from('what must survive a power failure')
const BLOB = `blobs/sha256/${sha256Hex(bytes).slice(0, 2)}/${sha256Hex(bytes)}`

async function download({ blobs }: DataDirectory): Promise<void> {
  await using incoming = await blobs.create()
  await incoming.append(bytes)
  await incoming.commit()
}

test.each<[string, string, (data: DataDirectory) => Promise<unknown>]>([
  ['an archive', BLOB, download],
  ['a checksum file', BLOB, ({ blobs }) => blobs.put(bytes)],
  ['a record', 'records/a/b.json', ({ records }) => records.put(['a', 'b'], { format: 1 })],
])('%s is written, synced and renamed, and then its directory is synced', async (_, name, store) => {
  await using directory = await mkdtempDisposable(join(tmpdir(), 'test-durability-'))
  await using data = await openDataDirectory({ dataDir: directory.path, log: silentLog() })
  await using anyHandle = await open(directory.path)
  const path = join(directory.path, name)
  const synced: { ino: number; size: number; isRenamed: boolean }[] = []
  using _sync = vi.spyOn(Object.getPrototypeOf(anyHandle) as FileHandle, 'sync').mockImplementation(async function (
    this: FileHandle,
  ) {
    const { ino, size } = await this.stat()
    synced.push({ ino, size, isRenamed: existsSync(path) })
  })

  await store(data)

  const { ino, size } = statSync(path)
  expect(synced).toContainEqual({ ino, size, isRenamed: false })
  expect(synced).toContainEqual(expect.objectContaining({ ino: statSync(dirname(path)).ino, isRenamed: true }))
})
