import { createHash } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import { gunzipSync, gzipSync } from 'node:zlib'
import fc from 'fast-check'
import { pack as createPack, type Header } from 'tar-stream'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { isMirrorError } from '../../../src/base/errors.ts'
import { packModuleIntoCacheBlob } from '../../../src/server/mirror/modules/module-archive.ts'
import { DiskTempWorkspaceFactory } from '../../../src/server/store/disk/workspaces.ts'
import { unpackModulePackedByOtherMirror } from '../../../src/server/upstream/module-source/packed-module.ts'
import type { ModuleFileTree } from '../../../src/terraform/module-archive/module-tree.ts'
import { unpackModuleArchive } from '../../../src/terraform/module-archive/unpack.ts'
import * as thread from '../../../src/terraform/module-archive/unpack-thread.ts'
import { TempSourceDirectory } from '../../fixtures/temp-source-directory.ts'
import { RUNS_REPETITIONS } from '../../repetitions.ts'

type Entry = Partial<Header> & { name: string; content: Buffer }

const NEVER = new AbortController().signal
const LIMITS = { downloadBytes: 1e8, unpackedBytes: 1e8, files: 10_000 }
const RUNS = { numRuns: RUNS_REPETITIONS ? 100 : 20 }
const MAIN: Entry = { name: 'main.tf', content: Buffer.from('# main\n') }
const NAMES = [
  'a.tf',
  'B.tf',
  'a-b',
  'a/b.tf',
  'my dir/c',
  'ü.tf',
  '😀',
  'x\\y',
  'n'.repeat(101),
  `${'d/'.repeat(60)}e`,
]
const ODD_NAMES = ['a', 'a.tf', 'a.tf/b', './z', '/z', 'z//y', '.', '../z', 'z\\..\\y', 'z/.git/y', 'z'.repeat(4_097)]

const file = fc.record({
  name: fc.constantFrom(...NAMES),
  mode: fc.constantFrom(0o644, 0o755),
  content: fc.tuple(fc.constantFrom(0, 1, 511, 512, 513, 70_000), fc.string()).map(([size, seed]) => noise(size, seed)),
})
const sortedFiles = fc
  .uniqueArray(file, { minLength: 1, maxLength: 4, selector: ({ name }) => name })
  .map((files) => files.toSorted((a, b) => (a.name < b.name ? -1 : 1)))
const oddity = fc.constantFrom<Partial<Entry>>(
  ...ODD_NAMES.map((name) => ({ name })),
  ...[0o600, 0o744, 0o4755].map((mode) => ({ mode })),
  ...(['symlink', 'link', 'directory', 'fifo'] as const).map((type) => ({ type, linkname: 'a.tf', content: noise(0) })),
  { type: 'contiguous-file' },
  { mtime: new Date(1_000) },
  { uid: 1 },
  { uname: 'root' },
  { pax: { 'GNU.sparse.name': 'other.tf' } },
)
const damage = fc.tuple(fc.nat(), fc.integer({ min: 1, max: 255 })).chain(([position, bits]) =>
  fc.constantFrom<(bytes: Buffer) => Uint8Array>(
    (bytes) => bytes.map((byte, index) => (index === position % bytes.length ? byte ^ bits : byte)),
    (bytes) => bytes.subarray(0, position % bytes.length),
    (bytes) => Buffer.concat([bytes, noise(bits)]),
  ),
)

let directory: TempSourceDirectory
beforeAll(async () => {
  directory = await TempSourceDirectory.create()
})
afterAll(() => directory[Symbol.asyncDispose]())

function noise(size: number, seed = ''): Buffer {
  return createHash('shake256', { outputLength: size }).update(seed).digest()
}

function createTar(entries: readonly Entry[]): Promise<Buffer> {
  const tar = createPack()
  for (const { content, ...header } of entries) tar.entry({ mtime: new Date(0), ...header }, content)
  tar.finalize()
  return buffer(tar as AsyncIterable<Uint8Array>)
}

/** With a mirror's header on every system. */
function gzip(tar: Uint8Array): Buffer {
  return gzipSync(tar).fill(3, 9, 10)
}

async function pack(tree: Pick<ModuleFileTree, 'files' | 'packed'>) {
  const chunks: Uint8Array[] = []
  const result = await packModuleIntoCacheBlob(tree, { append: async (bytes) => void chunks.push(bytes) }, NEVER)
  return { ...result, bytes: Buffer.concat(chunks) }
}

async function receive(archive: Uint8Array, isFromMirror: boolean, limits = LIMITS) {
  // The same code runs without its thread, which would take most of the time.
  using unpack = vi.spyOn(thread, 'unpackModuleInWorker').mockImplementation(unpackModuleArchive)
  const parts = { workspaces: new DiskTempWorkspaceFactory(directory.path), limits, isFromMirror }
  const revision = { kind: 'archive', digest: '' } as const
  try {
    await using tree = await unpackModulePackedByOtherMirror({ bytes: [archive], revision }, parts, NEVER)
    const { bytes, ...record } = await pack(tree)
    const isKept = tree.packed !== undefined && unpack.mock.calls.length === 0
    const servedTar = createHash('sha256').update(gunzipSync(bytes)).digest('hex')
    return { isKept, bytes, outcome: { ...record, servedTar, paths: [...tree.files.keys()], notes: tree.notes } }
  } catch (error) {
    if (!isMirrorError(error)) throw error
    return { isKept: false, bytes: Buffer.alloc(0), outcome: `${error.code}: ${error.message}` }
  }
}

