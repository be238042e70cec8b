import { createHash } from 'node:crypto'
import { gunzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { packModuleIntoCacheBlob } from '../../../../src/server/mirror/modules/module-archive.ts'
import type { ModuleFileTree } from '../../../../src/server/upstream/module-upstream.ts'
import { TempSourceDirectory } from '../../../fixtures/temp-source-directory.ts'
import { MemoryBlobStore } from '../../store/memory/memory-blob-store.ts'

const NEVER = new AbortController().signal

function tree(files: Record<string, string>, chunkBytes = 1_000_000): ModuleFileTree {
  return {
    revision: { kind: 'archive', digest: '' },
    notes: [],
    files: new Map(
      Object.entries(files).map(([path, text]) => {
        const bytes = Buffer.from(text)
        return [path, { size: bytes.length, executable: path.endsWith('.sh'), read: () => chunks(bytes, chunkBytes) }]
      }),
    ),
    [Symbol.asyncDispose]: async () => undefined,
  }
}

async function* chunks(bytes: Buffer, length: number): AsyncGenerator<Buffer> {
  for (let start = 0; start < bytes.length; start += length) yield bytes.subarray(start, start + length)
}

async function pack(module: ModuleFileTree) {
  const blobs = new MemoryBlobStore()
  await using blob = await blobs.create()
  const packed = await packModuleIntoCacheBlob(module, blob, NEVER)
  const { digest } = await blob.commit()
  return { packed, digest, bytes: (await blobs.read(digest)) ?? Buffer.alloc(0) }
}

const FILES = {
  'a.tf': 'x'.repeat(200_000),
  'bin/run.sh': '#!/bin/sh\n',
  [`${'d/'.repeat(120)}far.tf`]: 'far',
  'empty.tf': '',
  'ü.tf': 'ü',
}

test('packing the same module files always gives the same archive bytes', async () => {
  const first = await pack(tree(FILES))
  expect((await pack(tree(FILES, 777))).digest).toBe(first.digest)
  // Hard-coded, because clients would notice if a new version of the compressor changed the bytes.
  expect(first.digest).toBe('f21eafd95ba868392d846905490ae748c6652e1ade3d452982e0f6532fc52324')
})

test('tar extracts a packed module with its contents, modes, and long or non-ASCII file names', async () => {
  const { bytes, packed } = await pack(tree(FILES))
  const tar = gunzipSync(bytes)
  expect(packed.tarDigest).toBe(createHash('sha256').update(tar).digest('hex'))
  expect(packed.unpackedBytes).toBe(Object.values(FILES).reduce((sum, text) => sum + Buffer.byteLength(text), 0))
  await using directory = await TempSourceDirectory.create({ 'x.tar.gz': '' })
  const { writeFile, readFile, stat } = await import('node:fs/promises')
  await writeFile(`${directory.path}/x.tar.gz`, bytes)
  directory.run('tar', '-xzf', 'x.tar.gz')
  for (const [path, text] of Object.entries(FILES)) {
    expect(await readFile(`${directory.path}/${path}`, 'utf8')).toBe(text)
    const { mode, mtimeMs } = await stat(`${directory.path}/${path}`)
    expect([mode & 0o777, mtimeMs]).toEqual([path.endsWith('.sh') ? 0o755 : 0o644, 0])
  }
})

test('packing a module fails if a file is unreadable or has the wrong size', async () => {
  const broken = tree({ 'a.tf': 'a', 'b.tf': 'b' })
  const failing = {
    size: 10,
    executable: false,
    read: async function* () {
      yield Buffer.from('12345')
      throw new Error('gone')
    },
  }
  await expect(pack({ ...broken, files: new Map([...broken.files, ['c.tf', failing]]) })).rejects.toThrow('gone')
  const short = { size: 10, executable: false, read: () => chunks(Buffer.from('12345'), 5) }
  await expect(pack({ ...broken, files: new Map([['c.tf', short]]) })).rejects.toThrow()
})

test('packing a module stops when the signal aborts', async () => {
  const blobs = new MemoryBlobStore()
  await using blob = await blobs.create()
  await expect(packModuleIntoCacheBlob(tree(FILES), blob, AbortSignal.abort(new Error('stop')))).rejects.toThrow('stop')
})
