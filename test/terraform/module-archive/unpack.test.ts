import { execFileSync } from 'node:child_process'
import { mkdir, mkdtemp, readFile, rm, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { gzipSync, zstdCompressSync } from 'node:zlib'
import fc from 'fast-check'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { UnpackSpoolFile } from '../../../src/terraform/module-archive/spool.ts'
import { unpackModuleArchive } from '../../../src/terraform/module-archive/unpack.ts'
import { unpackModuleInWorker } from '../../../src/terraform/module-archive/unpack-thread.ts'
import type { ArchiveFormat } from '../../../src/terraform/protocol/module-source.ts'
import { applyTarDamages, overwrite } from '../../damaged-archives/damage.ts'
import { packSparseTar, type SparseTarFile } from '../../fixtures/sparse-tar.ts'
import { TempSourceDirectory } from '../../fixtures/temp-source-directory.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { makeZip } from '../verify/zip-fixture.ts'

const LIMITS = { unpackedBytes: 200_000_000, files: 1_000 }
const LONG = `${'deep/'.repeat(30)}${'n'.repeat(120)}.tf`
const FILES = {
  'main.tf': 'resource "x" "y" {}\n',
  'bin/run.sh': { run: '#!/bin/sh\n' },
  'modules/a/main.tf': '# a\n',
  'modules/a/link.tf': { link: '../../main.tf' },
  'ünï/ß.tf': '# umlauts\n',
  [LONG]: '# far down\n',
}

let directory: string
let source: TempSourceDirectory

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'terramirror-unpack-'))
  source = await TempSourceDirectory.create(FILES)
})
afterAll(async () => {
  await source[Symbol.asyncDispose]()
  await rm(directory, { recursive: true, force: true })
})

let jobs = 0
async function unpack(bytes: Buffer, options: { limits?: typeof LIMITS; stated?: ArchiveFormat } = {}) {
  return (await unpackWithNotes(bytes, options)).files
}

