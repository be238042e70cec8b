import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import { describe, expect, test } from 'vitest'
import { z } from 'zod'
import { silentLog } from '../../../src/base/log.ts'
import { SharedGitBundleStore } from '../../../src/server/fleet/shared-bundles.ts'
import { SharedGitTagStore } from '../../../src/server/fleet/shared-tags.ts'
import { SharedVersionDateStore } from '../../../src/server/fleet/shared-version-dates.ts'
import { InHouseBucketReleaseStore } from '../../../src/server/in-house/bucket-release-store.ts'
import { FleetSigningKey } from '../../../src/server/in-house/fleet-signing-key.ts'
import { createInternalRequestContext } from '../../../src/server/mirror/request-context.ts'
import { createSharedIssuerKeyStore } from '../../../src/server/startup/shared-issuer-keys.ts'
import { blobObjectName } from '../../../src/server/store/bucket/bucket-blobs.ts'
import type { FleetStore } from '../../../src/server/store/bucket/fleet-store.ts'
import type { IncomingGitBundle } from '../../../src/server/upstream/git-repository-store.ts'
import { JsonWebKeySet } from '../../../src/server/upstream/openid-issuer.ts'
import { parsePlatform } from '../../../src/terraform/protocol/platform.ts'
import { parseRepositoryFromGitSource } from '../../../src/terraform/protocol/repository-address.ts'
import { stubOf } from '../../fixtures/stub.ts'
import { TestJwtSigningKey } from '../access/issuer.ts'
import { neverAbortedSignal } from '../cache/inventory/inventory-fixture.ts'
import { ORIGIN_HOST } from '../interleavings/origin.ts'
import type { InMemoryDisk, InMemoryReplica } from '../interleavings/replica.ts'
import { silentAudit } from '../interleavings/steps.ts'
import {
  describeError,
  getItemVersion,
  InMemoryMirrors,
  ITEM_ADDRESSES,
  importFile,
  install,
} from './in-memory-mirrors.ts'
import { VERSION_1_0_0, widgetProviderAddress, widgetV1ReleaseId } from './parts-fixture.ts'
import { sha256OfBytes } from './scripted-upstream.ts'

const KINDS = ['provider', 'module'] as const
const OLD_KEY = 'old-key-'.repeat(5)
const NEW_KEY = 'new-key-'.repeat(5)
const INVALID = /^BUCKET_RECORD_INVALID/
const SEALED = { mode: 'sealed' }
const RECORD_NAMES = {
  provider: `releases/${ITEM_ADDRESSES.provider}/1.0.0.json`,
  module: `modules/${ITEM_ADDRESSES.module}/1.0.0.json`,
}
const TRUST_RECORD = `trust/${ITEM_ADDRESSES.provider}.json`

type Replica = InMemoryReplica & { readonly store: FleetStore }

/** Replicas, and what someone can do who has access to their bucket, but not their key. */
class Fleet extends InMemoryMirrors {
  async join(settings: object = {}, disk?: InMemoryDisk): Promise<Replica> {
    const replica = await this.start({ ...withKeys(OLD_KEY), ...settings }, disk)
    const { fleetStore: store } = replica.mirror
    if (store === undefined) throw new Error('the mirror has no bucket')
    return { ...replica, store }
  }

  async read(name: string): Promise<string> {
    const found = await this.bucket.read(name)
    if (found === undefined) throw new Error(`the bucket has no ${name}`)
    return found.text
  }

  overwrite(name: string, content: string | Buffer): Promise<void> {
    const bytes = Buffer.from(content)
    return this.bucket.upload(name, { size: bytes.length, read: () => Readable.from([bytes]) })
  }

  async overwriteAll(prefix: string, content: string | Buffer): Promise<void> {
    for await (const { name } of this.bucket.list(prefix)) await this.overwrite(name, content)
  }

  /** The record stays readable, and only its MAC shows the change. */
  async alter(name: string): Promise<void> {
    await this.overwrite(name, (await this.read(name)).replace('"generation":', '"generation":1'))
  }
}

function withKeys(...key: string[]) {
  return { shared: { bucket: 'fleet', key } }
}

