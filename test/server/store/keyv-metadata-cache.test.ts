import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pino } from 'pino'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { DurableDirectoryTree } from '../../../src/server/store/disk/durable-directories.ts'
import { KeyvFileAdapter } from '../../../src/server/store/disk/keyv-file-adapter.ts'
import { KeyvMetadataCache } from '../../../src/server/store/keyv-metadata-cache.ts'
import { createTempDirectory } from './temp-directory.ts'

let directory: Awaited<ReturnType<typeof createTempDirectory>>
let lines: { level: number; msg: string; failures: number }[]

beforeEach(async () => {
  directory = await createTempDirectory()
  lines = []
})
afterEach(() => directory[Symbol.asyncDispose]())

function openCache(maxCharacters?: number): KeyvMetadataCache {
  const log = pino({ level: 'trace' }, { write: (line: string) => lines.push(JSON.parse(line)) })
  const store = new KeyvFileAdapter(new DurableDirectoryTree(directory.path))
  return new KeyvMetadataCache({ store, log, ...(maxCharacters === undefined ? {} : { maxCharacters }) })
}

async function entryFile(): Promise<string> {
  const names = await readdir(join(directory.path, 'metadata'), { recursive: true })
  return join(directory.path, 'metadata', names.find((name) => name.endsWith('.json')) ?? 'none')
}

test('metadata cache entries are stored as JSON files, and survive a restart', async () => {
  await openCache().set('key', { versions: ['1.0.0'] })
  expect(await openCache().get('key')).toEqual({ versions: ['1.0.0'] })
  expect(JSON.parse(await readFile(await entryFile(), 'utf8'))).toEqual({
    key: 'key',
    value: { value: { versions: ['1.0.0'] } },
  })
  expect(await readdir(join(directory.path, 'tmp'))).toEqual([])
})

test('a recently used entry is served from memory, even if its file is deleted', async () => {
  const cache = openCache()
  await cache.set('key', 1)
  await rm(join(directory.path, 'metadata'), { recursive: true })
  expect(await cache.get('key')).toBe(1)
  expect(await openCache().get('key')).toBeUndefined()
})

test.each(['', '{"key"', 'null', '{"key":"other","value":{"value":1}}', '{"key":"key"}'])(
  'an invalid cache file with %j counts as a miss, and logs nothing',
  async (text) => {
    await openCache().set('key', 1)
    await writeFile(await entryFile(), text)
    const cache = openCache()
    expect(await cache.get('key')).toBeUndefined()
    expect(lines).toEqual([])
    await cache.set('key', 2)
    expect(await openCache().get('key')).toBe(2)
  },
)

test('a failing store counts as a miss, is logged once, and recent entries stay in memory', async () => {
  await writeFile(join(directory.path, 'metadata'), 'a file in the way')
  const cache = openCache()
  for (let i = 0; i < 20; i += 1) await cache.set(`key ${i}`, i)
  expect(await cache.get('key 7')).toBe(7)
  expect(await cache.get('unknown')).toBeUndefined()
  await cache.delete('key 7')
  expect(await cache.get('key 7')).toBeUndefined()
  expect(lines).toEqual([expect.objectContaining({ level: 40 })])
})

test('an unreadable cache file counts as a miss, and logs a warning', async () => {
  await openCache().set('key', 1)
  const file = await entryFile()
  await rm(file)
  await mkdir(file)
  expect(await openCache().get('key')).toBeUndefined()
  expect(lines).toEqual([expect.objectContaining({ level: 40 })])
})

test('cached values are deeply frozen, so callers cannot modify them', async () => {
  const cache = openCache()
  await cache.set('key', { list: [{ a: 1 }] })
  for (const value of [await cache.get('key'), await openCache().get('key')]) {
    expect(Object.isFrozen(value)).toBe(true)
    expect(value).toEqual({ list: [{ a: 1 }] })
    expect(() => Object.assign(Object(value).list[0], { a: 2 })).toThrow(TypeError)
  }
})

test('the metadata cache keeps only as many entries in memory as its size limit allows', async () => {
  const cache = openCache(1000)
  for (let i = 0; i < 10; i += 1) await cache.set(`key ${i}`, 'x'.repeat(300))
  await cache.set('large', 'y'.repeat(5000))
  await rm(join(directory.path, 'metadata'), { recursive: true })
  const hot = await Promise.all(Array.from({ length: 10 }, (_, i) => cache.get(`key ${i}`)))
  expect(hot.filter((value) => value !== undefined)).toHaveLength(3)
  expect(await cache.get('large')).toBeUndefined()
})

test('a slow read does not restore a replaced or deleted entry', async () => {
  await openCache().set('key', 'old')
  const cache = openCache()
  const read = cache.get('key')
  await cache.set('key', 'new')
  await read
  expect(await cache.get('key')).toBe('new')
  const other = openCache()
  const second = other.get('key')
  await other.delete('key')
  await second
  expect(await other.get('key')).toBeUndefined()
})

test('a value that cannot be serialized as JSON is not cached', async () => {
  const cache = openCache()
  const circular: { self?: unknown } = {}
  circular.self = circular
  await cache.set('key', circular)
  expect(await cache.get('key')).toBeUndefined()
})