async function unpackWithNotes(bytes: Buffer, options: { limits?: typeof LIMITS; stated?: ArchiveFormat } = {}) {
  const path = join(directory, `archive-${++jobs}`)
  const spoolPath = join(directory, `spool-${jobs}`)
  await writeFile(path, bytes)
  const { entries, notes } = await unpackModuleArchive({
    path,
    spoolPath,
    declaredFormat: options.stated,
    limits: options.limits ?? LIMITS,
  })
  const spool = await readFile(spoolPath)
  const contentOf = (entry: (typeof entries)[number]) => {
    if (entry.kind === 'link') return { link: entry.target }
    const text = spool.subarray(entry.content.offset, entry.content.offset + entry.size).toString()
    return entry.executable ? { run: text } : text
  }
  const files = Object.fromEntries(entries.map((entry) => [entry.path.replace(/^\.\//, ''), contentOf(entry)]))
  return { files, notes }
}

const tarOf = (format: string, ...options: string[]): Buffer =>
  source.run('tar', `--format=${format}`, '-c', ...options, '-f', '-', '.')

const withArchivers = it.runIf(hasPrograms('bzip2', 'xz', 'python3'))

describe('unpackModuleArchive', () => {
  withArchivers.each([
    ['plain tar', () => tarOf('pax')],
    ['old tar with gnu long names', () => tarOf('gnu')],
    ['tar.gz', () => tarOf('pax', '-z')],
    ['tar.bz2', () => tarOf('pax', '-j')],
    ['tar.xz', () => tarOf('pax', '-J')],
    ['tar.zst', () => zstdCompressSync(tarOf('pax'))],
    ['tar.zst with trailing data', () => Buffer.concat([zstdCompressSync(tarOf('pax')), Buffer.from('signed\n')])],
    ['zip', () => source.run('python3', '-c', ZIP_SCRIPT)],
  ])('detects and unpacks %s, with execute bits, links, and long or non-ASCII names', async (_, make) => {
    expect(await unpack(make())).toEqual(FILES)
  })

  it('reads concatenated gzip members as one, as gzip does', async () => {
    const tar = tarOf('pax')
    const parts = [tar.subarray(0, 5_000), tar.subarray(5_000)].map((part) =>
      execFileSync('gzip', ['-c'], { input: part, maxBuffer: 1e8 }),
    )
    expect(await unpack(Buffer.concat(parts))).toEqual(FILES)
  })

  it.each([
    ['concatenated files', ''],
    ['pzstd, which puts a skippable frame before each', '502a4d180400000001020304'],
  ])('reads all zstd frames of %s', async (_, skippable) => {
    const tar = tarOf('gnu')
    const frames = [tar.subarray(0, 512), tar.subarray(512)].map((part) => zstdCompressSync(part))
    expect(await unpack(Buffer.concat(frames.flatMap((frame) => [Buffer.from(skippable, 'hex'), frame])))).toEqual(
      FILES,
    )
  })

  it('rejects a truncated zstd archive', async () => {
    await expect(unpack(zstdCompressSync(tarOf('pax')).subarray(0, -20))).rejects.toThrow(/damaged/)
  })

  it('reads hard links, and unpacks a pipe as an empty file as clients do', async () => {
    await using linked = await TempSourceDirectory.create({ a: 'one', b: 'x' })
    linked.run('ln', 'a', 'hard')
    expect(await unpack(linked.run('tar', '-c', 'a', 'hard'))).toEqual({ a: 'one', hard: { link: 'a' } })
    linked.run('mkfifo', 'pipe')
    expect(await unpack(linked.run('tar', '-c', 'pipe'))).toEqual({ pipe: '' })
  })

  it('unpacks a volume label as an empty file, as clients do', async () => {
    const files = await unpack(source.run('tar', '-c', '--format=gnu', '--label=release', 'main.tf'))
    expect(files).toEqual({ release: '', 'main.tf': FILES['main.tf'] })
  })

  withArchivers.each(['-z', '-j', '-J'])(
    'rejects a damaged or truncated archive (%s) with a clear error',
    async (compression) => {
      const whole = tarOf('pax', compression)
      await expect(unpack(whole.subarray(0, whole.length >> 1))).rejects.toThrow(/damaged/)
      const flipped = Buffer.from(whole)
      for (let i = 40; i < flipped.length; i += 7) flipped[i] = (flipped[i] ?? 0) ^ 0x55
      await expect(unpack(flipped)).rejects.toMatchObject({ code: 'MODULE_INVALID' })
    },
  )

  withArchivers('rejects a zip with a wrong checksum, as clients do', async () => {
    const zip = source.run('python3', '-c', ZIP_SCRIPT)
    const at = zip.indexOf('# a\n')
    zip[at] = 0x21
    await expect(unpack(zip)).rejects.toThrow(/checksum/)
  })

  it.each([
    ['after its end', []],
    ['as the contents of a link', [overwrite('type', 156, '2'), overwrite('size', 124, '77777777777')]],
  ])('rejects a tar with gigabytes of zeros %s, without reading them all', async (_, damages) => {
    const tar = applyTarDamages(source.run('tar', '-cf', '-', 'modules/a/link.tf'), damages)
    const zeros = zstdCompressSync(Buffer.alloc(1_024 * 1_024))
    const archive = Buffer.concat([zstdCompressSync(tar), ...Array(4_000).fill(zeros)])
    await expect(unpack(archive)).rejects.toThrow('bytes that belong to no file')
  })

  it.each([
    ['tar', async () => tarOf('pax', '-z')],
    ['zip', () => makeZip([['main.tf', '']])],
  ])('does not call a %s damaged if the disk is full', async (_, create) => {
    const diskFull = await writeFile('/dev/full', 'text').catch((error: unknown) => error)
    using _add = vi.spyOn(UnpackSpoolFile.prototype, 'add').mockRejectedValue(diskFull)
    await expect(unpack(await create())).rejects.toMatchObject({ code: 'ENOSPC' })
  })

  it('rejects downloads that are not archives, such as web pages', async () => {
    await expect(unpack(Buffer.from('<!doctype html>'))).rejects.toThrow(/not an archive/)
    await expect(unpack(Buffer.alloc(0))).rejects.toThrow(/not an archive/)
  })

  it("limits an archive's file count, unpacked size and compression ratio", async () => {
    await expect(unpack(tarOf('pax'), { limits: { ...LIMITS, files: 3 } })).rejects.toThrow(/more than 3 files/)
    await expect(unpack(tarOf('pax'), { limits: { ...LIMITS, unpackedBytes: 50 } })).rejects.toThrow(
      /more than 50 bytes/,
    )
    await using zeros = await TempSourceDirectory.create()
    await truncate(join(zeros.path, 'zeros'), 0).catch(() => writeFile(join(zeros.path, 'zeros'), ''))
    await truncate(join(zeros.path, 'zeros'), 51_000_000)
    await expect(unpack(zeros.run('tar', '-cz', 'zeros'))).rejects.toThrow(/200 times/)
  })

  withArchivers('reads several bzip2 streams as one, as pbzip2 writes them', async () => {
    const tar = tarOf('pax')
    const parts = [tar.subarray(0, 5_000), tar.subarray(5_000)].map((part) =>
      execFileSync('bzip2', ['-c'], { input: part, maxBuffer: 1e8 }),
    )
    expect(await unpack(Buffer.concat(parts))).toEqual(FILES)
  })

  withArchivers('rejects a bzip2 bomb without unpacking all of it', async () => {
    await using zeros = await TempSourceDirectory.create({ zeros: '' })
    await truncate(join(zeros.path, 'zeros'), 20_000_000_000)
    const header = zeros.run('sh', '-c', 'tar --format=gnu -c zeros | head -c 512 | bzip2')
    const block = execFileSync('sh', ['-c', 'head -c 40000000 /dev/zero | bzip2'])
    const bomb = Buffer.concat([header, ...Array.from({ length: 500 }, () => block)])
    expect(bomb.length).toBeLessThan(50_000)
    const spent = process.cpuUsage()
    await expect(unpack(bomb, { limits: { ...LIMITS, unpackedBytes: 1_000_000 } })).rejects.toThrow(
      /unpacks to more than/,
    )
    // All 500 blocks would take minutes.
    expect(process.cpuUsage(spent).user / 1e6).toBeLessThan(20)
  })

  it("limits an archive's directories to twice the file limit", async () => {
    const limits = { ...LIMITS, files: 3 }
    await using directories = await TempSourceDirectory.create()
    for (const name of ['a', 'b', 'c', 'd', 'e', 'f', 'g']) await mkdir(join(directories.path, name))
    const tar = (...names: string[]) => directories.run('tar', '-c', ...names)
    expect(await unpack(tar('a', 'b', 'c', 'd', 'e', 'f'), { limits })).toEqual({})
    await expect(unpack(tar('a', 'b', 'c', 'd', 'e', 'f', 'g'), { limits })).rejects.toMatchObject({
      code: 'MODULE_INVALID',
      message: expect.stringContaining('more than 3 files and directories'),
    })
  })
})

describe('the headers of a tar', () => {
  const MAIN = { 'main.tf': FILES['main.tf'] }
  const mainTar = () => source.run('tar', '-cb1', 'main.tf')

  it('may be in the V7 format, which has no signature and marks a directory with a slash', async () => {
    const tar = source.run('tar', '-c', '--format=v7', 'bin', 'main.tf')
    const header = tar.subarray(0, 512).fill(0, 156, 157).fill(' ', 148, 156)
    header.write(`${header.reduce((sum, byte) => sum + byte).toString(8)}\0`, 148)
    for (const archive of [tar, gzipSync(tar)])
      expect(await unpack(archive)).toEqual({ ...MAIN, 'bin/run.sh': FILES['bin/run.sh'] })
  })

  it('may have a checksum of signed bytes', async () => {
    const tar = source.run('tar', '-c', '--format=v7', 'ünï/ß.tf')
    const header = new Int8Array(tar.fill(' ', 148, 156).subarray(0, 512))
    tar.write(`${[...header].reduce((sum, byte) => sum + byte).toString(8)}\0`, 148)
    expect(await unpack(tar)).toEqual({ 'ünï/ß.tf': FILES['ünï/ß.tf'] })
  })

  it('may have a name with a prefix, a binary size, and a name that looks like a signature', async () => {
    const damages = [
      overwrite('name', 0, 'BZh\0'),
      overwrite('prefix', 345, 'a'),
      overwrite('size', 124, `\x80${'\0'.repeat(10)}\x08`),
    ]
    const tar = applyTarDamages(source.run('tar', '-c', '--format=ustar', 'main.tf'), damages)
    expect(await unpack(tar)).toEqual({ 'a/BZh': 'resource' })
  })

  it.each([
    ['a wrong checksum', () => mainTar().fill('x', 0, 1)],
    ['a PAX record of the wrong length', () => tarOf('pax').fill('1', 512, 514)],
    ['an entry after a single block of zeros', () => Buffer.concat([mainTar().subarray(0, -512), mainTar()])],
    ['a file that is cut off', () => mainTar().subarray(0, 520)],
  ])('are damaged with %s', async (_, create) => {
    await expect(unpack(create())).rejects.toThrow('damaged')
  })

  it.each([
    ['another tar', () => tarOf('pax')],
    ['other data', () => Buffer.from('signed\n')],
  ])('end at the end marker, with a note that %s follows', async (_, create) => {
    const tar = Buffer.concat([mainTar(), create()])
    for (const archive of [tar, gzipSync(tar)])
      expect(await unpackWithNotes(archive)).toEqual({ files: MAIN, notes: [expect.stringContaining('end marker')] })
    expect(await unpackWithNotes(Buffer.concat([mainTar(), Buffer.alloc(700)]))).toEqual({ files: MAIN, notes: [] })
  })
})

describe('a sparse file', () => {
  const INTACT: SparseTarFile = { size: 10, ranges: [[2, 3]], data: 'abc' }

  async function packWithGnuTar(...options: string[]): Promise<Buffer> {
    await using holes = await TempSourceDirectory.create({ holes: 'start' })
    await truncate(join(holes.path, 'holes'), 100_000)
    return holes.run('tar', '-c', '--sparse', ...options, 'holes')
  }

  it('gets its name, its bytes and its mode, wherever its holes are', async () => {
    const length = fc.constantFrom(0, 1, 512, 262_143, 262_144)
    const property = fc.asyncProperty(
      fc.array(fc.tuple(length, length), { maxLength: 4 }),
      length,
      async (parts, last) => {
        let text = ''
        const ranges = parts.map(([hole, stored], index): [number, number] => {
          text += '\0'.repeat(hole) + ''.padEnd(stored, `${index}abcdef`)
          return [text.length - stored, stored]
        })
        const tar = await packSparseTar({ size: text.length + last, ranges, data: text.replaceAll('\0', '') })
        const expected = { 'bin/run': { run: text + '\0'.repeat(last) }, 'main.tf': '' }
        expect(isDeepStrictEqual(await unpack(tar), expected)).toBe(true)
      },
    )
    await fc.assert(property, { numRuns: 15, seed: 1 })
  })

  it('may have a map of several blocks', async () => {
    const ranges = Array.from({ length: 300 }, (_, index) => [2 * index, 1] as const)
    const tar = await packSparseTar({ size: 600, ranges, data: 'a'.repeat(300) })
    expect(await unpack(tar)).toMatchObject({ 'bin/run': { run: 'a\0'.repeat(300) } })
  })

  it('is restored from the PAX 1.0 format of GNU tar', async () => {
    expect(await unpack(await packWithGnuTar('--format=pax'))).toEqual({ holes: 'start'.padEnd(100_000, '\0') })
  })

  it.each([
    ['PAX 0.0', () => packWithGnuTar('--format=pax', '--sparse-version=0.0')],
    ['PAX 0.1', () => packWithGnuTar('--format=pax', '--sparse-version=0.1')],
    ['PAX 1.1', () => packSparseTar({ ...INTACT, records: { 'GNU.sparse.minor': '1' } })],
    ['GNU', () => packWithGnuTar('--format=gnu')],
  ])('in the format %s is rejected by name, with a remedy', async (_, create) => {
    await expect(unpack(await create())).rejects.toThrow(/"(holes|bin\/run)" is a sparse file .* without --sparse/)
  })

  it.each([
    [2 ** 60, 'more than 200000000 bytes'],
    [51_000_000, '200 times'],
  ])('of %d bytes is rejected before any hole is written', async (size, reason) => {
    using add = vi.spyOn(UnpackSpoolFile.prototype, 'add')
    await expect(unpack(await packSparseTar({ ...INTACT, size }))).rejects.toThrow(reason)
    expect(add).not.toHaveBeenCalled()
  })

  it('does not raise the limit for bytes that belong to no file with its map', async () => {
    const map = `250000\n${'0\n'.repeat(500_000)}`
    const tar = await packSparseTar({ size: 0, ranges: [], data: '', map })
    await expect(unpack(Buffer.concat([tar, Buffer.alloc(31_500_000)]))).rejects.toThrow('belong to no file')
  })

  it.each<[string, string, Partial<SparseTarFile>]>([
    ['overlapping ranges', 'overlap', { map: '2\n2\n2\n3\n1\n' }],
    ['a range after its end', 'after its end', { size: 4 }],
    ['too little data', 'does not match', { data: 'ab' }],
    ['too much data', 'does not match', { data: 'abcd' }],
    ['a negative offset', 'invalid number', { map: '1\n-1\n3\n' }],
    ['a map that does not end', 'does not end', { map: '2\n2\n3\n' }],
    ['an overlong line in its map', 'does not end', { map: `1\n${'0'.repeat(2_000)}\n3\n` }],
    ['a map of more than 1 MiB', 'does not end', { map: `30000\n${`${'0'.repeat(20)}\n`.repeat(60_000)}`, data: '' }],
    ['no size', 'invalid number', { records: { 'GNU.sparse.realsize': '' } }],
  ])('with %s is damaged', async (_, cause, damage) => {
    await expect(unpack(await packSparseTar({ ...INTACT, ...damage }))).rejects.toMatchObject({
      message: expect.stringContaining('damaged'),
      cause: { message: expect.stringContaining(cause) },
    })
  })
})

describe.each(['gnu', 'pax', 'zip'])('names that are not UTF-8 (%s)', (format) => {
  /** Each file contains its index. `names` are Latin-1. */
  async function unpackNames(...names: string[]) {
    if (format === 'zip') {
      const placeholders = names.map((name, index) => String(index).padEnd(name.length, '~'))
      const zip = await makeZip(placeholders.map((name, index) => [name, String(index)] as const))
      const text = placeholders.reduce(
        (all, name, index) => all.replaceAll(name, names[index] ?? ''),
        zip.toString('latin1'),
      )
      return await unpackWithNotes(Buffer.from(text, 'latin1'))
    }
    await using files = await TempSourceDirectory.create()
    for (const [index, name] of names.entries()) {
      await mkdir(Buffer.from(dirname(join(files.path, name)), 'latin1'), { recursive: true })
      await writeFile(Buffer.from(join(files.path, name), 'latin1'), String(index))
    }
    return await unpackWithNotes(files.run('tar', '-c', `--format=${format}`, '.'))
  }

  it.each([
    [['caf\xe9', 'caf\xe8'], { 'caf%E9': '0', 'caf%E8': '1' }],
    [['\xe9/one', '\xe8/two'], { '%E9/one': '0', '%E8/two': '1' }],
    [['caf\xe9', 'caf\xef\xbf\xbd'], { 'caf%E9': '0', 'caf\ufffd': '1' }],
    [['one/\xe9', 'two/\xe8'], { 'one/\ufffd': '0', 'two/\ufffd': '1' }],
  ])('stay apart, and are percent-encoded only if that needs it: %j', async (names, files) => {
    expect(await unpackNames(...names)).toEqual({ files, notes: [expect.stringContaining('is not UTF-8')] })
  })

  it('are rejected if an encoded name is taken', async () => {
    await expect(unpackNames('caf\xe9', 'caf\xe8', 'caf%E9')).rejects.toThrow('two names would be the same')
  })
})

describe('unpackModuleInWorker', () => {
  it('returns entries and limit errors from the worker thread', async () => {
    const path = join(directory, 'threaded')
    await writeFile(path, tarOf('pax', '-z'))
    const job = { path, declaredFormat: undefined, limits: LIMITS }
    const { entries } = await unpackModuleInWorker(
      { ...job, spoolPath: join(directory, 's1') },
      AbortSignal.timeout(30_000),
    )
    expect(entries.map((entry) => entry.path)).toContain('./bin/run.sh')
    const limits = { ...LIMITS, files: 1 }
    const rejected = unpackModuleInWorker(
      { ...job, limits, spoolPath: join(directory, 's2') },
      AbortSignal.timeout(30_000),
    )
    await expect(rejected).rejects.toThrow(/more than 1 files/)
  })

  withArchivers('stops unpacking immediately when the signal is aborted', async () => {
    const controller = new AbortController()
    const path = join(directory, 'slow')
    await writeFile(path, tarOf('pax', '-j'))
    const job = { path, spoolPath: join(directory, 's3'), declaredFormat: undefined, limits: LIMITS }
    const running = unpackModuleInWorker(job, controller.signal)
    controller.abort(new Error('stop'))
    await expect(running).rejects.toThrow('stop')
  })
})

/** Debian has no `zip` by default; Python writes modes and links into the attributes as `zip -y` does. */
const ZIP_SCRIPT = `
import os, stat, sys, zipfile, io
out = io.BytesIO()
with zipfile.ZipFile(out, 'w') as z:
    for folder, _, names in os.walk('.'):
        z.writestr(zipfile.ZipInfo(folder + '/'), '')
        for name in names:
            path = os.path.join(folder, name)
            mode = os.lstat(path).st_mode
            info = zipfile.ZipInfo(os.path.relpath(path, '.'))
            info.external_attr = mode << 16
            z.writestr(info, os.readlink(path) if stat.S_ISLNK(mode) else open(path, 'rb').read())
sys.stdout.buffer.write(out.getvalue())
`