/** A fleet whose bucket has version 1.0.0 with the content `first`. */
async function openFleetWith(kind: (typeof KINDS)[number]) {
  const fleet = new Fleet()
  await fleet.release('first')
  const first = await fleet.join()
  expect(await install(first, kind)).toBe('first')
  expect(await install(await fleet.join(SEALED), kind)).toBe('first')
  return { fleet, first }
}

function listPackages({ mirror }: Replica, id = widgetV1ReleaseId): Promise<string> {
  const listing = mirror.providers.listPackages(mirror.view, id, createInternalRequestContext())
  return listing.then(() => 'listed', describeError)
}

describe.each(KINDS)('a %s in the bucket', (kind) => {
  const forged = kind === 'module' ? gzipSync('# forged\n') : Buffer.from('# forged\n')

  test('is not served with other bytes than the recorded ones, but is fetched again', async () => {
    const { fleet } = await openFleetWith(kind)
    await fleet.overwriteAll('blobs/', forged)
    const sealed = await fleet.join(SEALED)
    expect(await install(sealed, kind)).toMatch(/^NOT_CACHED/)
    expect(await sealed.disk.blobs.stat(sha256OfBytes(forged))).toBeUndefined()

    await fleet.overwriteAll('blobs/', forged)
    expect(await install(await fleet.join(), kind)).toBe('first')
  })

  test('is not replaced with a republished version after its archive was damaged', async () => {
    const { fleet } = await openFleetWith(kind)
    await fleet.overwriteAll('blobs/', forged)
    await fleet.release('second')
    expect(await install(await fleet.join(), kind)).toMatch(/^(?:CHECKSUM_MISMATCH|RELEASE_CHANGED)/)
  })

  test('is neither served nor replaced if its record was altered', async () => {
    const { fleet, first } = await openFleetWith(kind)
    await fleet.alter(RECORD_NAMES[kind])
    await fleet.release('second')
    const replica = await fleet.join()
    expect(await install(replica, kind)).toMatch(INVALID)
    expect(await importFile(replica, await fleet.exportRelease(kind, 'second'))).toMatch(INVALID)
    expect(await install(first, kind)).toBe('first')
  })

  test('is not served as another version whose record is a copy', async () => {
    const { fleet } = await openFleetWith(kind)
    await fleet.release('second', { version: '2.0.0' })
    await fleet.overwrite(RECORD_NAMES[kind].replace('1.0.0', '2.0.0'), await fleet.read(RECORD_NAMES[kind]))
    expect(await install(await fleet.join(), kind, '2.0.0')).toMatch(INVALID)
  })

  test('is not replaced by an import at a replica without a copy', async () => {
    const { fleet } = await openFleetWith(kind)
    const file = await fleet.exportRelease(kind, 'second')
    expect(await importFile(await fleet.join(SEALED), file)).toMatch(/^RELEASE_CHANGED/)
    expect(await install(await fleet.join(SEALED), kind)).toBe('first')
  })

  test('neither replaces nor takes in the different copy of a mirror that joins the fleet', async () => {
    const { fleet } = await openFleetWith(kind)
    const record = await fleet.read(RECORD_NAMES[kind])
    await fleet.providers.publish('1.0.0', { bytes: (platform) => Buffer.from(`# second ${platform}`) })
    fleet.modules.text = '# second\n'
    const single = await fleet.start()
    expect(await install(single, kind)).toBe('second')
    await single.stop()

    const joined = await fleet.join({}, single.disk)
    await joined.catchUp()
    expect(await install(joined, kind)).toBe('second')
    expect(await fleet.read(RECORD_NAMES[kind])).toBe(record)
  })
})

test("an altered record does not make a replica list the origin's checksums", async () => {
  const { fleet } = await openFleetWith('provider')
  expect(await listPackages(await fleet.join())).toBe('listed')
  await fleet.alter(RECORD_NAMES.provider)
  expect(await listPackages(await fleet.join())).toMatch(INVALID)
})

test('a replica does not download an object above maxArchiveSize', async () => {
  const { fleet } = await openFleetWith('provider')
  const limits = { archives: { maxArchiveSize: '5B' } }
  expect(await install(await fleet.join({ ...SEALED, ...limits }), 'provider')).toMatch(/^NOT_CACHED/)
})

test('a replica with another key does not start', async () => {
  const { fleet } = await openFleetWith('module')
  await expect(fleet.join(withKeys(NEW_KEY))).rejects.toThrow('was not signed with shared.key')
})

