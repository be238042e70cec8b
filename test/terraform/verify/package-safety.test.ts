import { fileURLToPath } from 'node:url'
import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { hashPackageZip } from '../../../src/terraform/verify/package-h1.ts'
import { findZipSafetyProblem } from '../../../src/terraform/verify/package-safety.ts'
import { makeUncompressedZip } from './stored-zip.ts'
import {
  makeSmallZipEntries,
  makeUnusualZips,
  makeZipWithHiddenEntries,
  makeZipWithManyFiles,
  withDeclaredEntrySizes,
} from './unusual-zips.ts'
import { hasTestVectors, testVectorUrl } from './vectors.ts'
import { createScratchDirectory, makeZip } from './zip-fixture.ts'

const zips = await makeUnusualZips()
const safe = zips.filter(({ unsafe }) => unsafe === undefined)
const unsafe = zips.filter((zip) => zip.unsafe !== undefined)

async function checkZip(bytes: Buffer): Promise<string | undefined> {
  await using directory = await createScratchDirectory()
  return await findZipSafetyProblem(await directory.write('package.zip', bytes))
}

describe('the safety check for unsigned packages', () => {
  it('a disk error is thrown instead of marking the zip as unsafe', async () => {
    await using directory = await createScratchDirectory()
    await expect(findZipSafetyProblem(`${directory.path}/missing.zip`)).rejects.toMatchObject({ code: 'ENOENT' })
  })

  it.each(unsafe)('an unsigned zip with $name is rejected as unsafe', async ({ bytes, unsafe }) => {
    expect(await checkZip(bytes)).toContain(unsafe)
  })

  it.each(safe)('an unsigned zip with $name passes the safety check', async ({ bytes }) => {
    expect(await checkZip(bytes)).toBeUndefined()
  })

  it.skipIf(process.env.HEAVY === undefined)(
    'an unsigned zip with 70,000 entries passes the safety check',
    async () => {
      expect(await checkZip(makeZipWithManyFiles().bytes)).toBeUndefined()
    },
  )

  it('an unsigned zip with more than 100,000 entries is rejected', async () => {
    expect(await checkZip(makeUncompressedZip(makeSmallZipEntries(100_001)))).toContain('more than 100000 entries')
  })

  it('an unsigned zip with more than 16 MB of entry names is rejected', async () => {
    const files = Array.from({ length: 300 }, (_, i) => [`${i}`.padEnd(60_000, 'x'), ''] as const)
    expect(await checkZip(makeUncompressedZip(files))).toContain('names of more than 16000000 bytes')
  })

  it('an unsigned zip is rejected if it unpacks to over 1 GB and over 100 times its size', async () => {
    const zip = await makeZip([['file', 'content '.repeat(1000)]])
    expect(await checkZip(withDeclaredEntrySizes(zip, 1_000_000_000))).toBeUndefined()
    expect(await checkZip(withDeclaredEntrySizes(zip, 1_000_000_001))).toContain('100 times its size')
  })

  it('a zip with more entries than it declares is unsafe, and gets no h1 hash', async () => {
    await using directory = await createScratchDirectory()
    const path = await directory.write('package.zip', makeZipWithHiddenEntries())
    expect(await findZipSafetyProblem(path)).toBe('it has more entries than it states')
    expect(await hashPackageZip(path)).toEqual({ hashes: [], reason: 'no h1: more entries than it states' })
  })

  it('the safety check never throws for a randomly corrupted zip', async () => {
    const zip = await makeZip([
      ['a/', ''],
      ['a/file', 'content'],
    ])
    const changes = fc.array(fc.tuple(fc.nat(zip.length - 1), fc.nat(255)), { maxLength: 8 })
    await fc.assert(
      fc.asyncProperty(changes, async (changes) => {
        const bytes = Buffer.from(zip)
        for (const [at, value] of changes) bytes[at] = value
        const reason = await checkZip(bytes)
        expect(reason === undefined || reason.length < 400).toBe(true)
      }),
      { numRuns: 200 },
    )
  })
})

describe.skipIf(!hasTestVectors)('the zips in the test vectors', () => {
  const rows: [string, string | undefined][] = [
    ['provider-zip/terraform-provider-nodir_1.0.0_linux_amd64.zip', undefined],
    ['provider-zip/terraform-provider-withdir_1.0.0_linux_amd64.zip', undefined],
    ['provider-zip/terraform-provider-emptydir_1.0.0_linux_amd64.zip', undefined],
    ['provider-zip/terraform-provider-order_1.0.0_linux_amd64.zip', undefined],
    ['zip/subdir.zip', undefined],
    ['zip/permissions.zip', undefined],
    ['zip/empty.zip', 'it is empty'],
    ['zip/outside_parent.zip', 'an entry has a path outside the directory: "../demo.poc"'],
  ]
  it.each(rows)('the safety check of %s returns: %s', async (file, reason) => {
    expect(await findZipSafetyProblem(fileURLToPath(testVectorUrl(`archives/${file}`)))).toBe(reason)
  })
})
