import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { silentLog } from '../../../src/base/log.ts'
import { openDataDirectory } from '../../../src/server/store/disk/data-directory.ts'
import { openServerStateDirectory } from '../../../src/server/store/disk/state-directory.ts'
import { prefers } from '../../prerequisites.ts'
import { createTempDirectory } from './temp-directory.ts'

/** A file system of 2 MB in memory, unmounted when disposed; undefined where mounting is not permitted. */
async function mountSmall(options = 'size=2m'): Promise<(AsyncDisposable & { path: string }) | undefined> {
  const directory = await createTempDirectory()
  try {
    execFileSync('mount', ['-t', 'tmpfs', '-o', options, 'tmpfs', directory.path], { stdio: 'ignore' })
  } catch {
    await directory[Symbol.asyncDispose]()
    return undefined
  }
  const unmount = async (): Promise<void> => {
    execFileSync('umount', ['-l', directory.path])
    await directory[Symbol.asyncDispose]()
  }
  return { path: directory.path, [Symbol.asyncDispose]: unmount }
}

const probe = await mountSmall()
await probe?.[Symbol.asyncDispose]()
prefers('permission to mount a tmpfs', probe !== undefined)

async function fill(path: string): Promise<void> {
  await writeFile(join(path, 'filler'), randomBytes(3_000_000)).catch(() => undefined)
}

test.skipIf(probe === undefined)(
  'a download that fills the disk fails with STORAGE_FULL, and frees its space immediately',
  async () => {
    await using disk = await mountSmall()
    const dataDir = disk?.path ?? ''
    await using directory = await openDataDirectory({ dataDir, log: silentLog() })
    const stored = await directory.blobs.put(randomBytes(100_000))
    await using incoming = await directory.blobs.create()
    const append = async (): Promise<void> => {
      for (let i = 0; i < 100; i += 1) await incoming.append(randomBytes(64 * 1024))
    }
    await expect(append()).rejects.toMatchObject({
      code: 'STORAGE_FULL',
      message: expect.stringMatching(`^Cannot write ${dataDir}/tmp/.*: the disk is full.$`),
    })
    expect(await readdir(join(dataDir, 'tmp'))).toEqual([])
    await expect(incoming.append(Buffer.from('x'))).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
    await expect(incoming.commit()).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
    expect(await directory.blobs.read(stored.digest)).toHaveLength(100_000)
    await directory.blobs.put(randomBytes(1_000_000))
    await incoming.restart()
    await incoming.append(randomBytes(1000))
    expect(await incoming.commit()).toMatchObject({ size: 1000 })
  },
)

test.skipIf(probe === undefined)(
  'on a full disk, stored blobs stay readable, records stay intact, and a restart works',
  async () => {
    await using disk = await mountSmall()
    const dataDir = disk?.path ?? ''
    {
      await using directory = await openDataDirectory({ dataDir, log: silentLog() })
      const stored = await directory.blobs.put(randomBytes(100_000))
      await directory.records.put(['r'], 'old')
      await directory.metadata.set('key', 'old')
      await fill(dataDir)
      await expect(directory.records.put(['r'], 'x'.repeat(100_000))).rejects.toMatchObject({ code: 'STORAGE_FULL' })
      await expect(directory.blobs.put(randomBytes(100_000))).rejects.toMatchObject({ code: 'STORAGE_FULL' })
      await directory.metadata.set('key', 'new')
      expect(await directory.metadata.get('key')).toBe('new')
      expect(await directory.records.get(['r'])).toBe('old')
      expect(await directory.blobs.read(stored.digest)).toHaveLength(100_000)
      expect(await readdir(join(dataDir, 'tmp'))).toEqual([])
    }
    await using directory = await openDataDirectory({ dataDir, log: silentLog() })
    expect(await directory.records.get(['r'])).toBe('old')
    expect(await directory.metadata.get('key')).toBe('old')
    await directory.records.delete(['r'])
    await rm(join(dataDir, 'filler'))
    await directory.records.put(['r'], 'new')
    expect(await directory.records.get(['r'])).toBe('new')
  },
)

test.skipIf(probe === undefined)(
  'a journal on a full disk rejects entries that do not fit, and stays readable',
  async () => {
    await using disk = await mountSmall()
    const stateDir = disk?.path ?? ''
    await using state = await openServerStateDirectory({ stateDir, log: silentLog(), lockDir: false })
    await using journal = await state.journal('j')
    await journal.append('kept')
    const pad = 'x'.repeat(300_000)
    const fillUp = async (): Promise<void> => {
      for (let n = 0; n < 20; n += 1) await journal.append({ n, pad })
    }
    await expect(fillUp()).rejects.toMatchObject({ code: 'STORAGE_FULL' })
    const stored = await Array.fromAsync(journal.read())
    expect(stored.length).toBeGreaterThan(3)
    expect(stored[0]).toBe('kept')
    await expect(journal.replace(stored)).rejects.toMatchObject({ code: 'STORAGE_FULL' })
    expect(await Array.fromAsync(journal.read())).toEqual(stored)
    expect(await readdir(join(stateDir, 'tmp'))).toEqual([])
    await journal.append('small')
    {
      await using again = await openServerStateDirectory({ stateDir, log: silentLog(), lockDir: false })
      await using same = await again.journal('j')
      expect(await Array.fromAsync(same.read())).toEqual([...stored, 'small'])
    }
  },
)

test.skipIf(probe === undefined)('running out of inodes is reported as STORAGE_FULL', async () => {
  await using disk = await mountSmall('size=2m,nr_inodes=12')
  const dataDir = disk?.path ?? ''
  await using directory = await openDataDirectory({ dataDir, log: silentLog() })
  const fillInodes = async (): Promise<void> => {
    for (let i = 0; i < 20; i += 1) await directory.records.put([`r${i}`], i)
  }
  await expect(fillInodes()).rejects.toMatchObject({ code: 'STORAGE_FULL' })
})

test.skipIf(probe === undefined)(
  'a read-only data directory causes a one-line error with the path, user and mode',
  async () => {
    await using disk = await mountSmall('ro,mode=755')
    const dataDir = disk?.path ?? ''
    await expect(openDataDirectory({ dataDir, log: silentLog() })).rejects.toMatchObject({
      code: 'CONFIGURATION',
      message: expect.stringMatching(
        new RegExp(`^Cannot write data directory ${dataDir} as uid \\d+, mode 0755, .*EROFS.*read-only.*$`),
      ),
    })
    const below = join(dataDir, 'below')
    await expect(openDataDirectory({ dataDir: below, log: silentLog() })).rejects.toMatchObject({
      code: 'CONFIGURATION',
      message: expect.stringMatching(new RegExp(`^Cannot write data directory ${below} .*EROFS.*read-only.*$`)),
    })
  },
)
