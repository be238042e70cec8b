import { mkdir, readdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pino } from 'pino'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { DiskRecordStore } from '../../../src/server/store/disk/disk-record-store.ts'
import { DurableDirectoryTree } from '../../../src/server/store/disk/durable-directories.ts'
import { createTempDirectory } from './temp-directory.ts'

let directory: Awaited<ReturnType<typeof createTempDirectory>>
let store: DiskRecordStore
let lines: { level: number; msg: string }[]

beforeEach(async () => {
  directory = await createTempDirectory()
  lines = []
  const log = pino({ level: 'trace' }, { write: (line: string) => lines.push(JSON.parse(line)) })
  store = new DiskRecordStore(new DurableDirectoryTree(directory.path), log)
})
afterEach(() => directory[Symbol.asyncDispose]())

test('a record is stored as formatted JSON, at a path that mirrors its key', async () => {
  await store.put(['providers', 'registry.example', 'Acme', '1.0.0-RC1'], { a: 1 })
  const path = join(directory.path, 'records', 'providers', 'registry.example', '%41cme', '1.0.0-%52%431.json')
  expect(await readFile(path, 'utf8')).toBe('{\n  "a": 1\n}\n')
  expect(await readdir(join(directory.path, 'tmp'))).toEqual([])
})

test('record names that differ only in case do not collide on a case-insensitive file system', async () => {
  await store.put(['Rc'], 1)
  await store.put(['rc'], 2)
  const names = (await readdir(join(directory.path, 'records'))).map((name) => name.toLowerCase())
  expect(new Set(names).size).toBe(2)
})

test('a record that is a symbolic link is listed at every level', async () => {
  await store.put(['target'], 1)
  await mkdir(join(directory.path, 'records', 'a'))
  await symlink('../target.json', join(directory.path, 'records', 'a', 'b.json'))
  expect([await store.children([]), await store.children(['a'])]).toEqual([['a', 'target'], ['b']])
})

test('the records in a linked directory are listed, but not a link that leads to none', async () => {
  await store.put(['moved', 'b'], 1)
  await mkdir(join(directory.path, 'records', 'a'))
  for (const [name, target] of Object.entries({ linked: '../moved', file: '../moved/b.json', dangling: 'gone' }))
    await symlink(target, join(directory.path, 'records', 'a', name))
  expect([await store.children([]), await store.children(['a'])]).toEqual([['a', 'moved'], ['linked']])
})

test('a name that ends in .json does not collide with another record', async () => {
  await store.put(['a.json', 'b'], 1)
  await store.put(['a'], 2)
  expect([await store.get(['a.json', 'b']), await store.get(['a'])]).toEqual([1, 2])
})

test.each(['', '{"torn": ', '\0\0\0\0'])(
  'a record with the invalid JSON %j is quarantined and logged, and can be written again',
  async (text) => {
    await store.put(['a', 'b'], 1)
    const path = join(directory.path, 'records', 'a', 'b.json')
    await writeFile(path, text)
    expect(await Promise.all([store.get(['a', 'b']), store.get(['a', 'b'])])).toEqual([undefined, undefined])
    expect(await readFile(join(directory.path, 'quarantine', 'records', 'a', 'b.json'), 'utf8')).toBe(text)
    expect(lines).toEqual([expect.objectContaining({ level: 50, path })])
    expect(await store.children(['a'])).toEqual([])
    await store.put(['a', 'b'], 2)
    expect(await store.get(['a', 'b'])).toBe(2)
  },
)

test('a damaged record that is being replaced is not moved to the quarantine', async () => {
  await store.put(['a'], 1)
  await writeFile(join(directory.path, 'records', 'a.json'), '{')
  const put = store.put(['a'], 2)
  await Promise.all([store.get(['a']), put])
  expect(await store.get(['a'])).toBe(2)
})

test('listing records ignores stray files and empty directories', async () => {
  await store.put(['good'], 1)
  const records = join(directory.path, 'records')
  for (const name of ['.DS_Store', '.good.json.Xy12', 'good.json~', 'UPPER.json', '%zz.json', '.json', '%41%.json']) {
    await writeFile(join(records, name), '1')
  }
  await mkdir(join(records, 'empty', 'deeper'), { recursive: true })
  expect(await store.children([])).toEqual(['good'])
})

test('an unreadable record causes an error instead of counting as missing', async () => {
  await mkdir(join(directory.path, 'records', 'a.json'), { recursive: true })
  await expect(store.get(['a'])).rejects.toMatchObject({ code: 'STORAGE_FAILED' })
})
