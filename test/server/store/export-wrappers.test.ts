import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import { gzipSync, zstdCompressSync } from 'node:zlib'
import { describe, expect, test } from 'vitest'
import { packTar } from '../../../src/base/files/tar.ts'
import { unpackExportArchive } from '../../../src/server/store/disk/export-archive.ts'
import { decompressExport } from '../../../src/server/store/disk/export-wrappers.ts'
import { invalidExportError } from '../../../src/server/store/export-entry.ts'
import { hasPrograms } from '../../prerequisites.ts'

function tarOf(files: Record<string, Buffer>): Promise<Buffer> {
  const entries = Object.entries(files)
  return buffer(packTar(entries.map(([name, bytes]) => ({ name, size: bytes.length, mode: 0o644, content: [bytes] }))))
}

const noise = createHash('shake256', { outputLength: 300_000 }).digest()
const record = { 'records/a/b.json': Buffer.from('1') }
const format = { format: Buffer.from('1\n') }
const small = await tarOf({ ...record, ...format })
/** Has every type of zstd block. */
const large = await tarOf({
  ...record,
  [`blobs/sha256/aa/${'a'.repeat(64)}`]: Buffer.concat([noise, Buffer.alloc(300_000)]),
  ...format,
})

async function* inChunks(file: Buffer, size = 65_536) {
  for (let start = 0; start < file.length; start += size) yield file.subarray(start, start + size)
}

const unpack = (file: Buffer) => Array.fromAsync(unpackExportArchive(inChunks(file)))
const through = (command: string) => execFileSync('sh', ['-c', command], { input: large, maxBuffer: 4 * large.length })

describe.each([
  ['gzip', gzipSync],
  ['zstd', zstdCompressSync],
])('an export that is compressed with %s', (_, compress: (bytes: Buffer) => Buffer) => {
  test.each([1, 7, 65_536])(
    'decompresses an export with several frames and padding, in chunks of %i bytes',
    async (size) => {
      const part = (start: number, end?: number) => compress(small.subarray(start, end))
      const padding = Buffer.alloc(21)
      const file = Buffer.concat([part(0, 100), part(0, 0), part(100, 900), padding, part(900), padding])
      expect(await buffer(decompressExport(inChunks(file, size)))).toEqual(small)
    },
  )

  test('a compressed export is reported as incomplete wherever it is truncated', async () => {
    const file = compress(small)
    for (let length = 4; length < file.length; length++)
      await expect(unpack(file.subarray(0, length)), String(length)).rejects.toThrow('damaged or incomplete')
  })

  test('a compressed export is reported as incomplete if a failed copy replaced its end with zeros', async () => {
    const file = Buffer.concat([compress(large).subarray(0, 200_000), Buffer.alloc(20_000_000)])
    await expect(unpack(file)).rejects.toThrow('damaged or incomplete')
  })

  test('a damaged export yields the entries before the damage, even to a slow reader', async () => {
    const kinds: string[] = []
    const file = Buffer.concat([compress(small), compress(small), compress(small).subarray(0, 12)])
    const read = async () => {
      for await (const { kind } of unpackExportArchive(inChunks(file))) kinds.push(await setTimeout(30, kind))
    }
    await expect(read()).rejects.toThrow('damaged or incomplete')
    expect(kinds).toEqual(['record', 'record'])
  })

  test('decompression passes on the original error of an interrupted upload', async () => {
    const error = invalidExportError('interrupted')
    async function* upload() {
      yield compress(large).subarray(0, 200_000)
      throw error
    }
    await expect(Array.fromAsync(unpackExportArchive(upload()))).rejects.toBe(error)
  })

  test('rejects an export that expands like a decompression bomb', async () => {
    const file = Buffer.concat([compress(small), ...Array(60).fill(compress(Buffer.alloc(2 ** 20)))])
    await expect(unpack(file)).rejects.toThrow('more than 200 times its size')
  })
})

describe.runIf(hasPrograms('zstd', 'pzstd'))('exports processed by real compression and encoding tools', () => {
  test.each(['gzip', 'zstd', 'zstd --long', 'pzstd -q'])(
    'an export piped through %s is decompressed',
    async (command) => {
      expect(large.equals(await buffer(decompressExport(inChunks(through(command)))))).toBe(true)
    },
  )

  test.each([
    ['zstd --long=28', 'zstd -d --long=31'],
    ['gzip | zstd', 'after decompression, it is not a tar file'],
    ['base64', 'Only gzip and zstd'],
    [`printf '\\377\\376'; iconv -f latin1 -t utf-16le`, 'PowerShell'],
  ])('an export piped through %s is rejected with a remedy', async (command, advice) => {
    await expect(unpack(through(command))).rejects.toMatchObject({
      message: expect.stringMatching(new RegExp(`^cannot import this file: .*${advice}`)),
      fields: { subcode: 'FILE_UNSUPPORTED' },
    })
  })
})

test('an export nested in another tar is rejected with advice to extract it', async () => {
  const file = await tarOf({ 'usb/mirror.tar': small })
  await expect(unpack(gzipSync(file))).rejects.toThrow(/"usb\/mirror.tar".*tar -xf/)
})

test('a record may nest as deeply as a response of an origin, but not so deeply that it cannot be stored', async () => {
  const read = async (depth: number, values: number) => {
    const json = `${'['.repeat(depth)}${Array(values).fill(0)}${']'.repeat(depth)}`
    return await unpack(await tarOf({ 'records/a/b.json': Buffer.from(json), ...format }))
  }
  expect(await read(110, 10_000)).toHaveLength(1)
  await expect(read(2_000, 1)).rejects.toMatchObject({ code: 'REQUEST_INVALID' })
  await expect(read(100, 1_000_000)).rejects.toMatchObject({ code: 'REQUEST_INVALID' })
})
