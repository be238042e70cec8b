import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { silentLog } from '../../../src/base/log.ts'
import { BucketGitBundleRemover } from '../../../src/server/fleet/git-bundle-remover.ts'
import { SharedGitBundleStore } from '../../../src/server/fleet/shared-bundles.ts'
import { SharedJobRecord } from '../../../src/server/fleet/shared-journal.ts'
import {
  type FleetRepositorySyncStrategyParts,
  purgeSharedRepository,
  SharedGitTagStore,
} from '../../../src/server/fleet/shared-tags.ts'
import { InHouseBucketReleaseRemover } from '../../../src/server/in-house/bucket-release-remover.ts'
import { InHouseBucketReleaseStore } from '../../../src/server/in-house/bucket-release-store.ts'
import type { InHouseProviderRelease } from '../../../src/server/in-house/releases.ts'
import { blobObjectName } from '../../../src/server/store/bucket/bucket-blobs.ts'
import { FetchLeaseCoordinator } from '../../../src/server/store/bucket/fetch-leases.ts'
import type { FleetStore } from '../../../src/server/store/bucket/fleet-store.ts'
import { parsePlatform } from '../../../src/terraform/protocol/platform.ts'
import { parseRepositoryAddress } from '../../../src/terraform/protocol/repository-address.ts'
import { stubOf } from '../../fixtures/stub.ts'
import { neverAbortedSignal, parseTestPackageId, sha256OfText } from '../cache/inventory/inventory-fixture.ts'
import { readSharedItem } from '../interleavings/invariants.ts'
import type { InMemoryReplica } from '../interleavings/replica.ts'
import { getTestItemVersion, INTERLEAVING_STEPS, silentAudit } from '../interleavings/steps.ts'
import { InterleavingEnvironment, type InterleavingSetup } from '../interleavings/world.ts'

const FLEET: InterleavingSetup = { kind: 'provider', replicas: 2 }
const HOUR_MS = 3_600_000
/** Before this write, a cleanup has chosen its objects. After it, the cleanup checks them again. */
const ANNOUNCEMENT = 'before bucket.write(deletions.json'
const log = silentLog()

let world: InterleavingEnvironment
let first: FleetStore
let second: FleetStore

beforeEach(async () => {
  vi.useFakeTimers({ toFake: ['Date'] })
  world = await InterleavingEnvironment.open(FLEET)
  first = world.first.mirror.fleetStore as FleetStore
  second = world.last.mirror.fleetStore as FleetStore
})
afterEach(async () => {
  await world[Symbol.asyncDispose]()
  vi.useRealTimers()
  vi.restoreAllMocks()
})

function interrupt<T>(operation: () => Promise<T>, point: string, meanwhile: () => Promise<unknown>): Promise<T> {
  return world.scheduler.interrupt(operation, { point }, meanwhile)
}

const toSource = (content: string) => ({ size: content.length, read: () => Readable.from([Buffer.from(content)]) })

/** The contents of the objects below a prefix, sorted. */
async function readObjects(prefix: string): Promise<string[]> {
  const objects = await Array.fromAsync(world.bucket.list(prefix))
  const contents = await Promise.all(objects.map(({ name }) => world.bucket.read(name)))
  return contents.map((content) => content?.text ?? '').sort()
}

