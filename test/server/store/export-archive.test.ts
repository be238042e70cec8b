import fc from 'fast-check'
import { expect, test } from 'vitest'
import { packExportArchive, unpackExportArchive } from '../../../src/server/store/disk/export-archive.ts'
import type { ExportEntry } from '../../../src/server/store/export-entry.ts'
import { applyTarDamages, overwrite } from '../../damaged-archives/damage.ts'

type BufferedEntry =
  { readonly key: readonly string[]; readonly document: unknown } | { readonly digest: string; readonly bytes: string }

const name = fc
  .string({ minLength: 1, maxLength: 180, unit: 'grapheme' })
  .filter((text) => text.length <= 180 && !text.includes('\0'))
const entry: fc.Arbitrary<BufferedEntry> = fc.oneof(
  fc.record({ key: fc.array(name, { minLength: 1, maxLength: 5 }), document: fc.jsonValue() }),
  fc.record({ digest: fc.stringMatching(/^[0-9a-f]{64}$/), bytes: fc.stringMatching(/^[a-z]{0,2000}$/) }),
)

async function* given(entries: readonly BufferedEntry[]): AsyncGenerator<ExportEntry> {
  for (const each of entries) {
    if ('key' in each) yield { kind: 'record', ...each }
    else yield { kind: 'blob', digest: each.digest, size: each.bytes.length, bytes: [Buffer.from(each.bytes)] }
  }
}

/** `reads` decides whether the bytes of a blob are read or skipped. */
async function unpack(archive: Buffer, reads = () => true): Promise<BufferedEntry[]> {
  const entries: BufferedEntry[] = []
  async function* chunks() {
    for (let start = 0; start < archive.length; start += 700) yield archive.subarray(start, start + 700)
  }
  for await (const each of unpackExportArchive(chunks())) {
    if (each.kind === 'record') entries.push({ key: each.key, document: each.document })
    else
      entries.push({ digest: each.digest, bytes: reads() ? `${Buffer.concat(await Array.fromAsync(each.bytes))}` : '' })
  }
  return entries
}

const pack = async (entries: readonly BufferedEntry[]) =>
  Buffer.concat(await Array.fromAsync(packExportArchive(given(entries))))

test('records and blobs are unpacked as they were packed, in order', async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(entry, { maxLength: 8 }), async (entries) => {
      const expected = JSON.parse(JSON.stringify(entries))
      expect(await unpack(await pack(entries))).toEqual(expected)
    }),
  )
})

test('unpacking an export skips the blobs that the caller does not read', async () => {
  const digest = 'a'.repeat(64)
  const archive = await pack([
    { digest, bytes: 'x'.repeat(1_000_000) },
    { key: ['a', 'b'], document: 1 },
  ])
  expect(await unpack(archive, () => false)).toEqual([
    { digest, bytes: '' },
    { key: ['a', 'b'], document: 1 },
  ])
})

test('an export that is truncated anywhere is rejected', async () => {
  const archive = await pack([
    { key: ['a', 'b'], document: { c: 1 } },
    { digest: 'a'.repeat(64), bytes: 'x'.repeat(900) },
  ])
  // Only padding and the end-of-archive marker follow the last file.
  const end = archive.lastIndexOf('1\n') + 2
  for (let length = 0; length < end; length += 37) {
    await expect(unpack(archive.subarray(0, length)), String(length)).rejects.toMatchObject({ code: 'REQUEST_INVALID' })
  }
})

test('two concatenated exports are accepted, unless the second is truncated', async () => {
  const archive = await pack([{ key: ['a', 'b'], document: { c: 1 } }])
  await expect(unpack(Buffer.concat([archive, archive]))).resolves.toHaveLength(2)
  const cut = archive.subarray(0, archive.lastIndexOf('format\0'))
  await expect(unpack(Buffer.concat([archive, cut]))).rejects.toMatchObject({ code: 'REQUEST_INVALID' })
})

test('a link in an export is rejected by its name', async () => {
  const archive = await pack([{ key: ['a', 'b'], document: { c: 1 } }])
  const withLink = applyTarDamages(archive, [overwrite('type', 156, '1')])
  await expect(unpack(withLink)).rejects.toThrow('"records/a/b.json" in it is a link')
})
