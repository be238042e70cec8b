import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import type { ProviderVersionRecords } from '../../../../src/server/mirror/providers/provider-records.ts'
import {
  buildReleaseRecord,
  findChangedReleaseFiles,
  isPackageMetadataAlreadyRecorded,
  isSameReleaseRecord,
  type ReleaseRecordCandidate,
  releaseChangedError,
} from '../../../../src/server/mirror/providers/release-merge.ts'
import {
  getDigestsOfAllChecksumFiles,
  ProviderReleaseRecord,
} from '../../../../src/server/mirror/providers/release-record.ts'
import { parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import type {
  AuthenticatedPackage,
  AuthenticatedRelease,
} from '../../../../src/terraform/verify/authenticate-release.ts'
import { VERSION_1_0_0, widgetV1ReleaseId } from '../parts-fixture.ts'
import { sha256OfBytes } from '../scripted-upstream.ts'

const AT = '2026-11-30T12:00:00.000Z'
const LATER = '2026-12-01T12:00:00.000Z'

/** File contents by platform. `manifest` is a line of SHA256SUMS that belongs to no platform. */
type Files = Readonly<Record<string, string>>

function filenameOf(name: string): string {
  return `widget_1.0.0_${name}.zip`
}

/** An accepted origin response. `answered` lists the platforms whose metadata arrived. */
function authenticated(files: Files, { answered = Object.keys(files), sums = true } = {}): AuthenticatedRelease {
  const digests = new Map(
    Object.entries(files).map(([name, text]) => [filenameOf(name), sha256OfBytes(Buffer.from(text))]),
  )
  const text = Buffer.from(JSON.stringify([...digests]))
  const packages = answered.flatMap((name): AuthenticatedPackage[] => {
    const digest = digests.get(filenameOf(name))
    if (digest === undefined || name === 'manifest') return []
    return [
      {
        published: {
          kind: 'published',
          platform: parsePlatform(name),
          filename: filenameOf(name),
          shasum: digest,
          archiveUrl: `https://files.example.test/${name}`,
          protocols: ['5.0'],
          signingKeys: [],
          checksums: 0,
          statedHashes: [],
          document: { os: 'x', unknown: 'kept', signing_keys: { gpg_public_keys: [] }, packages: { big: true } },
          documentUrl: `https://registry.example.test/${name}`,
        },
        digest,
        authentication: sums
          ? { rule: 'unsigned-checksums', digest, sums: sha256OfBytes(text) }
          : { rule: 'stated-checksum', digest },
        statedHashes: [],
      },
    ]
  })
  return {
    packages,
    rejected: [],
    absent: [],
    unfetched: [],
    filenames: sums ? digests : new Map(),
    verificationFiles: new Map(sums ? [[sha256OfBytes(text), text]] : []),
    signed: false,
    mayBeMixed: false,
    notes: [],
  }
}

/** Adds a signature file to the SHA256SUMS of an unsigned response. */
function withSignature(response: AuthenticatedRelease, text: string): AuthenticatedRelease {
  const packages = response.packages.map((each): AuthenticatedPackage => {
    if (each.authentication.rule !== 'unsigned-checksums') return each
    return { ...each, authentication: { ...each.authentication, signature: sha256OfBytes(Buffer.from(text)) } }
  })
  return { ...response, packages }
}

function candidate(
  response: AuthenticatedRelease,
  previous?: ProviderReleaseRecord,
  fields: Partial<ReleaseRecordCandidate> = {},
): ReleaseRecordCandidate {
  const cached: ProviderVersionRecords = { release: previous, frozen: undefined, archives: new Map() }
  const listed = { version: VERSION_1_0_0, spelling: 'v1.0', protocols: [], platforms: [] }
  return { id: widgetV1ReleaseId, listed, offered: response, cached, missing: [], at: AT, ...fields }
}

/** The error for the first known file that a candidate changes. */
function findChange(change: ReleaseRecordCandidate): MirrorError | undefined {
  const [file] = findChangedReleaseFiles(change)
  return file && releaseChangedError(change.id, file)
}

function adopt(
  files: Files,
  previous?: ProviderReleaseRecord,
  options?: Parameters<typeof authenticated>[1],
): ProviderReleaseRecord {
  return buildReleaseRecord(candidate(authenticated(files, options), previous)).release
}

function digestsOf(release: ProviderReleaseRecord): Record<string, string> {
  return Object.fromEntries(release.files.map(({ filename, digest }) => [filename, digest]))
}

const first = adopt({ linux_amd64: 'a', manifest: 'm' })

describe('the first response for a release', () => {
  it("a new release record is generation 1, with every SHA256SUMS entry and the origin's metadata", () => {
    const { release, verificationFiles } = buildReleaseRecord(
      candidate(authenticated({ linux_amd64: 'a', manifest: 'm' })),
    )
    expect(release).toMatchObject({
      address: 'registry.example.test/acme/widget',
      version: '1.0.0',
      spelling: 'v1.0',
      generation: 1,
      firstSeenAt: AT,
      complete: true,
      platforms: { linux_amd64: { document: { os: 'x', unknown: 'kept' } } },
    })
    expect(release.files.map(({ filename }) => filename)).toEqual([filenameOf('linux_amd64'), filenameOf('manifest')])
    expect(ProviderReleaseRecord.parse(JSON.parse(JSON.stringify(release)))).toEqual(release)
    // The blobs are SHA256SUMS and the large fields that all platforms share.
    const { signingKeys, packages, document } = release.platforms.linux_amd64 ?? {}
    expect(document).not.toHaveProperty('signing_keys')
    expect(document).not.toHaveProperty('packages')
    const blobs = new Map([...verificationFiles].map(([digest, bytes]) => [digest, Buffer.from(bytes).toString()]))
    for (const [digest, bytes] of verificationFiles) expect(sha256OfBytes(bytes)).toBe(digest)
    expect(signingKeys && blobs.get(signingKeys)).toBe('{"gpg_public_keys":[]}')
    expect(packages && blobs.get(packages)).toBe('{"big":true}')
    expect(verificationFiles.size).toBe(3)
  })

  it('a release record is complete unless a requested platform is missing', () => {
    const response = authenticated({ linux_amd64: 'a' })
    const release = (missing: string[]) => buildReleaseRecord(candidate(response, undefined, { missing })).release
    expect(release([]).complete).toBe(true)
    expect(release(['darwin_arm64']).complete).toBe(false)
  })
})

describe('later responses for a release', () => {
  it('a release can gain platforms without starting a new generation', () => {
    const grown = buildReleaseRecord(
      candidate(authenticated({ linux_amd64: 'a', manifest: 'm', darwin_arm64: 'b' }), first, { at: LATER }),
    ).release
    expect(grown).toMatchObject({ generation: 1, firstSeenAt: AT, recordedAt: LATER })
    expect(Object.keys(grown.platforms)).toEqual(['linux_amd64', 'darwin_arm64'])
    expect(digestsOf(grown)).toMatchObject(digestsOf(first))
    expect(isSameReleaseRecord(first, grown)).toBe(false)
  })

  it('an identical origin response leaves the release record unchanged', () => {
    const again = buildReleaseRecord(
      candidate(authenticated({ linux_amd64: 'a', manifest: 'm' }), first, { at: LATER }),
    )
    expect(isSameReleaseRecord(first, again.release)).toBe(true)
    expect(isSameReleaseRecord(undefined, first)).toBe(false)
  })

  it('a changed archive digest is reported with both digests, and starts a new release generation', () => {
    const change = candidate(authenticated({ linux_amd64: 'b' }), first)
    expect(findChange(change)).toMatchObject({
      code: 'RELEASE_CHANGED',
      fields: {
        address: 'registry.example.test/acme/widget',
        version: '1.0.0',
        filename: filenameOf('linux_amd64'),
        held: sha256OfBytes(Buffer.from('a')),
        offered: sha256OfBytes(Buffer.from('b')),
      },
    })
    const { release } = buildReleaseRecord({ ...change, at: LATER })
    expect(release).toMatchObject({ generation: 2, firstSeenAt: LATER })
    expect(digestsOf(release)).toEqual({ [filenameOf('linux_amd64')]: sha256OfBytes(Buffer.from('b')) })
  })

  it('a file that disappears from SHA256SUMS counts as a changed release', () => {
    const change = findChange(candidate(authenticated({ linux_amd64: 'a' }), first))
    expect(change?.fields).toMatchObject({ filename: filenameOf('manifest'), offered: 'not listed' })
    expect(change?.message).toContain('not listed')
  })

  it('a file that is missing from a partial origin response does not count as a changed release', () => {
    const error = new MirrorError('UPSTREAM_TIMEOUT', 'no answer', {})
    const partial = { ...authenticated({ linux_amd64: 'a' }), unfetched: [{ platform: parsePlatform('x_y'), error }] }
    expect(findChange(candidate(partial, first))).toBeUndefined()
    expect(findChange(candidate({ ...partial, unfetched: [] }, first))?.code).toBe('RELEASE_CHANGED')
    const refused = { ...partial, unfetched: [], rejected: [{ platform: parsePlatform('x_y'), error }] }
    expect(findChange(candidate(refused, first))).toBeUndefined()
  })

  it('without SHA256SUMS, a response for only some platforms does not count as a changed release', () => {
    const without = { sums: false }
    const linux = adopt({ linux_amd64: 'a' }, undefined, without)
    expect(findChange(candidate(authenticated({ darwin_arm64: 'b' }, without), linux))).toBeUndefined()
    expect(findChange(candidate(authenticated({ linux_amd64: 'c' }, without), linux))?.code).toBe('RELEASE_CHANGED')
    const both = adopt({ darwin_arm64: 'b' }, linux, without)
    expect(Object.keys(both.platforms)).toEqual(['linux_amd64', 'darwin_arm64'])
  })

  it('a release stays complete if a later response lacks the metadata of a recorded platform', () => {
    const response = authenticated(
      { linux_amd64: 'a', manifest: 'm', darwin_arm64: 'b' },
      { answered: ['linux_amd64'] },
    )
    const missing = ['darwin_arm64']
    expect(buildReleaseRecord(candidate(response, first, { missing })).release.complete).toBe(false)
    const whole = adopt({ linux_amd64: 'a', manifest: 'm', darwin_arm64: 'b' })
    expect(buildReleaseRecord(candidate(response, whole, { missing })).release).toEqual({ ...whole, recordedAt: AT })
    // But not if it is another generation, which knows nothing of the old platforms.
    const changed = authenticated({ linux_amd64: 'x', darwin_arm64: 'y' }, { answered: ['linux_amd64'] })
    expect(buildReleaseRecord(candidate(changed, whole, { missing })).release).toMatchObject({
      generation: 2,
      complete: false,
    })
  })

  it('a release record keeps up to 32 outdated checksum files for clients that still request them', () => {
    const sums = (release: ProviderReleaseRecord | undefined) => [...getDigestsOfAllChecksumFiles(release ?? first)]
    expect(first).not.toHaveProperty('outdatedChecksums')
    const grown = adopt({ linux_amd64: 'a', manifest: 'm', darwin_arm64: 'b' }, first)
    expect(grown.outdatedChecksums).toEqual(sums(first))
    const changed = adopt({ linux_amd64: 'x' }, grown)
    expect(changed.outdatedChecksums).toEqual([...sums(first), ...sums(grown)])
    // What is named again is not outdated any more.
    expect(adopt({ linux_amd64: 'a', manifest: 'm' }, changed).outdatedChecksums).not.toContain(sums(first)[0])
    let release = first
    for (let each = 0; each < 50; each++) release = adopt({ linux_amd64: `${each}` }, release)
    expect(release.outdatedChecksums).toHaveLength(32)
    expect(release.outdatedChecksums).not.toContain(sums(first)[0])
  })

  it('a recorded signature file is kept if a later response lacks it but has the same checksums', () => {
    const signed = withSignature(authenticated({ linux_amd64: 'a' }), 'S')
    const { release } = buildReleaseRecord(candidate(signed))
    const again = buildReleaseRecord(candidate(authenticated({ linux_amd64: 'a' }), release)).release
    expect(again.platforms).toEqual(release.platforms)
    const changed = buildReleaseRecord(candidate(authenticated({ linux_amd64: 'b' }), release)).release
    expect(changed.platforms.linux_amd64?.authentication).not.toHaveProperty('signature')
    const renewed = buildReleaseRecord(
      candidate(withSignature(authenticated({ linux_amd64: 'a' }), 'T'), release),
    ).release
    expect(renewed.platforms.linux_amd64?.authentication).toMatchObject({ signature: sha256OfBytes(Buffer.from('T')) })
  })

  it('a package matches its record despite a new URL or missing signature, but not with new keys', () => {
    const response = withSignature(authenticated({ linux_amd64: 'a' }), 'S')
    const record = buildReleaseRecord(candidate(response)).release.platforms.linux_amd64
    const [same] = response.packages
    if (same === undefined) throw new Error('no package')
    const change = (published: Partial<typeof same.published>) => ({
      ...same,
      published: { ...same.published, ...published },
    })
    const document = same.published.document
    expect(isPackageMetadataAlreadyRecorded(record, same)).toBe(true)
    expect(
      isPackageMetadataAlreadyRecorded(record, change({ archiveUrl: 'https://files.example.test/?signed=2' })),
    ).toBe(true)
    const [unsigned = same] = authenticated({ linux_amd64: 'a' }).packages
    expect(isPackageMetadataAlreadyRecorded(record, unsigned)).toBe(true)
    const keys = { gpg_public_keys: [{ ascii_armor: 'new' }] }
    expect(isPackageMetadataAlreadyRecorded(record, change({ document: { ...document, signing_keys: keys } }))).toBe(
      false,
    )
    expect(
      isPackageMetadataAlreadyRecorded(record, change({ document: { ...document, packages: { big: false } } })),
    ).toBe(false)
    expect(isPackageMetadataAlreadyRecorded(record, change({ protocols: ['6.0'] }))).toBe(false)
    const [renewed = same] = withSignature(authenticated({ linux_amd64: 'a' }), 'T').packages
    expect(isPackageMetadataAlreadyRecorded(record, renewed)).toBe(false)
    expect(isPackageMetadataAlreadyRecorded(undefined, same)).toBe(false)
  })

  it('a digest that contradicts a cached archive counts as a change, even without the release record', () => {
    const cached: ProviderVersionRecords = {
      release: undefined,
      frozen: { format: 1, generation: 1, pinnedAt: AT },
      archives: new Map([
        [
          'linux_amd64',
          {
            format: 1,
            address: first.address,
            version: VERSION_1_0_0,
            platform: 'linux_amd64',
            filename: filenameOf('linux_amd64'),
            digest: sha256OfBytes(Buffer.from('a')),
            size: 1,
            generation: 1,
            authentication: { rule: 'stated-checksum', digest: sha256OfBytes(Buffer.from('a')) },
            archiveUrl: 'https://files.example.test/',
            cachedAt: AT,
          },
        ],
      ]),
    }
    const offer = (text: string) => candidate(authenticated({ linux_amd64: text }), undefined, { cached })
    expect(findChange(offer('a'))).toBeUndefined()
    expect(findChange(offer('b'))?.code).toBe('RELEASE_CHANGED')
  })
})

const names = ['linux_amd64', 'linux_arm64', 'darwin_arm64', 'windows_386', 'manifest']
const files = fc
  .dictionary(fc.constantFrom(...names), fc.constantFrom('a', 'b'), { minKeys: 1 })
  .filter((each) => Object.keys(each).some((name) => name !== 'manifest'))
const responses = fc.record({ files, answered: fc.subarray(names), sums: fc.boolean() })

describe('any sequence of responses', () => {
  it('merging the same origin response twice does not change the release record', () => {
    fc.assert(
      fc.property(responses, fc.option(responses, { nil: undefined }), (response, before) => {
        const previous = before && adopt(before.files, undefined, before)
        const once = adopt(response.files, previous, response)
        const twice = buildReleaseRecord(
          candidate(authenticated(response.files, response), once, { at: LATER }),
        ).release
        expect(findChange(candidate(authenticated(response.files, response), once))).toBeUndefined()
        expect(isSameReleaseRecord(once, twice)).toBe(true)
      }),
    )
  })

  it('no recorded file changes or disappears within a generation of a release', () => {
    fc.assert(
      fc.property(fc.array(responses, { minLength: 1, maxLength: 8 }), (history) => {
        let release: ProviderReleaseRecord | undefined
        for (const response of history) {
          const next = candidate(authenticated(response.files, response), release)
          const changed = findChange(next)
          const adopted = buildReleaseRecord(next).release
          expect(adopted.generation).toBe((release?.generation ?? 0) + (changed || release === undefined ? 1 : 0))
          if (release !== undefined && changed === undefined) {
            expect(digestsOf(adopted)).toMatchObject(digestsOf(release))
            expect(Object.keys(adopted.platforms)).toEqual(expect.arrayContaining(Object.keys(release.platforms)))
          }
          for (const { filename, digest } of Object.values(adopted.platforms)) {
            expect(digestsOf(adopted)[filename]).toBe(digest)
          }
          release = adopted
        }
      }),
    )
  })

  it('a frozen release keeps every digest, whatever the origin sends later', () => {
    fc.assert(
      fc.property(responses, fc.array(responses, { maxLength: 8 }), (start, offers) => {
        let release = adopt(start.files, undefined, start)
        const known = new Map(Object.entries(digestsOf(release)))
        for (const offer of offers) {
          const next = candidate(authenticated(offer.files, offer), release)
          if (findChange(next) !== undefined) continue
          release = buildReleaseRecord(next).release
          for (const [filename, digest] of Object.entries(digestsOf(release))) {
            expect(known.get(filename) ?? digest).toBe(digest)
            known.set(filename, digest)
          }
        }
        expect(digestsOf(release)).toEqual(Object.fromEntries(known))
      }),
    )
  })
})
