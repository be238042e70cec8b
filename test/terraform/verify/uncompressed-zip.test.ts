import { buffer } from 'node:stream/consumers'
import { expect, test } from 'vitest'
import type { PackageHash } from '../../../src/terraform/protocol/package-hash.ts'
import { hashPackageZip } from '../../../src/terraform/verify/package-h1.ts'
import { planUncompressedZip } from '../../../src/terraform/verify/uncompressed-zip.ts'
import { sha256 } from '../../fixtures/cached-archive.ts'
import { createScratchDirectory, makeZip } from './zip-fixture.ts'

const FILES = [
  ['program', 'text '.repeat(200_000)],
  ['é/ü', '1'],
  ['empty', ''],
] as const

async function copyOf(zip: Buffer, h1?: string): Promise<Buffer | undefined> {
  await using directory = await createScratchDirectory()
  const path = await directory.write('original', zip)
  const { hashes } = await hashPackageZip(path)
  const plan = await planUncompressedZip(path, (h1 ?? hashes[0]) as PackageHash)
  if (plan === undefined) return undefined
  const copy = await buffer(
    plan.bytes(async function* (start, end) {
      yield zip.subarray(start, end)
    }),
  )
  expect(copy.length).toBe(plan.size)
  expect(await hashPackageZip(await directory.write('copy', copy))).toEqual({ hashes })
  return copy
}

test.each([{}, { forceZip64Format: true }, { streamed: true }])(
  'the uncompressed copy of a zip has the same h1 hash and reproducible bytes: %o',
  async (options) => {
    const copy = await copyOf(await makeZip(FILES, { ...options, mtime: new Date(2020, 0) }))
    expect(copy && sha256(copy)).toBe('0360ba02f22a2a48e84db35807b0e54a880c55cfdad184b6a990a76be2b4e38b')
  },
)

test('writing an uncompressed copy fails if its h1 hash differs from the expected one', async () => {
  await expect(copyOf(await makeZip(FILES), 'h1:other')).rejects.toThrow('instead of h1:other')
})

test('no uncompressed copy is made if a zip is already uncompressed or has huge headers', async () => {
  expect(await copyOf(await makeZip(FILES, { compress: false }))).toBeUndefined()
  expect(await copyOf(await makeZip(['a', 'b'].map((name) => [name.repeat(40_000), ''])))).toBeUndefined()
})