describe('a provider that one replica has cached with a signature', () => {
  const unsignedId = { ...widgetV1ReleaseId, version: getItemVersion('provider', '2.0.0').version }

  async function openFleet() {
    const opened = await openFleetWith('provider')
    const unsigned = await opened.fleet.exportRelease('provider', 'second', { version: '2.0.0', isSigned: false })
    expect(await importFile(await opened.fleet.start(SEALED), unsigned)).toBe('')
    return { ...opened, unsigned }
  }

  test.each([
    ['is intact', false, /^SIGNATURE_REQUIRED/],
    ['was altered', true, INVALID],
  ])('gets no unsigned version at a new replica if its trust record %s', async (_, isAltered, rejection) => {
    const { fleet, unsigned } = await openFleet()
    if (isAltered) await fleet.alter(TRUST_RECORD)
    expect(await listPackages(await fleet.join(), unsignedId)).toMatch(rejection)
    expect(await importFile(await fleet.join(SEALED), unsigned)).toMatch(rejection)
  })

  test('gets no unsigned version at a replica that has read its trust record, even if that is deleted', async () => {
    const { fleet } = await openFleet()
    const replica = await fleet.join()
    await listPackages(replica, unsignedId)
    await fleet.bucket.delete(TRUST_RECORD)
    await replica.store.changes.announce('trust', [ITEM_ADDRESSES.provider])
    await replica.catchUp()
    expect(await install(replica, 'provider', '2.0.0')).toMatch(/^SIGNATURE_REQUIRED/)
  })

  test('stays signed in the bucket if a mirror joins with an unsigned copy of the same files', async () => {
    const { fleet } = await openFleetWith('provider')
    await fleet.release('first', { isSigned: false })
    const single = await fleet.start()
    expect(await install(single, 'provider')).toBe('first')
    await single.stop()
    await (await fleet.join({}, single.disk)).catchUp()
    expect(await fleet.read(RECORD_NAMES.provider)).toContain('"rule":"signed-checksums"')
  })
})

describe('a record that was rolled back', () => {
  const KEY = ['note']
  const write = ({ store }: Replica, text: string) => store.records.update(KEY, z.string(), () => text)
  const read = ({ store }: Replica) => store.records.read(KEY, z.string()).catch(describeError)

  test.each<[string, (fleet: Fleet, writer: Replica, reader: Replica) => Promise<Replica>]>([
    ['the replica that wrote the newer one', async (_, writer) => writer],
    ['a replica that has read the newer one', async (_, __, reader) => reader],
    ['a replica that has restarted', (fleet, writer) => fleet.join({}, writer.disk)],
    [
      'a replica after a rotation of the key',
      async (fleet, writer) => {
        await (await fleet.join(withKeys(NEW_KEY, OLD_KEY))).store.signAgain(neverAbortedSignal)
        return await fleet.join(withKeys(NEW_KEY, OLD_KEY), writer.disk)
      },
    ],
  ])('is rejected by %s', async (_, chooseReplica) => {
    const fleet = new Fleet()
    const [writer, reader] = [await fleet.join(), await fleet.join()]
    await write(writer, 'older')
    const older = await fleet.read('note.json')
    await write(writer, 'newer')
    expect(await read(reader)).toBe('newer')
    await fleet.overwrite('note.json', older)
    expect(await read(await chooseReplica(fleet, writer, reader))).toMatch('older than one that this replica has seen')
  })
})

test('a rotation of the key signs the intact records again, but not an altered one', async () => {
  const { fleet, first } = await openFleetWith('provider')
  expect(await install(first, 'module')).toBe('first')
  await fleet.alter(RECORD_NAMES.module)
  await (await fleet.join(withKeys(NEW_KEY, OLD_KEY))).store.signAgain(neverAbortedSignal)
  const rotated = await fleet.join(withKeys(NEW_KEY))
  expect(await install(rotated, 'provider')).toBe('first')
  expect(await install(rotated, 'module')).toMatch(INVALID)
})

const REPOSITORY = parseRepositoryFromGitSource(`git::https://${ORIGIN_HOST}/acme/net`)

function openTags({ store }: Replica, own = new Map<string, string>()): SharedGitTagStore {
  return new SharedGitTagStore(stubOf({ store, tags: stubOf({ read: async () => own }) }))
}

