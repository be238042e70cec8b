import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import fc from 'fast-check'
import { pack } from 'tar-stream'
import { expect, test } from 'vitest'
import { packTar, readTarEntries, requireCompleteTar, TAR_BLOCK_BYTES } from '../../../src/base/files/tar.ts'
import { applyTarDamages, overwrite } from '../../damaged-archives/damage.ts'

function tarOf(files: readonly { name: string; bytes: Buffer }[]): Promise<Buffer> {
  return buffer(packTar(files.map(({ name, bytes }) => ({ name, size: bytes.length, mode: 0o644, content: [bytes] }))))
}

function passThrough(tar: Buffer, chunkSize: number): Promise<Buffer> {
  async function* chunks() {
    for (let start = 0; start < tar.length; start += chunkSize) yield tar.subarray(start, start + chunkSize)
  }
  return buffer(requireCompleteTar(chunks(), () => new Error('incomplete')))
}

const file = fc.record({
  // A long name needs an extended header.
  name: fc.constantFrom('short', 'long'.repeat(200)),
  bytes: fc.oneof(
    fc.constantFrom(0, 1, 512, 1_024, 10_240).map((size) => Buffer.alloc(size)),
    fc.constant(await tarOf([{ name: 'inner', bytes: Buffer.from('text') }])),
  ),
})

test('a whole tar passes unchanged, and no shorter part of it does, even if its files end in zeros', async () => {
  const chunkSize = fc.constantFrom(100, 512, 65_536)
  const property = fc.asyncProperty(fc.array(file, { maxLength: 3 }), chunkSize, async (files, size) => {
    const tar = await tarOf(files)
    expect((await passThrough(tar, size)).equals(tar)).toBe(true)
    for (let end = 0; end < tar.length; end += TAR_BLOCK_BYTES) {
      await expect(passThrough(tar.subarray(0, end), size)).rejects.toThrow('incomplete')
      await expect(passThrough(tar.subarray(0, end + TAR_BLOCK_BYTES - 1), size)).rejects.toThrow('incomplete')
    }
  })
  await fc.assert(property, { numRuns: 25 })
})

test.each(['00000010000', '\x81'])('a directory has no contents, even if its size is %j', async (size) => {
  const tar = pack()
  tar.entry({ name: 'a/', type: 'directory' })
  tar.entry({ name: 'a/b' }, 'text')
  tar.finalize()
  const bytes = applyTarDamages(await buffer(tar), [overwrite('size', 124, size)])
  const entries = readTarEntries(Readable.from([bytes]), () => new Error('damaged'))
  const read = await Array.fromAsync(entries, async ({ name, content }) => `${name}: ${await buffer(content)}`)
  expect(read).toEqual(['a/: ', 'a/b: text'])
})
