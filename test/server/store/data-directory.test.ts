import { randomUUID } from 'node:crypto'
import { chmod, mkdir, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { silentLog } from '../../../src/base/log.ts'
import { type DataDirectory, openDataDirectory } from '../../../src/server/store/disk/data-directory.ts'
import { plantForeignFiles } from '../../fixtures/foreign-files.ts'
import { createTempDirectory } from './temp-directory.ts'

let temp: Awaited<ReturnType<typeof createTempDirectory>>
let dataDir: string

beforeEach(async () => {
  temp = await createTempDirectory()
  dataDir = join(temp.path, 'deep', 'data')
})
afterEach(() => temp[Symbol.asyncDispose]())

const openIt = (): Promise<DataDirectory> => openDataDirectory({ dataDir, log: silentLog() })

test('a new data directory gets a format file, and only its user and group can read its contents', async () => {
  {
    await using directory = await openIt()
    expect(directory.dataDir).toBe(dataDir)
    expect((await readdir(dataDir)).sort()).toEqual(
      ['blobs', 'format', 'lock', 'metadata', 'quarantine', 'records', 'tmp'].sort(),
    )
    expect(await readFile(join(dataDir, 'format'), 'utf8')).toBe('1\n')
    const mode = async (name: string) => (await stat(join(dataDir, name))).mode & 0o777
    for (const name of ['tmp', 'blobs', 'records']) expect(await mode(name)).toBe(0o750)
    // Anyone can traverse the directory to reach the certificates for clients.
    expect(await mode('.')).toBe(0o751)
  }
  expect(await readdir(dataDir)).not.toContain('lock')
})

test("the data directory reports the quarantine's size and the free disk space", async () => {
  await using directory = await openIt()
  expect(await directory.measureQuarantine()).toEqual({ files: 0, bytes: 0 })
  const { digest } = await directory.blobs.put(Buffer.from('bytes'))
  await directory.blobs.quarantine(digest)
  await mkdir(join(dataDir, 'quarantine', 'records', 'a'), { recursive: true })
  await writeFile(join(dataDir, 'quarantine', 'records', 'a', 'b.json'), 'four')
  expect(await directory.measureQuarantine()).toEqual({ files: 2, bytes: 9 })
  expect(await directory.freeBytes()).toBeGreaterThan(0)
})

test('a journal is an NDJSON file in the data directory, and is closed with the directory', async () => {
  const directory = await openIt()
  const journal = await directory.openJournal('list')
  await journal.append({ a: 1 })
  expect(await readFile(join(dataDir, 'list.ndjson'), 'utf8')).toBe('{"a":1}\n')
  await directory[Symbol.asyncDispose]()
  await expect(journal.append(2)).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
})

test('blobs, records and metadata survive reopening the data directory', async () => {
  const first = await openIt()
  const { digest } = await first.blobs.put(Buffer.from('bytes'))
  await first.records.put(['a', 'b'], { c: 1 })
  await first.metadata.set('key', 'value')
  await first[Symbol.asyncDispose]()
  await using directory = await openIt()
  expect(await directory.records.get(['a', 'b'])).toEqual({ c: 1 })
  expect(await directory.metadata.get('key')).toBe('value')
  expect(await directory.blobs.read(digest)).toEqual(Buffer.from('bytes'))
})

test.each([
  ['2\n', 'it has format 2', 'Use the newer version'],
  ['0', 'it has format 0', 'Restore it'],
  ['', 'is not a number', 'Restore it'],
  ['one', 'is not a number', 'Restore it'],
])(
  'a data directory whose format file contains %j is rejected with advice, and left unchanged',
  async (text, found, advice) => {
    await mkdir(dataDir, { recursive: true })
    await writeFile(join(dataDir, 'format'), text)
    const failure = await openIt().catch((error: unknown) => error)
    expect(failure).toMatchObject({ code: 'CONFIGURATION', fields: { key: 'dataDir' } })
    expect(String(failure)).toContain(found)
    expect(String(failure)).toContain(advice)
    expect(await readdir(dataDir)).toEqual(['format'])
  },
)

test('opening the data directory deletes the files and workspaces that any release left in tmp', async () => {
  await (await openIt())[Symbol.asyncDispose]()
  await mkdir(join(dataDir, 'tmp', `work-${randomUUID()}`, 'copy'), { recursive: true })
  await writeFile(join(dataDir, 'tmp', randomUUID()), 'x', { mode: 0o444 })
  await using _directory = await openIt()
  expect(await readdir(join(dataDir, 'tmp'))).toEqual([])
})

test.each(['lock', 'reserve', 'inventory.ndjson'])("a new data directory keeps another program's %s", async (name) => {
  const foreign = await plantForeignFiles(dataDir, [name])
  for (let start = 0; start < 2; start++) {
    await using directory = await openIt()
    await using journal = await directory.openJournal('inventory')
    await journal.replace([{ format: 1 }])
    await expect(openIt()).rejects.toThrow('Only one process may write')
  }
  expect(await foreign.findHarmed()).toEqual([])
})

test("a new data directory keeps another program's empty lock, as flock leaves it", async () => {
  await mkdir(dataDir, { recursive: true })
  await writeFile(join(dataDir, 'lock'), '')
  await (await openIt())[Symbol.asyncDispose]()
  expect(await readFile(join(dataDir, 'lock'), 'utf8')).toBe('')
})

test('a data directory that has lost its format file opens with the files that a mirror left', async () => {
  {
    await using directory = await openIt()
    await using journal = await directory.openJournal('inventory')
    await journal.append({ format: 1 })
  }
  await rm(join(dataDir, 'format'))
  await using _directory = await openIt()
  expect(await readdir(dataDir)).toEqual(expect.arrayContaining(['format', 'reserve', 'inventory.ndjson']))
})

test('a file in place of the data directory causes a one-line CONFIGURATION error', async () => {
  await mkdir(join(temp.path, 'deep'))
  for (const path of ['deep/data', 'deep/file']) await writeFile(join(temp.path, path), '')
  await expect(openIt()).rejects.toMatchObject({
    code: 'CONFIGURATION',
    message: expect.stringMatching(/^.*dataDir\.$/),
  })
  const below = openDataDirectory({ dataDir: join(temp.path, 'deep', 'file', 'below'), log: silentLog() })
  await expect(below).rejects.toMatchObject({ code: 'CONFIGURATION' })
})

test('closing the data directory twice is harmless', async () => {
  const directory = await openIt()
  await directory[Symbol.asyncDispose]()
  await directory[Symbol.asyncDispose]()
})

test('startup fails with an explanation if the data directory cannot be created', async () => {
  // The recursive `mkdir` of Node.js hangs on this path.
  await expect(openDataDirectory({ dataDir: '/proc/terramirror/data', log: silentLog() })).rejects.toMatchObject({
    code: 'CONFIGURATION',
    message: expect.stringMatching(
      '^Cannot write data directory /proc/terramirror/data .*, /proc has mode .*: ENOENT. .*',
    ),
  })
})

test('an unwritable data directory causes a one-line error with the path, user and mode', async () => {
  await mkdir(dataDir, { recursive: true, mode: 0o755 })
  // Root may write everywhere.
  const isRoot = process.geteuid?.() === 0
  if (isRoot) {
    await chmod(temp.path, 0o755)
    process.seteuid?.(65_534)
  } else {
    await chmod(dataDir, 0o555)
  }
  const failure = await openIt().catch((error: unknown) => error)
  if (isRoot) process.seteuid?.(0)
  const mode = isRoot ? '0755' : '0555'
  const uid = isRoot ? 65_534 : process.geteuid?.()
  expect(failure).toMatchObject({ code: 'CONFIGURATION', fields: { key: 'dataDir' } })
  expect(String(failure)).toContain(`Cannot write data directory ${dataDir} as uid ${uid}, mode ${mode}, owner `)
  expect(String(failure)).not.toContain('\n')
})
