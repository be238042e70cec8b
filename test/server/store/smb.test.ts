import { open, readdir, truncate } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { silentLog } from '../../../src/base/log.ts'
import { openDataDirectory } from '../../../src/server/store/disk/data-directory.ts'
import { DurableDirectoryTree } from '../../../src/server/store/disk/durable-directories.ts'
import { KeyvFileAdapter } from '../../../src/server/store/disk/keyv-file-adapter.ts'
import { openServerStateDirectory } from '../../../src/server/store/disk/state-directory.ts'
import { imitateSmb } from '../../fixtures/smb.ts'
import { createTempDirectory } from './temp-directory.ts'

const log = silentLog()
const BYTES = Buffer.from('an archive')

async function mountShare() {
  const temp = await createTempDirectory()
  const smb = imitateSmb()
  return {
    path: temp.path,
    smb,
    openState: () => openServerStateDirectory({ stateDir: temp.path, log }),
    openData: () => openDataDirectory({ dataDir: temp.path, log }),
    async [Symbol.asyncDispose]() {
      smb[Symbol.dispose]()
      await temp[Symbol.asyncDispose]()
    },
  }
}

describe('a journal on an SMB share', () => {
  test('is trimmed again and again while a search and a log shipper have it open', async () => {
    await using share = await mountShare()
    await using state = await share.openState()
    await using journal = await state.journal('audit')
    for (const entry of [1, 2, 3]) await journal.append(entry)
    await using _shipper = await open(join(share.path, 'journals/audit.ndjson'))
    const searched: unknown[] = []
    for await (const entry of journal.read()) {
      searched.push(entry)
      await journal.retain((kept) => kept !== entry)
      await journal.append(Number(entry) + 3)
    }
    expect(searched).toEqual([1, 2, 3])
    expect(await Array.fromAsync(journal.read())).toEqual([4, 5, 6])
    expect(await readdir(join(share.path, 'journals'))).toEqual(['audit.ndjson'])
  })

  const failures = [0, 1, 2].flatMap((renames) => [true, false].map((restarts) => ({ renames, restarts })))
  test.for(failures)('stays whole if the share fails after $renames renames (restart: $restarts)', async (failure) => {
    await using share = await mountShare()
    await using first = await share.openState()
    await using before = await first.journal('audit')
    await before.append('old')
    share.smb.renamesLeft = failure.renames
    const [replaced] = await Promise.allSettled([before.replace(['new'])])
    share.smb.renamesLeft = Number.POSITIVE_INFINITY
    if (failure.restarts) await first[Symbol.asyncDispose]()
    await using state = failure.restarts ? await share.openState() : first
    if (failure.restarts) expect(await state.journals()).toEqual(['audit'])
    await using after = await state.journal('audit')
    await after.append('next')
    expect(await Array.fromAsync(after.read())).toEqual([replaced.status === 'fulfilled' ? 'new' : 'old', 'next'])
  })
})

describe('a record on an SMB share', () => {
  test.for(['a record', 'metadata'])('is never missing while %s is read and replaced at once', async (kind) => {
    await using share = await mountShare()
    await using data = await share.openData()
    const metadata = new KeyvFileAdapter(new DurableDirectoryTree(share.path))
    const write = (value: number) => (kind === 'metadata' ? metadata.set('a', value) : data.records.put(['a'], value))
    const read = () => (kind === 'metadata' ? metadata.get('a') : data.records.get(['a']))
    let written = 0
    await write(written)
    const keepReading = async () => {
      for (let latest = 0; latest < 10; latest = written) expect(await read()).toBeGreaterThanOrEqual(latest)
    }
    const keepWriting = async () => {
      for (; written < 10; written++) await write(written + 1)
    }
    await Promise.all([keepWriting(), keepReading(), keepReading(), keepReading()])
  })

  test('outlives a write that fails because a backup has it open, unless it is deleted', async () => {
    await using share = await mountShare()
    {
      await using data = await share.openData()
      const failToReplace = async (name: string) => {
        await data.records.put(['pins', name], 'old')
        await using _backup = await open(join(share.path, `records/pins/${name}.json`))
        await expect(data.records.put(['pins', name], 'new')).rejects.toThrow('another program has the file open')
        await expect(data.records.get(['pins', name])).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
      }
      await Promise.all(['kept', 'deleted'].map(failToReplace))
      await data.records.delete(['pins', 'deleted'])
    }
    await using restarted = await share.openData()
    expect(await restarted.records.children([])).toEqual(['pins'])
    expect(await restarted.records.children(['pins'])).toEqual(['kept'])
    expect(await restarted.records.get(['pins', 'kept'])).toBe('new')
    expect(await readdir(join(share.path, 'records/pins'))).toEqual(['kept.json'])
  })
})

describe('a blob on an SMB share', () => {
  test('is stored by several downloads at once', async () => {
    await using share = await mountShare()
    await using data = await share.openData()
    await using opened = new AsyncDisposableStack()
    const downloads = [opened.use(await data.blobs.create()), opened.use(await data.blobs.create())]
    for (const download of downloads) {
      opened.use(download.follow())
      await download.append(BYTES)
    }
    for (const { digest } of await Promise.all(downloads.map((download) => download.commit())))
      expect(await data.blobs.read(digest)).toEqual(BYTES)
  })

  test.for(['purged', 'quarantined', 'cut off'])('is stored again while a client reads the %s copy', async (fate) => {
    await using share = await mountShare()
    await using data = await share.openData()
    const { digest } = await data.blobs.put(BYTES)
    const path = join(share.path, 'blobs/sha256', digest.slice(0, 2), digest)
    await using client = await open(path)
    if (fate === 'purged') await data.blobs.delete(digest)
    if (fate === 'quarantined') await data.blobs.quarantine(digest)
    if (fate === 'cut off') await client.chmod(0o644).then(() => truncate(path, 1))
    await data.blobs.put(BYTES)
    expect(await data.blobs.read(digest)).toEqual(BYTES)
  })
})