function addTags(replica: Replica, tags: Record<string, string>) {
  const seen = { format: 1 as const, releases: {}, accepted: [] }
  return openTags(replica).add(REPOSITORY, new Map(Object.entries(tags)), { seen, accepted: undefined })
}

function openPublished({ store }: Replica): InHouseBucketReleaseStore {
  return new InHouseBucketReleaseStore(store, stubOf({}))
}

function publishProvider(published: InHouseBucketReleaseStore, content: string): Promise<boolean> {
  const bytes = Buffer.from(content)
  const file = { filename: 'widget.zip', size: bytes.length, read: () => Readable.from([bytes]) }
  const packages = [{ ...file, platform: parsePlatform('linux_amd64'), digest: async () => sha256OfBytes(bytes) }]
  const release = { version: VERSION_1_0_0, publishedAt: 0, protocols: [], sums: undefined, signature: undefined }
  return published.addProvider(widgetProviderAddress, { ...release, packages })
}

/** The contents of the published provider's packages. */
async function readPublished(published: InHouseBucketReleaseStore): Promise<string[]> {
  const packages = (await published.providers(widgetProviderAddress)).flatMap((release) => release.packages)
  return await Array.fromAsync(packages, async ({ read }) => String(await buffer(read())))
}

const PUBLISHED_RECORD = `published/providers/${ITEM_ADDRESSES.provider}/1.0.0.json`

test.each<[name: string, prefix: string, use: (replica: Replica) => Promise<unknown>]>([
  ["a repository's release tags", 'git/', (replica) => addTags(replica, { 'v1.0.0': 'a' })],
  ['a published version', PUBLISHED_RECORD, (replica) => publishProvider(openPublished(replica), 'first')],
  [
    'the signing key',
    'published/signing-key',
    ({ store, disk }) => new FleetSigningKey({ fleetStore: store, records: disk.records, log: silentLog() }).get(),
  ],
  [
    'the dates of versions',
    'history/',
    ({ mirror, store }) => {
      const dates = new SharedVersionDateStore(stubOf({ store, sources: mirror.sources, freshForMs: 1 }))
      const change = (record: { format: 1 }) => ({ ...record, published: { '1.0.0': 1 } })
      return dates.exchange(['history', 'widget'], { format: 1, published: {} }, { change, isNeeded: true })
    },
  ],
])('a new replica does not replace an altered record of %s', async (_, prefix, use) => {
  const fleet = new Fleet()
  const first = await fleet.join()
  await use(first)
  await first.catchUp()
  await first.stop()
  for await (const { name } of fleet.bucket.list(prefix)) await fleet.alter(name)
  await expect(use(await fleet.join())).rejects.toMatchObject({ code: 'BUCKET_RECORD_INVALID' })
})

test.each<{
  name: string
  prefix: string
  write: (replica: Replica) => Promise<unknown> | undefined
  isUsed: (replica: Replica) => Promise<boolean>
}>([
  {
    name: "an issuer's keys",
    prefix: 'issuers/',
    write: ({ store }) =>
      void createSharedIssuerKeyStore(store).share(
        ['issuers', 'ci'],
        JsonWebKeySet.parse(new TestJwtSigningKey().keySet),
      ),
    isUsed: async ({ store }) => (await createSharedIssuerKeyStore(store).find(['issuers', 'ci'])) !== undefined,
  },
  {
    name: 'a job',
    prefix: 'jobs/',
    write: ({ operations }) => operations.verify.start({ prefix: '', repair: false }, silentAudit),
    isUsed: async ({ operations }) => (await operations.jobs.list({ limit: 1 })).items.length > 0,
  },
  {
    name: 'the saved index',
    prefix: 'index/',
    // This index says that the module's record has no archive.
    async write(replica) {
      await install(replica, 'module')
      const [{ key = [], etag = '' } = {}] = await replica.store.records.list(['modules'])
      await replica.store.records.add(['index', '1', '00000'], [[key, etag, '{"rows":[],"otherBlobs":[]}']])
    },
    isUsed: async ({ mirror }) => (await mirror.fleet?.inventory.contents(neverAbortedSignal))?.items.length === 0,
  },
])('a new replica ignores an altered record of $name', async ({ prefix, write, isUsed }) => {
  const fleet = new Fleet()
  const first = await fleet.join()
  await write(first)
  await first.catchUp()
  await first.stop()
  expect(await isUsed(await fleet.join())).toBe(true)
  for await (const { name } of fleet.bucket.list(prefix)) await fleet.alter(name)
  expect(await isUsed(await fleet.join())).toBe(false)
})

