import { readdir } from 'node:fs/promises'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import type { PublishProviderOptions } from '../../../fixtures/origin/release.ts'
import {
  CURRENT_PLATFORM,
  createWorkspace,
  formatHostBlock,
  networkMirrorConfig,
  terraformAvailable,
} from '../../../fixtures/terraform-cli.ts'
import {
  makeUnusualZips,
  UNUSUAL_ZIP_PROVIDER_TYPE,
  type UnusualZipCase,
} from '../../../terraform/verify/unusual-zips.ts'

const HOST = 'registry.example.test'
const OTHER = 'other.example.test'
const WHEN_LISTED = { verification: { signatures: 'whenListed' } }

const zips = await makeUnusualZips()
const unsafe = zips.filter((zip) => zip.unsafe !== undefined)
const safe = zips.filter((zip) => zip.unsafe === undefined)
const pathTraversal = zipWith('a name that leaves the directory')
const harmless = zipWith('a program and nothing else')
let origin: TestOrigin

beforeAll(async () => {
  origin = await startOrigin()
})
beforeEach(() => origin.reset())
afterAll(() => origin[Symbol.asyncDispose]())

function zipWith(name: string): UnusualZipCase {
  const found = zips.find((zip) => zip.name === name)
  if (found === undefined) throw new Error(`no such zip: ${name}`)
  return found
}

/** `bytes` as the one package of a provider; without a key unless told otherwise. */
function publish(provider: string, { bytes }: UnusualZipCase, more: Partial<PublishProviderOptions> = {}) {
  const platforms = [CURRENT_PLATFORM]
  return origin.publish({ provider, version: '1.0.0', platforms, archive: () => bytes, key: null, ...more })
}

async function requestArchiveStatus(
  mirror: TestMirror,
  provider: string,
): Promise<[status: number, code: string | undefined]> {
  const { status, json } = await mirror.archive(provider, '1.0.0', CURRENT_PLATFORM)
  return [status, status === 200 ? undefined : json().code]
}

async function storedFiles(mirror: TestMirror): Promise<string[]> {
  return readdir(mirror.dataDir, { recursive: true })
}

describe('an unsigned archive', () => {
  /** Only for archives that are rejected, so it never stores one. */
  let mirror: TestMirror
  beforeAll(async () => {
    mirror = await startMirror({ origin, config: WHEN_LISTED })
    return () => mirror[Symbol.asyncDispose]()
  })

  test.each(unsafe)('an unsigned archive with $name is rejected and not stored', async (zip) => {
    const provider = origin.unusedProvider()
    const release = await publish(provider, zip)
    const response = await mirror.archive(provider, '1.0.0', CURRENT_PLATFORM)
    expect(response.status).toBe(502)
    const upstream_url = expect.stringMatching(/^https:\/\/registry\.example\.test\/releases\/.*\.zip$/)
    const error = expect.stringContaining(zip.unsafe ?? '')
    expect(response.json()).toMatchObject({ code: 'ARCHIVE_UNSAFE', error, upstream_url })
    const { sha256 } = release.package(CURRENT_PLATFORM)
    const stored = await storedFiles(mirror)
    expect(stored.filter((file) => file.includes(sha256) || file.includes('archives/'))).toEqual([])
    // Its digest was correct, so there is no reason to fetch the metadata and the archive again.
    expect(origin.count('archive')).toBe(1)
  })

  test('an unusual but harmless unsigned archive is served, even if clients may reject it', async () => {
    await using mirror = await startMirror({ origin, config: WHEN_LISTED })
    for (const [i, zip] of safe.entries()) {
      await publish(`acme/safe-${i}`, zip)
      const { status, body } = await mirror.archive(`acme/safe-${i}`, '1.0.0', CURRENT_PLATFORM)
      expect([status, body.equals(zip.bytes)], zip.name).toEqual([200, true])
    }
  })

  test('an unsafe archive is also rejected if its only checksum is in the download metadata', async () => {
    const document: PublishProviderOptions['document'] = ({ shasums_url: _, ...rest }) => rest
    await publish('acme/widget', pathTraversal, { document })
    expect(await requestArchiveStatus(mirror, 'acme/widget')).toEqual([502, 'ARCHIVE_UNSAFE'])
  })

  test('a release is accepted once the origin replaces its unsafe archive with a harmless one', async () => {
    await publish('acme/widget', pathTraversal)
    await using mirror = await startMirror({ origin, config: { ...WHEN_LISTED, freshness: { versions: '0s' } } })
    expect(await requestArchiveStatus(mirror, 'acme/widget')).toEqual([502, 'ARCHIVE_UNSAFE'])
    await publish('acme/widget', harmless)
    await mirror.restart()
    expect(await requestArchiveStatus(mirror, 'acme/widget')).toEqual([200, undefined])
  })
})

describe('the same bytes, signed at one origin and unsigned at another', () => {
  test.each(['signed', 'unsigned'])(
    'an unsafe archive is served only for the origin that signed it, if the %s one is requested first',
    async (first) => {
      const zip = pathTraversal
      await publish(`${HOST}/acme/widget`, zip, { key: origin.key })
      await publish(`${OTHER}/acme/widget`, pathTraversal)
      await using mirror = await startMirror({ origin, config: WHEN_LISTED })
      const expectedByHost: Record<string, unknown> = { [HOST]: [200, undefined], [OTHER]: [502, 'ARCHIVE_UNSAFE'] }
      const order = first === 'signed' ? [HOST, OTHER, HOST] : [OTHER, HOST, OTHER]
      for (const host of order)
        expect(await requestArchiveStatus(mirror, `${host}/acme/widget`)).toEqual(expectedByHost[host])
      const { body } = await mirror.archive(`${HOST}/acme/widget`, '1.0.0', CURRENT_PLATFORM)
      expect(body.equals(zip.bytes)).toBe(true)
    },
  )
})

describe.skipIf(terraformAvailable() === undefined)('a signed archive', () => {
  test('unusual signed archives are served unchanged, and terraform rejects the same ones as at the origin', async () => {
    await using mirror = await startMirror({ origin })
    const sourceOf = (i: number) => `${HOST}/case-${i}/${UNUSUAL_ZIP_PROVIDER_TYPE}`
    for (const [i, zip] of zips.entries()) {
      await publish(sourceOf(i), zip, { key: origin.key })
      const { status, body } = await mirror.archive(sourceOf(i), '1.0.0', CURRENT_PLATFORM)
      expect([status, body.equals(zip.bytes)], zip.name).toEqual([200, true])
    }
    const providers = Object.fromEntries(zips.map((_, i) => [`case-${i}`, { source: sourceOf(i) }]))
    const direct = { cliConfig: formatHostBlock(HOST, origin.services()), caPem: origin.caPem }
    const mirrored = { cliConfig: networkMirrorConfig(mirror.baseUrl), caPem: mirror.caPem }
    for (const route of [direct, mirrored]) {
      await using terraform = await createWorkspace({ providers, ...route })
      const { output } = await terraform.run(['init'])
      const rejected = zips.filter((_, i) => output.includes(`Error while installing ${sourceOf(i)} v1.0.0: `))
      const expected = zips.filter(({ client }) => client === 'refuses')
      expect(
        rejected.map(({ name }) => name),
        output,
      ).toEqual(expected.map(({ name }) => name))
    }
  })
})