describe('archives', () => {
  const digest = sha256OfText('archive')
  const upload = (content: string) => world.bucket.upload(blobObjectName(digest), toSource(content))
  const cleanUp = async () => await world.first.mirror.fleet?.maintain(neverAbortedSignal)

  test('a damaged archive is deleted, unless a replica uploads it again', async () => {
    const download = () => first.blobs.download(digest)
    await upload('damaged')
    await download()
    expect(await readObjects('blobs/')).toEqual([])

    await upload('damaged')
    await interrupt(download, ANNOUNCEMENT, () => upload('archive'))
    expect(await readObjects('blobs/')).toEqual(['archive'])
  })

  test('an old archive without a record is deleted', async () => {
    await upload('archive')
    vi.advanceTimersByTime(HOUR_MS)
    await cleanUp()
    expect(await readObjects('blobs/')).toEqual([])
  })

  test('an archive that is stored during its deletion can be read under its spare name', async () => {
    await upload('archive')
    vi.advanceTimersByTime(HOUR_MS)
    const store = () => second.blobs.ensureStored(digest, { source: toSource('archive') })
    await interrupt(cleanUp, 'before bucket.delete(blobs/', store)
    const objects = await Array.fromAsync(first.blobs.list())
    expect(objects.map(({ name }) => name)).toEqual([`${blobObjectName(digest)}.1`])
    expect(await first.blobs.download(digest)).toBe(true)
  })

  test('the late upload of a replaced archive does not count as the upload of the new one', async () => {
    const fetchAndUpload = async (replica: InMemoryReplica): Promise<void> => {
      await INTERLEAVING_STEPS.fetch(replica, world)
      await replica.mirror.fleetStore?.retryPolicy.idle()
    }
    const readShared = () => readSharedItem(first, getTestItemVersion(world))
    const replaceWithoutUpload = async (): Promise<void> => {
      await world.origin.publish()
      await INTERLEAVING_STEPS.accept(world.last, world)
      using _failing = vi.spyOn(world.bucket, 'upload').mockRejectedValue(new Error('killed'))
      await fetchAndUpload(world.last)
    }
    await interrupt(() => fetchAndUpload(world.first), 'after bucket.upload', replaceWithoutUpload)
    expect(await readShared()).toMatchObject({ digest: expect.any(String), isStored: false })
    await world.converge()
    expect(await readShared()).toMatchObject({ isStored: true })
  })

  test('an archive that is fetched again survives a cleanup, and then the late DELETE of a retried purge', async () => {
    const fetched = await INTERLEAVING_STEPS.fetch(world.first, world)
    await world.converge()
    vi.spyOn(world.bucket, 'delete').mockImplementationOnce(async (name) => {
      await world.bucket.delete(name)
      return { isRepeated: true }
    })
    await INTERLEAVING_STEPS.purge(world.first, world)
    expect(await first.blobs.has(fetched)).toBe(false)

    await INTERLEAVING_STEPS.fetch(world.first, world)
    await world.converge()
    await cleanUp()
    await world.bucket.delete(blobObjectName(fetched))
    expect(await first.blobs.has(fetched)).toBe(true)
  })
})