test('a replica does not download a git bundle that is larger than its record says', async () => {
  const fleet = new Fleet()
  const { store } = await fleet.join()
  const bundle = { digest: sha256OfBytes(Buffer.from('bundle')), size: 'bundle'.length }
  async function download(content: string): Promise<string> {
    await fleet.overwrite(blobObjectName(bundle.digest), content)
    const saved: Uint8Array[] = []
    const gitStore = {
      async import(_: unknown, { receive }: IncomingGitBundle) {
        await receive(async (bytes) => void saved.push(...(await Array.fromAsync(bytes))))
        return { isChanged: true }
      },
    }
    const bundles = new SharedGitBundleStore(stubOf({ store, gitStore, log: silentLog() }), stubOf({}), stubOf({}))
    await bundles.importBundle(REPOSITORY, stubOf({ bundle }), stubOf({ signal: neverAbortedSignal }))
    return String(Buffer.concat(saved))
  }
  expect([await download('bundle'), await download('a larger object')]).toEqual(['bundle', ''])
})

test('a release tag keeps its first commit, in the bucket and at a replica whose commit differs', async () => {
  const replica = await new Fleet().join()
  await addTags(replica, { 'v1.0.0': 'first' })
  const record = await addTags(replica, { 'v1.0.0': 'moved', 'v2.0.0': 'new' })
  expect(record.releases).toEqual({ 'v1.0.0': 'first', 'v2.0.0': 'new' })
  const merged = await openTags(replica, new Map([['v1.0.0', 'own']])).merge(REPOSITORY, record)
  expect(Object.fromEntries(merged)).toEqual({ 'v1.0.0': 'own', 'v2.0.0': 'new' })
})

test.each<[string, (fleet: Fleet) => Promise<unknown>]>([
  ['deleted', (fleet) => fleet.bucket.delete('pins/base.json')],
  ['altered', (fleet) => fleet.alter('pins/base.json')],
])('a replica restores a pin set whose record was %s', async (_, tamper) => {
  const { fleet, first } = await openFleetWith('module')
  const item = `${ITEM_ADDRESSES.module} 1.0.0`
  await first.operations.pins.put('base', { items: [item], lockFiles: [], jobs: [] }, silentAudit)
  await tamper(fleet)
  await first.catchUp()
  expect(await (await fleet.join()).operations.pins.get('base')).toMatchObject({ items: [item] })
})

test('a replica that has no copy of an altered pin set purges nothing', async () => {
  const { fleet, first } = await openFleetWith('module')
  await first.operations.pins.put('base', { items: [ITEM_ADDRESSES.module], lockFiles: [], jobs: [] }, silentAudit)
  await first.stop()
  await fleet.alter('pins/base.json')
  const { operations } = await fleet.join()
  await expect(operations.purge.purge(getItemVersion('module'), { forget: false, audit: silentAudit })).rejects.toThrow(
    'pins/base.json',
  )
})

describe('a version that was published to the bucket', () => {
  async function openFleet() {
    const fleet = new Fleet()
    const published = openPublished(await fleet.join())
    await publishProvider(published, 'first')
    expect(await readPublished(published)).toEqual(['first'])
    return { fleet, published }
  }

  test('is not replaced by a second publication', async () => {
    const { published } = await openFleet()
    expect(await publishProvider(published, 'second')).toBe(false)
    expect(await readPublished(published)).toEqual(['first'])
  })

  test('is not served with other bytes than the recorded ones', async () => {
    const { fleet, published } = await openFleet()
    await fleet.overwriteAll('published/files/', 'other')
    await expect(readPublished(published)).rejects.toThrow('is missing or altered')
  })

  test('does not come back if its record is rolled back after it was unpublished', async () => {
    const { fleet, published } = await openFleet()
    const older = await fleet.read(PUBLISHED_RECORD)
    await published.removal.remove(getItemVersion('provider'), { before: Infinity, digests: [] })
    await fleet.overwrite(PUBLISHED_RECORD, older)
    expect(await readPublished(published)).toEqual([])
  })
})
