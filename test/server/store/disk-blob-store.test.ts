import { randomBytes } from 'node:crypto'
import { readdirSync } from 'node:fs'
import { chmod, mkdir, readdir, readFile, rm, stat, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { sha256Hex } from '../../../src/server/store/digest.ts'
import { DiskBlobStore } from '../../../src/server/store/disk/disk-blob-store.ts'
import { DurableDirectoryTree } from '../../../src/server/store/disk/durable-directories.ts'
import { createTempDirectory } from './temp-directory.ts'

let directory: Awaited<ReturnType<typeof createTempDirectory>>
let store: DiskBlobStore

beforeEach(async () => {
  directory = await createTempDirectory()
  store = new DiskBlobStore(new DurableDirectoryTree(directory.path))
})
afterEach(() => directory[Symbol.asyncDispose]())

const pathOf = (digest: string): string => join(directory.path, 'blobs', 'sha256', digest.slice(0, 2), digest)

test('a blob is a read-only file named after its digest', async () => {
  const { digest } = await store.put(Buffer.from('hello'))
  expect(await readFile(pathOf(digest), 'utf8')).toBe('hello')
  expect((await stat(pathOf(digest))).mode & 0o777).toBe(0o444)
  expect(await readdir(join(directory.path, 'tmp'))).toEqual([])
})

test('storing a blob replaces an existing file only if that file has the wrong size', async () => {
  const bytes = randomBytes(1000)
  const { digest } = await store.put(bytes)
  await chmod(pathOf(digest), 0o644)
  await truncate(pathOf(digest), 10)
  await store.put(bytes)
  expect((await readFile(pathOf(digest))).equals(bytes)).toBe(true)
  const before = await stat(pathOf(digest))
  await using incoming = await store.create()
  await incoming.append(bytes)
  await incoming.commit()
  expect((await stat(pathOf(digest))).ino).toBe(before.ino)
  expect(await readdir(join(directory.path, 'tmp'))).toEqual([])
})

test('read never returns damaged bytes', async () => {
  const { digest } = await store.put(Buffer.from('hello'))
  await chmod(pathOf(digest), 0o644)
  await writeFile(pathOf(digest), 'hellx')
  expect(await store.read(digest)).toBeUndefined()
  await truncate(pathOf(digest), 0)
  expect(await store.read(digest)).toBeUndefined()
})

test("a blob's fingerprint changes when its file is modified, but not when it is read", async () => {
  const { digest, fingerprint } = await store.put(Buffer.from('hello'))
  await store.read(digest)
  expect((await store.stat(digest))?.fingerprint).toBe(fingerprint)
  await chmod(pathOf(digest), 0o644)
  await writeFile(pathOf(digest), 'hellx')
  expect((await store.stat(digest))?.fingerprint).not.toBe(fingerprint)
})

test('a damaged blob is moved to the quarantine, and replaces an older copy there', async () => {
  const { digest } = await store.put(Buffer.from('bad'))
  await store.quarantine(digest)
  await store.put(Buffer.from('bad'))
  await store.quarantine(digest)
  expect(await readFile(join(directory.path, 'quarantine', digest), 'utf8')).toBe('bad')
})

test('stray files in the blob directory are not listed as blobs', async () => {
  const { digest } = await store.put(Buffer.from('blob'))
  const other = sha256Hex(Buffer.from('elsewhere'))
  await mkdir(join(directory.path, 'blobs', 'sha256', 'zz'), { recursive: true })
  await writeFile(join(directory.path, 'blobs', 'sha256', 'zz', other), 'elsewhere')
  await writeFile(join(directory.path, 'blobs', 'sha256', 'README'), '')
  await writeFile(`${pathOf(digest)}.rsync`, '')
  await mkdir(pathOf(digest).replace(/.$/, digest.endsWith('0') ? '1' : '0'))
  const found: string[] = []
  for await (const blob of store.list()) found.push(blob.digest)
  expect(found).toEqual([digest])
})

test('the blob store recreates directories that another program deleted', async () => {
  const { digest } = await store.put(Buffer.from('one'))
  await rm(join(directory.path, 'blobs'), { recursive: true })
  await rm(join(directory.path, 'tmp'), { recursive: true })
  await store.put(Buffer.from('one'))
  expect(await store.read(digest)).toEqual(Buffer.from('one'))
})

test('a failure to store a blob names the path, and leaves no temporary file', async () => {
  await mkdir(join(directory.path, 'blobs'))
  await writeFile(join(directory.path, 'blobs', 'sha256'), 'a file in the way')
  await expect(store.put(Buffer.from('x'))).rejects.toMatchObject({
    code: 'STORAGE_FAILED',
    message: expect.stringContaining(directory.path),
  })
  expect(await readdir(join(directory.path, 'tmp'))).toEqual([])
})

test('200 rounds of blob reads and writes leak no file descriptors', async () => {
  const stored = await store.put(Buffer.from('held'))
  const open = (): number => readdirSync('/proc/self/fd').length
  const before = open()
  for (let round = 0; round < 200; round += 1) {
    await using incoming = await store.create()
    await incoming.append(Buffer.from(`round ${round % 10}`))
    await using follower = incoming.follow()
    await follower.read(Buffer.alloc(4), 0, 4)
    if (round % 7 === 0) await incoming.restart()
    if (round % 2 === 0) await incoming.commit()
    await using blob = await store.open(stored.digest)
    await blob?.read(Buffer.alloc(4), 0, 4)
    await store.read(stored.digest)
    await store.open('0'.repeat(64))
  }
  expect(open()).toBeLessThanOrEqual(before + 2)
  expect(await readdir(join(directory.path, 'tmp'))).toEqual([])
})

test('memory stays flat while 300 MB are stored', async () => {
  const chunk = randomBytes(64 * 1024)
  await using incoming = await store.create()
  for (let i = 0; i < 160; i += 1) await incoming.append(chunk)
  const before = process.memoryUsage().rss
  let peak = before
  for (let i = 0; i < 4800; i += 1) {
    await incoming.append(chunk)
    if (i % 100 === 0) peak = Math.max(peak, process.memoryUsage().rss)
  }
  expect(incoming.size).toBe(4960 * chunk.length)
  expect((peak - before) / 1e6).toBeLessThan(30)
})