describe('git repositories', () => {
  const NET = parseRepositoryAddress('git.example.test', 'acme/net')
  const FORK = parseRepositoryAddress('git.example.test', 'acme/fork')
  const UPLOAD = 'after bucket.upload(blobs/'

  /** A replica's copy of a repository with these release tags. Its bundle is the text `bundle`. */
  function createCopy(store: FleetStore, bundle: string, tags: Record<string, string>, address = NET) {
    type Parts = FleetRepositorySyncStrategyParts
    const commits = new Map(Object.entries(tags).map(([tag, commit]) => [`refs/tags/${tag}`, commit]))
    const exported = { ...toSource(bundle), digest: sha256OfText(bundle), [Symbol.asyncDispose]: async () => undefined }
    const parts = stubOf<Parts>({
      store,
      space: stubOf<Parts['space']>({ use: (_address: unknown, work: () => unknown) => work() }),
      gitStore: stubOf<Parts['gitStore']>({
        has: async () => true,
        isIntact: async () => true,
        head: async () => undefined,
        commits: async () => commits,
        export: async () => exported,
      }),
    })
    const sharedTags = new SharedGitTagStore(parts)
    const bundles = new SharedGitBundleStore(parts, sharedTags, new BucketGitBundleRemover(store, neverAbortedSignal))
    return {
      read: () => sharedTags.read(address),
      /** Shares the tags and the bundle, as a fetch does. */
      async share(accepted?: string): Promise<void> {
        const seen = await sharedTags.read(address)
        await sharedTags.add(address, new Map(Object.entries(tags)), { seen, accepted })
        await bundles.publish(address, { seen, maxAgeMs: 0, signal: neverAbortedSignal })
      },
    }
  }

  async function purge({ forget = false, address = NET } = {}): Promise<void> {
    const { bundles } = await purgeSharedRepository(second, address, forget)
    await new BucketGitBundleRemover(second, neverAbortedSignal).delete(bundles.keys())
  }

  test.each([
    { event: 'nothing', point: UPLOAD, meanwhile: async () => undefined, bundle: 'ours', tags: { v1: 'a' } },
    {
      event: 'a purge before the bundle is created',
      point: 'after bucket.write(git/',
      meanwhile: () => purge(),
      bundle: undefined,
      tags: { v1: 'a' },
    },
    {
      event: 'a purge during the upload',
      point: UPLOAD,
      meanwhile: () => purge(),
      bundle: undefined,
      tags: { v1: 'a' },
    },
    {
      event: 'a purge after the bundle was recorded',
      point: 'after bucket.write(git/',
      occurrence: 2,
      meanwhile: () => purge(),
      bundle: undefined,
      tags: { v1: 'a' },
    },
    {
      event: 'purge --forget',
      point: 'after bucket.read(git/',
      meanwhile: () => purge({ forget: true }),
      bundle: undefined,
      tags: {},
    },
    {
      event: 'a bundle with more releases',
      point: UPLOAD,
      meanwhile: () => createCopy(second, 'theirs', { v1: 'a', v2: 'c' }).share(),
      bundle: 'theirs',
      tags: { v1: 'a', v2: 'c' },
    },
    {
      event: 'refresh --accept',
      point: UPLOAD,
      meanwhile: () => createCopy(second, 'theirs', { v1: 'b' }).share('v1'),
      bundle: 'theirs',
      tags: { v1: 'b' },
    },
  ])('a fetch does not undo what another replica does meanwhile: $event', async (row) => {
    const ours = createCopy(first, 'ours', { v1: 'a' })
    await world.scheduler.interrupt(() => ours.share(), row, row.meanwhile)
    const { bundle, releases } = await ours.read()
    expect(releases).toEqual(row.tags)
    expect(bundle?.digest).toBe(row.bundle && sha256OfText(row.bundle))
    expect(await readObjects('blobs/')).toEqual(row.bundle ? [row.bundle] : [])
  })

  test('the commit of a tag that another replica has just shared wins', async () => {
    const ours = createCopy(first, 'ours', { v1: 'a', v2: 'c' })
    await interrupt(ours.share, 'before bucket.write(git/', createCopy(second, 'theirs', { v1: 'b' }).share)
    expect((await ours.read()).releases).toEqual({ v1: 'b', v2: 'c' })
  })

  test('a bundle that is deleted before its record is written is uploaded again', async () => {
    await createCopy(second, 'same', { v1: 'a' }, FORK).share()
    const ours = createCopy(first, 'same', { v1: 'a' })
    await interrupt(ours.share, 'after bucket.stat(blobs/', async () => {
      await purge({ address: FORK })
      expect(await readObjects('blobs/')).toEqual([])
    })
    expect(await readObjects('blobs/')).toEqual(['same'])
  })

  test('a purge keeps a bundle that a fork has begun to use', async () => {
    await createCopy(second, 'same', { v1: 'a' }).share()
    await interrupt(purge, ANNOUNCEMENT, createCopy(first, 'same', { v1: 'a' }, FORK).share)
    expect(await readObjects('blobs/')).toEqual(['same'])
  })

  test.each([
    { pin: 'pinned', isPinned: true, result: 'kept' },
    { pin: 'not pinned', isPinned: false, result: 5 },
  ])('a replica that learns of a purge keeps only a pinned copy: $pin', async (row) => {
    const sharedTags = new SharedGitTagStore(
      stubOf({
        records: world.first.disk.records,
        pins: { isPinned: () => row.isPinned },
        space: { delete: async () => 5 },
      }),
    )
    const { record } = await purgeSharedRepository(second, NET, false)
    expect(await sharedTags.applyPurge(NET, record)).toBe(row.result)
  })
})

