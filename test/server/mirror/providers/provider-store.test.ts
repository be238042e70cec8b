import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import { CacheInventory } from '../../../../src/server/cache/inventory/inventory.ts'
import { ProviderStore } from '../../../../src/server/mirror/providers/provider-store.ts'
import type {
  ProviderArchiveRecord,
  ProviderReleaseRecord,
  ProviderVersionFrozenMarker,
  SignedOnlyTrustRecord,
} from '../../../../src/server/mirror/providers/release-record.ts'
import { openDataDirectory } from '../../../../src/server/store/disk/data-directory.ts'
import type { RecordKey, RecordStore } from '../../../../src/server/store/record-store.ts'
import { parseSha256OrThrow } from '../../../../src/terraform/protocol/package-hash.ts'
import { formatPlatform, parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { parseVersionOrThrow, type Version } from '../../../../src/terraform/protocol/versions/version.ts'
import { createInventoryFixture } from '../../cache/inventory/inventory-fixture.ts'
import { MemoryRecordStore } from '../../store/memory/memory-record-store.ts'
import { createTempDirectory } from '../../store/temp-directory.ts'
import { STUB_INVENTORY_PARTS } from '../../stub-parts.ts'
import { createLockingWriter } from '../locked-writes.ts'
import {
  captureRejection,
  createRecordingLog,
  gadgetProviderAddress,
  VERSION_1_0_0,
  widgetProviderAddress,
  widgetV1ReleaseId,
} from '../parts-fixture.ts'

const at = '2026-11-30T12:00:00.000Z'
const digest = parseSha256OrThrow('a'.repeat(64))
const linux = parsePlatform('linux_amd64')
const darwin = parsePlatform('darwin_arm64')
const VERSION_KEY: RecordKey = ['providers', 'registry.example.test', 'acme', 'widget', 'versions', '1.0.0']

const release: ProviderReleaseRecord = {
  format: 1,
  address: 'registry.example.test/acme/widget',
  version: VERSION_1_0_0,
  spelling: 'v1.0',
  generation: 1,
  firstSeenAt: at,
  recordedAt: at,
  complete: true,
  files: [{ filename: 'widget.zip', digest }],
  platforms: {
    linux_amd64: {
      filename: 'widget.zip',
      digest,
      archiveUrl: 'https://files.example.test/widget.zip?signature=x',
      protocols: ['5.0'],
      statedHashes: [],
      authentication: { rule: 'unsigned-checksums', digest, sums: digest },
      document: { os: 'linux', arch: 'amd64', unknown: { kept: [1, null] } },
      documentUrl: 'https://registry.example.test/download',
      packages: digest,
    },
  },
}
const frozen: ProviderVersionFrozenMarker = { format: 1, generation: 1, pinnedAt: at }
const trust: SignedOnlyTrustRecord = {
  format: 1,
  signedSince: at,
  version: VERSION_1_0_0,
  keyId: 'ABCD',
  fingerprint: 'abcd',
}

function archive(version: Version = VERSION_1_0_0, platform = linux): ProviderArchiveRecord {
  return {
    format: 1,
    address: 'registry.example.test/acme/widget',
    version,
    platform: formatPlatform(platform),
    filename: 'widget.zip',
    digest,
    size: 12,
    generation: 1,
    authentication: {
      rule: 'signed-checksums',
      digest,
      sums: digest,
      signature: digest,
      signer: { keyId: 'AB', fingerprint: 'ab', userId: 'Acme', signedAt: at, keyExpired: false, weak: false },
    },
    archiveUrl: 'https://files.example.test/widget.zip',
    cachedAt: at,
  }
}

const stores = [
  {
    name: 'memory',
    open: async (): Promise<{ records: RecordStore; close: () => Promise<void> }> => ({
      records: new MemoryRecordStore(),
      close: async () => undefined,
    }),
  },
  {
    name: 'disk',
    open: async (): Promise<{ records: RecordStore; close: () => Promise<void> }> => {
      const stack = new AsyncDisposableStack()
      const { path } = stack.use(await createTempDirectory())
      const dataDir = join(path, 'data')
      const directory = stack.use(await openDataDirectory({ dataDir, log: createRecordingLog().log }))
      return { records: directory.records, close: () => stack.disposeAsync() }
    },
  },
]

describe.each(stores)('ProviderStore with $name storage', ({ open }) => {
  let records: RecordStore
  let close: () => Promise<void>
  let lines: Record<string, unknown>[]

  beforeEach(async () => {
    const opened = await open()
    records = opened.records
    close = opened.close
  })
  afterEach(() => close())

  function openStore({ hasParent = false } = {}): ProviderStore {
    const recording = createRecordingLog()
    lines = recording.lines
    return new ProviderStore(
      records,
      new CacheInventory({ ...STUB_INVENTORY_PARTS, log: recording.log }),
      recording.log,
      { hasParent },
    )
  }

  it.each([
    ["a publisher's signature", { hasParent: false }, {}, trust],
    ["a publisher's signature at a sidecar", { hasParent: true }, {}, trust],
    ["a signature that an origin calls a mirror's", { hasParent: false }, { signed_by_mirror: true }, trust],
    ["a parent's substitute signature", { hasParent: true }, { signed_by_mirror: true }, undefined],
  ])("rebuilds a lost trust record only from a publisher's signature: %s", async (_, mirror, document, expected) => {
    await createLockingWriter(openStore()).saveRelease(widgetV1ReleaseId, release)
    expect(await openStore().findTrust(widgetProviderAddress)).toBeUndefined()
    const signer = { keyId: 'ABCD', fingerprint: 'abcd', userId: '', signedAt: at, keyExpired: false, weak: false }
    const authentication = { rule: 'signed-checksums', digest, sums: digest, signature: digest, signer } as const
    const platforms = Object.entries(release.platforms).map(([name, entry]) => [
      name,
      { ...entry, authentication, document },
    ])
    await createLockingWriter(openStore()).saveRelease(widgetV1ReleaseId, {
      ...release,
      platforms: Object.fromEntries(platforms),
    })
    expect(await openStore(mirror).findTrust(widgetProviderAddress)).toEqual(expected)
    expect(await openStore().findTrust(gadgetProviderAddress)).toBeUndefined()
  })

  it('returns saved provider records immediately, and after a restart', async () => {
    const before = openStore()
    expect(await before.find(widgetV1ReleaseId)).toEqual({ release: undefined, frozen: undefined, archives: new Map() })
    expect(await before.findTrust(widgetProviderAddress)).toBeUndefined()
    await before.saveTrust(widgetProviderAddress, trust)
    await createLockingWriter(before).saveRelease(widgetV1ReleaseId, release)
    await createLockingWriter(before).saveFreeze(widgetV1ReleaseId, frozen)
    await createLockingWriter(before).saveArchive({ ...widgetV1ReleaseId, platform: linux }, archive())
    for (const providerStore of [before, openStore()]) {
      expect(await providerStore.find(widgetV1ReleaseId)).toEqual({
        release,
        frozen,
        archives: new Map([['linux_amd64', archive()]]),
      })
      expect(await providerStore.findTrust(widgetProviderAddress)).toEqual(trust)
      expect(await providerStore.installableVersions(widgetProviderAddress)).toEqual(['1.0.0'])
    }
    expect(lines).toEqual([])
  })

  it('keeps the records of different versions and providers separate', async () => {
    const providerStore = openStore()
    await createLockingWriter(providerStore).saveArchive({ ...widgetV1ReleaseId, platform: linux }, archive())
    expect(await providerStore.find({ address: gadgetProviderAddress, version: VERSION_1_0_0 })).toEqual({
      release: undefined,
      frozen: undefined,
      archives: new Map(),
    })
    expect(await providerStore.installableVersions(gadgetProviderAddress)).toEqual([])
    expect(
      (await providerStore.find({ address: widgetProviderAddress, version: parseVersionOrThrow('1.0.1') })).archives
        .size,
    ).toBe(0)
  })

  it('lists a version as installable once its first archive is cached, in version order', async () => {
    const providerStore = openStore()
    const versions = ['1.10.0', '1.9.0', '1.9.0-beta.1', '1.9.0+build'].map(parseVersionOrThrow)
    for (const version of versions) {
      await createLockingWriter(providerStore).saveRelease(
        { address: widgetProviderAddress, version },
        { ...release, version },
      )
      await createLockingWriter(providerStore).saveFreeze({ address: widgetProviderAddress, version }, frozen)
      expect(await providerStore.installableVersions(widgetProviderAddress)).not.toContain(version)
      await createLockingWriter(providerStore).saveArchive(
        { address: widgetProviderAddress, version, platform: linux },
        archive(version),
      )
    }
    const expected = ['1.9.0-beta.1', '1.9.0', '1.9.0+build', '1.10.0']
    expect(await providerStore.installableVersions(widgetProviderAddress)).toEqual(expected)
    expect(await openStore().installableVersions(widgetProviderAddress)).toEqual(expected)
  })

  it('keeps all concurrent writes to the records of one version', async () => {
    const providerStore = openStore()
    await providerStore.find(widgetV1ReleaseId)
    const platforms = ['linux_amd64', 'linux_arm64', 'darwin_arm64', 'windows_amd64'].map(parsePlatform)
    await Promise.all([
      ...platforms.map((platform) =>
        createLockingWriter(providerStore).saveArchive(
          { ...widgetV1ReleaseId, platform },
          archive(VERSION_1_0_0, platform),
        ),
      ),
      createLockingWriter(providerStore).saveFreeze(widgetV1ReleaseId, frozen),
      createLockingWriter(providerStore).saveRelease(widgetV1ReleaseId, release),
    ])
    for (const each of [providerStore, openStore()]) {
      const cached = await each.find(widgetV1ReleaseId)
      expect([...cached.archives.keys()].sort()).toEqual(platforms.map(formatPlatform).sort())
      expect([cached.frozen, cached.release]).toEqual([frozen, release])
    }
  })

  it('does not lose a write to a version that is being read at the same time', async () => {
    await createLockingWriter(openStore()).saveRelease(widgetV1ReleaseId, release)
    const providerStore = openStore()
    const [, cached] = await Promise.all([
      createLockingWriter(providerStore).saveFreeze(widgetV1ReleaseId, frozen),
      providerStore.find(widgetV1ReleaseId),
    ])
    expect(cached.release).toEqual(release)
    expect((await providerStore.find(widgetV1ReleaseId)).frozen).toEqual(frozen)
  })

  it('ignores and logs unreadable provider records', async () => {
    const good = openStore()
    await createLockingWriter(good).saveArchive({ ...widgetV1ReleaseId, platform: linux }, archive())
    await createLockingWriter(good).saveArchive(
      { ...widgetV1ReleaseId, platform: darwin },
      archive(VERSION_1_0_0, darwin),
    )
    await records.put([...VERSION_KEY, 'release'], { ...release, format: 2 })
    await records.put([...VERSION_KEY, 'archives', 'linux_amd64'], { ...archive(), digest: 'not a digest' })
    await records.put(['providers', 'registry.example.test', 'acme', 'widget', 'trust'], [])
    const providerStore = openStore()
    const cached = await providerStore.find(widgetV1ReleaseId)
    expect(cached.release).toBeUndefined()
    expect([...cached.archives.keys()]).toEqual(['darwin_arm64'])
    expect(await providerStore.findTrust(widgetProviderAddress)).toBeUndefined()
    // The release is read twice, because it is the fallback for the trust record.
    const logged = new Set(lines.map(({ level, record }) => `${level} ${record}`))
    expect([...logged].map((line) => line.split(' '))).toEqual([
      ['error', `${VERSION_KEY.join('/')}/archives/linux_amd64`],
      ['error', `${VERSION_KEY.join('/')}/release`],
      ['error', 'providers/registry.example.test/acme/widget/trust'],
    ])
  })

  it('treats a version with a cached archive as frozen, even if its freeze record is damaged', async () => {
    const good = openStore()
    await createLockingWriter(good).saveFreeze(widgetV1ReleaseId, frozen)
    await createLockingWriter(good).saveArchive({ ...widgetV1ReleaseId, platform: linux }, archive())
    await records.put([...VERSION_KEY, 'pin'], { format: 'damaged' })
    expect((await openStore().find(widgetV1ReleaseId)).frozen).toEqual({ format: 1, generation: 1, pinnedAt: at })
  })

  it('deleting an archive keeps its release and freeze records, also after a restart', async () => {
    const before = openStore()
    await createLockingWriter(before).saveRelease(widgetV1ReleaseId, release)
    await createLockingWriter(before).saveFreeze(widgetV1ReleaseId, frozen)
    await createLockingWriter(before).saveArchive({ ...widgetV1ReleaseId, platform: linux }, archive())
    await createLockingWriter(before).saveArchive(
      { ...widgetV1ReleaseId, platform: darwin },
      archive(VERSION_1_0_0, darwin),
    )
    const epoch = before.epochs.of('registry.example.test/acme/widget')
    await createLockingWriter(before).deleteArchive({ ...widgetV1ReleaseId, platform: linux })
    await createLockingWriter(before).deleteArchive({ ...widgetV1ReleaseId, platform: linux })
    expect(epoch.isCurrent).toBe(false)
    for (const providerStore of [before, openStore()]) {
      expect([...(await providerStore.find(widgetV1ReleaseId)).archives.keys()]).toEqual(['darwin_arm64'])
      expect(await providerStore.installableVersions(widgetProviderAddress)).toEqual(['1.0.0'])
    }
    await createLockingWriter(before).deleteArchive({ ...widgetV1ReleaseId, platform: darwin })
    for (const providerStore of [before, openStore()]) {
      expect(await providerStore.find(widgetV1ReleaseId)).toEqual({ release, frozen, archives: new Map() })
      expect(await providerStore.installableVersions(widgetProviderAddress)).toEqual([])
    }
  })

  it('a version stays frozen if its freeze record was lost and its archive is deleted', async () => {
    await createLockingWriter(openStore()).saveArchive({ ...widgetV1ReleaseId, platform: linux }, archive())
    await createLockingWriter(openStore()).deleteArchive({ ...widgetV1ReleaseId, platform: linux })
    expect((await openStore().find(widgetV1ReleaseId)).frozen).toEqual({ format: 1, generation: 1, pinnedAt: at })
  })

  it('a purged version keeps its release and stays frozen, unless the forget option is set', async () => {
    const before = openStore()
    const other = parseVersionOrThrow('2.0.0')
    for (const version of [VERSION_1_0_0, other]) {
      await createLockingWriter(before).saveRelease(
        { address: widgetProviderAddress, version },
        { ...release, version },
      )
      await createLockingWriter(before).saveFreeze({ address: widgetProviderAddress, version }, frozen)
      await createLockingWriter(before).saveArchive(
        { address: widgetProviderAddress, version, platform: linux },
        archive(version),
      )
    }
    await records.put([...VERSION_KEY, 'archives', 'plan9_mips'], 'unreadable')
    await createLockingWriter(before).deleteVersion(widgetV1ReleaseId, { forget: false })
    for (const providerStore of [before, openStore()]) {
      expect(await providerStore.find(widgetV1ReleaseId)).toEqual({ release, frozen, archives: new Map() })
      expect(await providerStore.installableVersions(widgetProviderAddress)).toEqual([other])
    }
    expect(await records.children([...VERSION_KEY, 'archives'])).toEqual([])
    await createLockingWriter(before).deleteVersion(widgetV1ReleaseId, { forget: true })
    for (const providerStore of [before, openStore()]) {
      expect(await providerStore.find(widgetV1ReleaseId)).toEqual({
        release: undefined,
        frozen: undefined,
        archives: new Map(),
      })
      expect((await providerStore.find({ address: widgetProviderAddress, version: other })).archives.size).toBe(1)
    }
    expect(await records.children(VERSION_KEY)).toEqual([])
  })

  it('concurrent saves and deletions of provider records take effect in call order', async () => {
    const providerStore = openStore()
    const [saved, deleted] = [parseVersionOrThrow('1.1.0'), parseVersionOrThrow('1.2.0')]
    await Promise.all([
      createLockingWriter(providerStore).deleteArchive({
        address: widgetProviderAddress,
        version: saved,
        platform: linux,
      }),
      createLockingWriter(providerStore).saveArchive(
        { address: widgetProviderAddress, version: saved, platform: linux },
        archive(saved),
      ),
      createLockingWriter(providerStore).saveArchive(
        { address: widgetProviderAddress, version: deleted, platform: linux },
        archive(deleted),
      ),
      createLockingWriter(providerStore).saveArchive(
        { address: widgetProviderAddress, version: deleted, platform: darwin },
        archive(deleted, darwin),
      ),
      createLockingWriter(providerStore).deleteVersion(
        { address: widgetProviderAddress, version: deleted },
        { forget: true },
      ),
      providerStore.find({ address: widgetProviderAddress, version: deleted }),
    ])
    for (const each of [providerStore, openStore()]) {
      expect(await each.installableVersions(widgetProviderAddress)).toEqual([saved])
      expect([...(await each.find({ address: widgetProviderAddress, version: saved })).archives.keys()]).toEqual([
        'linux_amd64',
      ])
      expect((await each.find({ address: widgetProviderAddress, version: deleted })).archives.size).toBe(0)
    }
  })

  it('read() does not add a version to the in-memory cache', async () => {
    await createLockingWriter(openStore()).saveRelease(widgetV1ReleaseId, release)
    const providerStore = openStore()
    expect((await providerStore.read(widgetV1ReleaseId)).release).toEqual(release)
    await records.delete([...VERSION_KEY, 'release'])
    expect((await providerStore.read(widgetV1ReleaseId)).release).toBeUndefined()
    await createLockingWriter(providerStore).saveRelease(widgetV1ReleaseId, release)
    await records.delete([...VERSION_KEY, 'release'])
    expect((await providerStore.read(widgetV1ReleaseId)).release).toEqual(release)
  })

  it('ignores record directories whose names are not valid versions', async () => {
    await records.put([...VERSION_KEY.slice(0, -1), 'latest', 'archives', 'linux_amd64'], archive())
    expect(await openStore().installableVersions(widgetProviderAddress)).toEqual([])
  })
})

/** Fails `failures` times, and then works. */
class FailingRecordStore extends MemoryRecordStore {
  failures = 0

  override async children(prefix: RecordKey): Promise<string[]> {
    if (this.failures-- > 0) throw new MirrorError('STORAGE_FAILED', 'the disk', { operation: 'list' })
    return super.children(prefix)
  }

  override async put(key: RecordKey, document: unknown): Promise<void> {
    if (this.failures-- > 0) throw new MirrorError('STORAGE_FULL', 'the disk', { operation: 'write' })
    return super.put(key, document)
  }
}

describe('storage errors', () => {
  it('a failed read of provider records is not cached', async () => {
    const records = new FailingRecordStore()
    const providerStore = new ProviderStore(
      records,
      new CacheInventory({ ...STUB_INVENTORY_PARTS, log: createRecordingLog().log }),
      createRecordingLog().log,
    )
    records.failures = 1
    expect(await captureRejection(providerStore.find(widgetV1ReleaseId))).toMatchObject({ code: 'STORAGE_FAILED' })
    expect((await providerStore.find(widgetV1ReleaseId)).release).toBeUndefined()
    records.failures = 1
    expect(await captureRejection(providerStore.installableVersions(widgetProviderAddress))).toMatchObject({
      code: 'STORAGE_FAILED',
    })
    expect(await providerStore.installableVersions(widgetProviderAddress)).toEqual([])
  })

  it('a provider record that could not be written does not count as cached', async () => {
    const records = new FailingRecordStore()
    const providerStore = new ProviderStore(
      records,
      new CacheInventory({ ...STUB_INVENTORY_PARTS, log: createRecordingLog().log }),
      createRecordingLog().log,
    )
    for (const save of [
      () => createLockingWriter(providerStore).saveArchive({ ...widgetV1ReleaseId, platform: linux }, archive()),
      () => createLockingWriter(providerStore).saveFreeze(widgetV1ReleaseId, frozen),
      () => createLockingWriter(providerStore).saveRelease(widgetV1ReleaseId, release),
      () => providerStore.saveTrust(widgetProviderAddress, trust),
    ]) {
      await providerStore.find(widgetV1ReleaseId)
      records.failures = 1
      expect(await captureRejection(save())).toMatchObject({ code: 'STORAGE_FULL' })
    }
    expect(await providerStore.find(widgetV1ReleaseId)).toEqual({
      release: undefined,
      frozen: undefined,
      archives: new Map(),
    })
    expect(await providerStore.installableVersions(widgetProviderAddress)).toEqual([])
    expect(await providerStore.findTrust(widgetProviderAddress)).toBeUndefined()
  })
})

it('a version can be written only through its lock, and only while that is held', async () => {
  const { providerStore } = createInventoryFixture()
  // @ts-expect-error The store has no writes of its own.
  expect(providerStore.saveRelease).toBeUndefined()
  // @ts-expect-error Nor has its reader.
  expect(providerStore.records.saveRelease).toBeUndefined()
  const version = await providerStore.lock(widgetV1ReleaseId)
  version[Symbol.dispose]()
  await expect(version.saveRelease(release)).rejects.toThrow('no longer locked')
})
