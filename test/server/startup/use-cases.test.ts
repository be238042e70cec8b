import { randomBytes } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { zipSync } from 'fflate'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { replaceExportedArchive } from '../../fixtures/exported-archive.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import type { PublishProviderOptions } from '../../fixtures/origin/release.ts'
import { startReleaseSite } from '../../fixtures/release-site.ts'
import {
  createUncheckedSigner,
  createValidSigner,
  daysFromTestStart,
  generateBackdatedKey,
  SECONDS_PER_DAY,
} from '../../terraform/verify/signature-case.ts'
import { getStatusAndErrorCode } from '../access/two-teams.ts'

const PLATFORM = 'linux_amd64'
const ALLOW_UNSIGNED = { verification: { signatures: 'whenListed' } }
/** Large enough for progressive delivery to send a part of it. */
const CONTENT = randomBytes(1_000_000)

let origin: TestOrigin

beforeAll(async () => {
  origin = await startOrigin()
})
afterAll(() => origin[Symbol.asyncDispose]())

/** Publishes a new provider, and requests its archive. Returns the status, and the code of an error. */
async function download(mirror: TestMirror, publication: Partial<PublishProviderOptions>): Promise<string> {
  const provider = origin.unusedProvider()
  await origin.publish({ provider, version: '1.0.0', platforms: [PLATFORM], ...publication })
  return await getStatusAndErrorCode(mirror.archive(provider, '1.0.0', PLATFORM))
}

function zipWithEntry(name: string): () => Buffer {
  const zip = Buffer.from(zipSync({ [name]: CONTENT }, { level: 0 }))
  return () => zip
}

test("a registry's provider is rejected if its signature is for other checksums", async () => {
  await using mirror = await startMirror({ origin })
  const key = { ...origin.key, sign: () => origin.key.sign(Buffer.from('other checksums')) }
  expect(await download(mirror, {})).toBe('200')
  expect(await download(mirror, { key })).toBe('502 SIGNATURE_INVALID')
})

test("a key that had expired when it signed is accepted for a registry's provider, but not for a program", async () => {
  const expiring = await generateBackdatedKey({ keyExpirationTime: 950 * SECONDS_PER_DAY })
  const late = createUncheckedSigner(expiring, { date: daysFromTestStart(-10) })
  await using site = await startReleaseSite()
  await writeFile(String(site.programs.terraform.keys), late.asciiArmor)
  const signedInTime = await site.publish('terraform', '1.0.0', { key: createValidSigner(expiring) })
  const signedLate = await site.publish('terraform', '2.0.0', { key: late })
  await using mirror = await startMirror({ origin, config: { programs: site.programs } })

  expect(await download(mirror, { key: late })).toBe('200')
  expect(await getStatusAndErrorCode(mirror.request(signedInTime.archive))).toBe('200')
  expect(await getStatusAndErrorCode(mirror.request(signedLate.archive))).toBe('502 SIGNATURE_INVALID')
})

describe.each(['verified', 'progressive'])('a mirror with archives.delivery: %s', (delivery) => {
  let mirror: TestMirror

  beforeAll(async () => {
    mirror = await startMirror({ origin, config: { ...ALLOW_UNSIGNED, archives: { delivery } } })
  })
  afterAll(() => mirror[Symbol.asyncDispose]())

  test.each<[string, Partial<PublishProviderOptions>]>([
    ['SHA256SUMS', {}],
    ['its download metadata', { document: ({ shasums_url: _, ...rest }) => rest }],
  ])('sends no byte of an unsafe archive that has only an unsigned checksum in %s', async (name, publication) => {
    const unsigned = { ...publication, key: null }
    expect(await download(mirror, { ...unsigned, archive: zipWithEntry(name) })).toBe('200')
    expect(await download(mirror, { ...unsigned, archive: zipWithEntry(`../${name}`) })).toBe('502 ARCHIVE_UNSAFE')
  })

  test('sends no byte of an unsafe, unsigned archive that is already stored for a signed provider', async () => {
    const archive = zipWithEntry('../stored')
    expect(await download(mirror, { archive })).toBe('200')
    expect(await download(mirror, { archive, key: null })).toBe('502 ARCHIVE_UNSAFE')
  })
})

test('an unsafe, unsigned archive in a seed is not served, whether the seed is imported or used in place', async () => {
  await using online = await startMirror({ origin, config: ALLOW_UNSIGNED })
  await origin.publish({ provider: 'acme/seeded', version: '1.0.0', platforms: [PLATFORM], key: null })
  expect((await online.archive('acme/seeded', '1.0.0', PLATFORM)).status).toBe(200)
  const seed = join(online.directory, 'seed.tar')
  expect(await runAdminCommand(online, 'export', seed)).toMatchObject({ code: 0 })
  await writeFile(seed, await replaceExportedArchive(await readFile(seed), zipWithEntry('../escape')))

  const config = { ...ALLOW_UNSIGNED, seed }
  const directory = join(online.directory, 'seeded')
  await expect(startMirror({ origin, config, directory })).rejects.toThrow('is unsigned and not safe to unpack')
  await using inPlace = await startMirror({ origin, config: { ...config, seedInPlace: true } })
  expect(await getStatusAndErrorCode(inPlace.archive('acme/seeded', '1.0.0', PLATFORM))).toBe('502 ARCHIVE_UNSAFE')
})
