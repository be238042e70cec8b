import { createHash } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { buffer } from 'node:stream/consumers'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { indexExport } from '../../../src/server/seed/export-index.ts'
import { readSeedFile, statSeedFile } from '../../../src/server/seed/files.ts'
import { packExportArchive, unpackExportArchive } from '../../../src/server/store/disk/export-archive.ts'
import type { ExportEntry } from '../../../src/server/store/export-entry.ts'

const PATH = 'export.tar'
const { signal } = new AbortController()

/** Names of up to 500 characters need an extended header. */
const items = fc.array(
  fc.record({
    key: fc.array(fc.stringMatching(/^[a-z]{1,100}$/, { size: 'max' }), { minLength: 1, maxLength: 5 }),
    size: fc.oneof(fc.constantFrom(0, 511, 512, 513, 8_192), fc.nat(20_000)),
  }),
  { maxLength: 4 },
)

function pack(list: readonly { key: string[]; size: number }[], note = 'signed'): Promise<Buffer> {
  async function* entries(): AsyncGenerator<ExportEntry> {
    for (const { key, size } of list) {
      const bytes = Buffer.alloc(size, 'x')
      yield { kind: 'record', key, document: { note } }
      yield { kind: 'blob', digest: createHash('sha256').update(bytes).digest('hex'), size, bytes: [bytes] }
    }
  }
  return buffer(packExportArchive(entries()))
}

async function index(bytes: Buffer) {
  await writeFile(PATH, bytes)
  const found = await indexExport(await statSeedFile(PATH), signal)
  if (found === undefined) throw new Error('not a tar')
  return found
}

function describeAll(entries: AsyncIterable<ExportEntry>) {
  return Array.fromAsync(entries, async (entry) =>
    entry.kind === 'record' ? entry : [entry.digest, Buffer.concat(await Array.fromAsync(entry.bytes)).toString()],
  )
}

test('seeking gives the entries and bytes of reading, and rejects the same truncated files', async () => {
  const property = fc.asyncProperty(items, fc.option(fc.nat(), { freq: 2 }), async (list, cut) => {
    const whole = await pack(list)
    const bytes = cut === null ? whole : whole.subarray(0, cut % whole.length)
    const found = await index(bytes).catch(() => undefined)
    const read = await describeAll(unpackExportArchive(readSeedFile(await statSeedFile(PATH)))).catch(() => undefined)
    expect(found && (await describeAll(found.entries()))).toEqual(read)
    if (found) expect((await buffer(found.read())).equals(bytes)).toBe(true)
  })
  await fc.assert(property, { numRuns: 60 })
})

test('a signature is verified over the records that are imported, even if the file is swapped in between', async () => {
  const list = [{ key: ['a'], size: 1_000 }]
  const [signed, forged] = [await pack(list), await pack(list, 'forged')]
  const found = await index(forged)
  await writeFile(PATH, signed)
  expect((await buffer(found.read())).equals(forged)).toBe(true)
  await writeFile(PATH, signed.subarray(0, 2_000))
  await expect(buffer(found.read())).rejects.toThrow('truncated')
})