/** Both ways give the same error, or the same record and the same tar. Clients therefore unpack the same files. */
async function expectSameAsRepacking(archive: Uint8Array, limits = LIMITS) {
  const scanned = await receive(archive, true, limits)
  const repacked = await receive(archive, false, limits)
  expect(scanned.outcome).toEqual(repacked.outcome)
  expect(scanned.bytes.equals(scanned.isKept ? archive : repacked.bytes)).toBe(true)
  return { ...scanned, repacked: repacked.bytes }
}

test('whatever a mirror has packed is kept without unpacking, and has the digests that repacking gives', () =>
  fc.assert(
    fc.asyncProperty(sortedFiles, async (files) => {
      const atParent = await receive(await createTar(files), false)
      const { isKept, bytes, repacked } = await expectSameAsRepacking(atParent.bytes)
      expect([isKept, bytes.equals(repacked)]).toEqual([true, true])
    }),
    RUNS,
  ))

test('an unusual, repeated or misplaced entry has the same result as with repacking', () =>
  fc.assert(
    fc.asyncProperty(sortedFiles, file, oddity, fc.nat(4), async (files: Entry[], added, odd, index) => {
      const entries = files.toSpliced(index, 0, { ...added, name: 'main.tf', ...odd })
      await expectSameAsRepacking(gzip(await createTar(entries)))
    }),
    { numRuns: 2 * RUNS.numRuns },
  ))

test('a damaged or cut-off tar or gzip stream has the same result as with repacking', () =>
  fc.assert(
    fc.asyncProperty(sortedFiles, damage, async (files, applyDamage) => {
      const tar = await createTar(files)
      await expectSameAsRepacking(gzip(applyDamage(tar)))
      await expectSameAsRepacking(applyDamage(gzip(tar)))
    }),
    RUNS,
  ))

test('the limits reject the same archives as with repacking', () => {
  const margin = fc.constantFrom(-1, 0, 1e6)
  return fc.assert(
    fc.asyncProperty(sortedFiles, margin, margin, async (files, spareFiles, spareBytes) => {
      const size = files.reduce((sum, { content }) => sum + content.length, 0)
      const limits = { ...LIMITS, files: files.length + spareFiles, unpackedBytes: size + spareBytes }
      await expectSameAsRepacking(gzip(await createTar(files)), limits)
    }),
    RUNS,
  )
})

test('a decompression bomb is rejected', async () => {
  const { outcome } = await receive(gzip(await createTar([{ ...MAIN, content: Buffer.alloc(51e6) }])), true)
  expect(outcome).toMatch(/^MODULE_INVALID: .* 200 times its size/)
})

test('an archive with large files and many small ones is kept', async () => {
  const small = Array.from({ length: 1_500 }, (_, index) => ({ ...MAIN, name: `${1_000 + index}.tf` }))
  const large = [noise(2e6), Buffer.alloc(4e6)].map((content, index) => ({ name: `data${index}`, content }))
  expect((await receive(gzip(await createTar([...small, ...large])), true)).isKept).toBe(true)
})

test.each<[string, (tar: Buffer) => Buffer[]]>([
  ['files after the end marker', (tar) => [gzip(Buffer.concat([tar, tar]))]],
  ['an empty block before a file', (tar) => [gzip(Buffer.concat([Buffer.alloc(512), tar]))]],
  ['no end marker', (tar) => [gzip(tar.subarray(0, -1_024))]],
  ['padding after the end marker', (tar) => [gzip(Buffer.concat([tar, Buffer.alloc(512)]))]],
  ['data in the padding of a file', (tar) => [gzip(tar.fill(1, 1_000, 1_001))]],
  ['no files', (tar) => [gzip(tar.subarray(-1_024))]],
  ['two gzip members', (tar) => [gzip(tar), gzip(tar)]],
  ['zeros after the gzip stream', (tar) => [gzip(tar), Buffer.alloc(200_000)]],
  ['a wrong gzip checksum', (tar) => [gzip(tar).subarray(0, -8), noise(4), gzip(tar).subarray(-4)]],
  ['a wrong gzip length', (tar) => [gzip(tar).subarray(0, -4), noise(4)]],
  ['a flag in the gzip header', (tar) => [gzip(tar).fill(8, 3, 4)]],
  ['no compression', (tar) => [tar]],
  ['no bytes', () => []],
])('an archive with %s is not kept', async (_, build) => {
  const { isKept } = await expectSameAsRepacking(Buffer.concat(build(await createTar([MAIN]))))
  expect(isKept).toBe(false)
})
