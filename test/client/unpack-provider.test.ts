import { hash } from 'node:crypto'
import { globSync } from 'node:fs'
import { mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PassThrough, Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import fc from 'fast-check'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { ZipFile } from 'yazl'
import { unpackProvider } from '../../src/client/prepare/unpack-provider.ts'
import { hashPackageZip } from '../../src/terraform/verify/package-h1.ts'

interface Entry {
  readonly name: string
  readonly content: Buffer
  readonly compress?: boolean
  /** Its sizes follow its data, as in the zips of GoReleaser. */
  readonly isStreamed?: boolean
  readonly mode?: number
}

let root: string
beforeAll(async () => {
  root = await mkdtemp(join(tmpdir(), 'test-unpack-'))
})
afterAll(() => rm(root, { recursive: true, force: true }))

function zip(entries: readonly Entry[]): Promise<Buffer> {
  const file = new ZipFile()
  for (const { name, content, isStreamed, compress = true, mode = 0o100755 } of entries) {
    if (name.endsWith('/')) file.addEmptyDirectory(name)
    else if (isStreamed) file.addReadStream(Readable.from([content]), name, { compress, mode })
    else file.addBuffer(content, name, { compress, mode })
  }
  file.end()
  return buffer(file.outputStream)
}

async function unpack(
  bytes: Buffer,
  { digest = hash('sha256', bytes), maxBytes = 1e9, source = Readable.from([bytes]) } = {},
) {
  const work = await mkdtemp(join(root, 'work-'))
  return { work, manifest: unpackProvider(source, { work, digest, maxBytes, signal: new AbortController().signal }) }
}

describe('unpacking a provider during its download', () => {
  test('gives the files and the h1: of the zip, however its entries are written', async () => {
    // A stored entry may contain what looks like the next one.
    const content = fc.oneof(
      fc.uint8Array({ maxLength: 2_000 }).map(Buffer.from),
      fc.constant(await zip([{ name: 'x', content: Buffer.from('y') }])),
    )
    const entry = fc.record({
      name: fc.stringMatching(/^([a-c]\/)?f[a-z]$/),
      content,
      compress: fc.boolean(),
      isStreamed: fc.boolean(),
    })
    const property = fc.asyncProperty(
      fc.uniqueArray(entry, { selector: ({ name }) => name, minLength: 1, maxLength: 5 }),
      async (entries) => {
        const bytes = await zip(entries)
        const { work, manifest } = await unpack(bytes)
        const { h1 } = await manifest
        await writeFile(join(work, 'reference.zip'), bytes)
        expect([h1]).toEqual((await hashPackageZip(join(work, 'reference.zip'))).hashes)
        for (const { name, content } of entries) expect(await readFile(join(work, 'files', name))).toEqual(content)
      },
    )
    await fc.assert(property, { seed: 1, numRuns: 40 })
  })

  test('inflates an entry before the download has ended', async () => {
    const noise = Buffer.concat(Array.from({ length: 100_000 }, (_, index) => hash('sha256', String(index), 'buffer')))
    const bytes = await zip(['first', 'second'].map((name) => ({ name, content: noise, isStreamed: true })))
    const source = new PassThrough()
    const { work, manifest } = await unpack(bytes, { source })
    source.write(bytes.subarray(0, -500_000))
    await expect.poll(() => globSync(join(work, 'archive.zip.*')).length).toBe(2)
    source.end(bytes.subarray(-500_000))
    expect((await manifest).files.map(({ size }) => size)).toEqual([noise.length, noise.length])
  })

  const file = { name: 'a/program', content: Buffer.alloc(1_000, 'x') }
  const patch = (bytes: Buffer, from: string, to: string) =>
    Buffer.from(bytes.toString('latin1').replaceAll(from, to), 'latin1')

  test('ignores Unix modes in a zip from another system, as clients do', async () => {
    const { work, manifest } = await unpack(patch(await zip([file]), 'PK\x01\x02\x3f\x03', 'PK\x01\x02\x3f\x00'))
    await manifest
    expect((await stat(join(work, 'files', file.name))).mode & 0o111).toBe(0)
  })

  test.each([
    ['has an empty directory', async () => unpack(await zip([file, { ...file, name: 'b/' }])), 'empty directory'],
    ['has an unreadable file', async () => unpack(await zip([{ ...file, mode: 0o100000 }])), 'read permission'],
    ['has another checksum', async () => unpack(await zip([file]), { digest: '0'.repeat(64) }), 'does not match'],
    [
      'leaves its directory',
      async () => unpack(patch(await zip([file]), 'a/program', '../rogram')),
      'outside the directory',
    ],
    ['has a link', async () => unpack(await zip([{ ...file, mode: 0o120777 }])), 'link'],
    [
      'has a wrong CRC',
      async () => unpack(patch(await zip([{ ...file, compress: false }]), 'x'.repeat(1_000), 'y'.repeat(1_000))),
      'differs',
    ],
    ['inflates beyond the limit', async () => unpack(await zip([file]), { maxBytes: 999 }), 'larger than'],
    ['is cut off', async () => unpack((await zip([file])).subarray(0, 45)), 'not a readable zip'],
  ])('rejects an archive that %s', async (_, start, reason) => {
    await expect((await start()).manifest).rejects.toThrow(reason)
  })
})