describe('published versions', () => {
  const CONTENT = 'a provider'
  const toItem = (version: string) =>
    ({ kind: 'provider', ...parseTestPackageId(`acme/tool ${version} linux_amd64`) }) as const
  const openStore = (store: FleetStore) => new InHouseBucketReleaseStore(store, stubOf({}))

  function publish(store: FleetStore, versionText: string, content = CONTENT): Promise<boolean> {
    const { address, version } = toItem(versionText)
    const digest = async () => sha256OfText(content)
    const packages = [{ ...toSource(content), platform: parsePlatform('linux_amd64'), filename: 'tool.zip', digest }]
    return openStore(store).addProvider(address, stubOf<InHouseProviderRelease>({ version, protocols: [], packages }))
  }

  /** `before` is the time of the tombstone at a replica that follows, and infinite for the operator's command. */
  const unpublish = (before = Number.POSITIVE_INFINITY) =>
    new InHouseBucketReleaseRemover(first).remove(toItem('1.0.0'), { before, digests: [sha256OfText(CONTENT)] })

  async function downloadAll(): Promise<string[]> {
    const releases = await openStore(first).providers(toItem('1.0.0').address)
    const files = releases.flatMap(({ version, packages }) => packages.map(({ read }) => ({ version, read })))
    return await Promise.all(files.map(async ({ version, read }) => `${version}: ${await text(read())}`))
  }

  test('a publish does not replace a version that another replica has just published', async () => {
    const publishTheirs = () => publish(second, '1.0.0', 'theirs')
    expect(await interrupt(() => publish(first, '1.0.0'), 'before bucket.write(', publishTheirs)).toBe(false)
    expect(await downloadAll()).toEqual(['1.0.0: theirs'])
  })

  test('an unpublish keeps the file of an identical version that was just published', async () => {
    await publish(first, '1.0.0')
    const { remaining } = await interrupt(unpublish, ANNOUNCEMENT, () => publish(second, '2.0.0'))
    expect(remaining).toHaveLength(1)
    expect(await downloadAll()).toEqual([`2.0.0: ${CONTENT}`])
  })

  test('a publish uploads its file again after an unpublish has already decided to delete it', async () => {
    await publish(first, '1.0.0')
    let publishing: Promise<boolean> | undefined
    const { removed } = await interrupt(unpublish, 'before bucket.delete(', async () => {
      publishing = publish(second, '2.0.0')
      await world.scheduler.settle()
    })
    expect([removed.length, await publishing]).toEqual([1, true])
    expect(await downloadAll()).toEqual([`2.0.0: ${CONTENT}`])
  })

  test('a slow replica neither reserves a number that was freed, nor removes its new version', async () => {
    const unpublishedAt = Date.now() - HOUR_MS
    await unpublish(unpublishedAt)
    expect(await publish(second, '1.0.0')).toBe(true)
    await unpublish(unpublishedAt)
    expect(await downloadAll()).toEqual([`1.0.0: ${CONTENT}`])
    await unpublish()
    expect(await downloadAll()).toEqual([])
  })

  test('the file of a failed publish is deleted, unless the publish is repeated during the cleanup', async () => {
    const uploadWithoutRecord = async (): Promise<void> => {
      vi.spyOn(second.records, 'update').mockRejectedValueOnce(new Error('killed'))
      await expect(publish(second, '1.0.0')).rejects.toThrow('killed')
    }
    const cleanUpLater = async (meanwhile: () => Promise<unknown>): Promise<number> => {
      await uploadWithoutRecord()
      vi.advanceTimersByTime(2 * HOUR_MS)
      return await interrupt(() => new InHouseBucketReleaseRemover(first).deleteOrphans(), ANNOUNCEMENT, meanwhile)
    }
    expect(await cleanUpLater(async () => undefined)).toBe(1)
    expect(await cleanUpLater(uploadWithoutRecord)).toBe(0)
  })
})

test('an edit of a pin set keeps the item that another replica has just added', async () => {
  const [ours, theirs] = ['registry.example.test/acme/ours', 'registry.example.test/acme/theirs']
  await interrupt(
    () => world.first.operations.pins.edit('set', (items) => [...items, ours], silentAudit),
    'after bucket.read(pins/',
    () => world.last.operations.pins.edit('set', (items) => [...items, theirs], silentAudit),
  )
  expect((await world.last.operations.pins.get('set')).items).toEqual([ours, theirs])
})

test('a paused replica does not overwrite a job that another replica has taken over', async () => {
  await INTERLEAVING_STEPS.fetch(world.first, world)
  await world.converge()
  const findKey = async () => (await second.records.list(['jobs']))[0]?.key ?? []
  const verify = async (): Promise<void> => {
    await world.first.operations.verify.start({ prefix: '', repair: false }, silentAudit)
    await world.scheduler.settle()
  }
  await interrupt(verify, 'before blobs.stat', async () => {
    await second.records.update(await findKey(), SharedJobRecord, (job) => job && { ...job, owner: 'successor' })
  })
  await world.first.operations.close()
  expect(await second.records.read(await findKey(), SharedJobRecord)).toMatchObject({ owner: 'successor' })
})

describe('leases', () => {
  test('a replica does not download what the previous holder has finished just before', async () => {
    let isDone = false
    const acquire = (name: string) =>
      first.leases.acquire(name, { isDone: async () => isDone, signal: neverAbortedSignal })
    using lease = await acquire('unfinished')
    expect(lease).toBeDefined()
    const finish = async (): Promise<void> => {
      isDone = true
    }
    expect(await interrupt(() => acquire('finished'), 'before bucket.write(leases/', finish)).toBeUndefined()
  })

  test('a replica does not delete a lease that it has lost', async () => {
    const leases = new FetchLeaseCoordinator({ bucket: world.bucket, takeoverAfterMs: 4, log })
    await leases.acquire('item', { isDone: async () => false, signal: neverAbortedSignal })
    const renewal = vi.spyOn(world.bucket, 'write')
    await world.bucket.upload('leases/item', toSource('theirs'))
    await expect.poll(() => renewal).toHaveResolvedWith(undefined)
    await leases.releaseAll()
    expect(await readObjects('leases/')).toEqual(['theirs'])
  })
})
