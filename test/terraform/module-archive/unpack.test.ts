import { execFileSync } from 'node:child_process'
import { mkdir, mkdtemp, readFile, rm, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { zstdCompressSync } from 'node:zlib'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { UnpackSpoolFile } from '../../../src/terraform/module-archive/spool.ts'
import { unpackModuleArchive } from '../../../src/terraform/module-archive/unpack.ts'
import { unpackModuleInWorker } from '../../../src/terraform/module-archive/unpack-thread.ts'
import type { ArchiveFormat } from '../../../src/terraform/protocol/module-source.ts'
import { applyTarDamages, overwrite } from '../../damaged-archives/damage.ts'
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
  const path = join(directory, `archive-${++jobs}`)
  const spoolPath = join(directory, `spool-${jobs}`)
  await writeFile(path, bytes)
  const { entries } = await unpackModuleArchive({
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
  return Object.fromEntries(entries.map((entry) => [entry.path.replace(/^\.\//, ''), contentOf(entry)]))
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
    const tar = applyTarDamages(source.run('tar', '-cf', '-', 'main.tf'), damages)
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
