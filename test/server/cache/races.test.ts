import { PassThrough } from 'node:stream'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { RACE_STEPS, type Race, type RaceOutcome, runRace } from '../interleavings/race.ts'
import { prepareExportFixtures, silentAudit } from '../interleavings/steps.ts'
import { InterleavingEnvironment, type InterleavingSetup } from '../interleavings/world.ts'
import { listVersions } from '../mirror/in-memory-mirrors.ts'

/** Each row pauses an operation after it has decided to write or delete, and then invalidates that decision. */
interface Row extends Race {
  readonly promise: string
  /** The outcome if nothing happens meanwhile. */
  readonly alone: Partial<RaceOutcome>
  readonly raced: Partial<RaceOutcome>
}

beforeAll(async () => {
  await prepareExportFixtures()
  vi.useFakeTimers({ toFake: ['Date', 'performance'] })
})
afterAll(() => {
  vi.useRealTimers()
  vi.restoreAllMocks()
})

function testRaces(setup: InterleavingSetup, rows: readonly Row[]): void {
  test.each(rows)('$promise', async (row) => {
    expect(await runRace(setup, { ...row, meanwhile: [] })).toMatchObject(row.alone)
    expect(await runRace(setup, row)).toMatchObject(row.raced)
  })
}

describe('a provider on a single mirror', () => {
  testRaces({ kind: 'provider' }, [
    {
      promise: 'the first copy wins over a changed release whose checksums were already fetched',
      before: ['republish'],
      held: 'fetch',
      point: 'after origin.release',
      meanwhile: ['import'],
      alone: { cached: 'republished' },
      raced: { cached: 'original' },
    },
    {
      promise: 'a download does not bring back an archive that an operator has replaced',
      before: ['fetch another platform'],
      held: 'fetch',
      point: 'after incoming.commit',
      meanwhile: ['republish', 'accept'],
      alone: { cached: 'original' },
      raced: { cached: 'republished', error: undefined },
    },
    {
      promise: 'purge --unpinned keeps an item that is downloaded after it was chosen',
      before: ['fetch', 'fetch a twin', 'wait an hour'],
      held: 'purge unused items',
      point: 'before records.delete',
      meanwhile: ['fetch a twin'],
      alone: { items: 0 },
      raced: { items: 1 },
    },
    {
      promise: 'a download succeeds if its release is forgotten while the origin confirms it',
      before: ['fetch another platform', 'wait an hour'],
      held: 'fetch',
      point: 'after origin.versions',
      meanwhile: ['forget'],
      alone: { cached: 'original', items: 2 },
      raced: { cached: 'original', items: 1 },
    },
  ])
})

describe('a module on a single mirror', () => {
  testRaces({ kind: 'module' }, [
    {
      promise: 'the first copy wins over changed files that were already downloaded',
      before: ['republish'],
      held: 'fetch',
      point: 'after incoming.commit',
      meanwhile: ['import'],
      alone: { cached: 'republished' },
      raced: { cached: 'original', error: undefined },
    },
    {
      promise: 'the first copy wins even if it is evicted before the download ends',
      before: ['republish'],
      held: 'fetch',
      point: 'after incoming.commit',
      meanwhile: ['import', 'evict'],
      alone: { cached: 'republished' },
      raced: { cached: 'none', error: 'RELEASE_CHANGED' },
    },
    {
      promise: 'verify does not fetch an item again that was purged after it was listed',
      before: ['fetch'],
      held: 'verify',
      point: 'before blobs.stat',
      meanwhile: ['purge'],
      alone: { cached: 'original' },
      raced: { cached: 'none' },
    },
  ])
})

describe.each([
  { kind: 'provider', record: 'releases/' },
  { kind: 'module', record: 'modules/' },
] as const)('a $kind', ({ kind, record }) => {
  const download: Omit<Row, 'promise' | 'raced'> = {
    held: 'fetch',
    point: 'after incoming.commit',
    meanwhile: ['unpublish and forget'],
    alone: { cached: 'original' },
  }
  describe('of an in-house origin', () => {
    testRaces({ kind, isInHouse: true }, [
      { ...download, promise: 'a download does not bring back an unpublished version', raced: { cached: 'none' } },
    ])
    testRaces({ kind, isInHouse: true, replicas: 2 }, [
      {
        ...download,
        promise: 'a download does not bring back a version that another replica has unpublished',
        raced: { cached: 'none', shared: 'none' },
      },
    ])

    test('a replica that knows of an unpublish neither lists the version nor takes it from the bucket', async () => {
      await using world = await InterleavingEnvironment.open({ kind, isInHouse: true, replicas: 2 })
      await RACE_STEPS.fetch(world.first, world)
      await world.converge()
      const unpublish = () => RACE_STEPS.unpublish(world.first, world)
      await world.scheduler.interrupt(unpublish, { point: 'before files.remove' }, async () => {
        await RACE_STEPS.sync(world.last)
        await expect(RACE_STEPS.fetch(world.last, world)).rejects.toMatchObject({ code: 'VERSION_NOT_FOUND' })
        expect(await listVersions(world.last, kind)).toEqual(['2.0.0'])
      })
    })
  })

  describe('in a fleet', () => {
    testRaces({ kind, replicas: 2 }, [
      {
        promise: 'a purge keeps an item that another replica has just pinned',
        before: ['fetch', 'evict'],
        held: 'purge',
        point: 'after bucket.stat(changes.json',
        meanwhile: ['pin'],
        alone: { shared: 'none', archives: 0 },
        raced: { shared: 'original' },
      },
      {
        promise: 'a purge keeps an item that is pinned while its record is read',
        before: ['fetch', 'evict'],
        held: 'purge',
        point: `after bucket.read(${record}`,
        meanwhile: ['the first replica pins'],
        alone: { shared: 'none' },
        raced: { shared: 'original' },
      },
      {
        promise: 'an item that is pinned too late for a purge goes back into the bucket',
        before: ['fetch'],
        held: 'purge',
        point: `before bucket.write(${record}`,
        meanwhile: ['the first replica pins'],
        alone: { cached: 'none', shared: 'none' },
        raced: { cached: 'original', shared: 'original' },
      },
      {
        promise: 'a purge keeps an archive that another version has begun to use',
        before: ['fetch'],
        held: 'purge',
        point: 'before bucket.write(deletions.json',
        meanwhile: ['fetch a twin'],
        alone: { archives: 0 },
        raced: { archives: 1 },
      },
      {
        promise: 'an item that is fetched again survives the late DELETE of its purge',
        before: ['fetch'],
        held: 'purge',
        point: 'before bucket.delete(blobs/',
        meanwhile: ['fetch'],
        alone: { shared: 'none' },
        raced: { shared: 'original' },
      },
      {
        promise: 'a replica does not upload its copy of a version that another replica has just forgotten',
        before: ['fetch'],
        held: 'verify',
        point: 'before blobs.stat',
        meanwhile: ['forget'],
        alone: { shared: 'original' },
        raced: { cached: 'none', shared: 'none' },
      },
      {
        promise: 'a pin that another replica has just deleted does not undo a purge',
        before: ['fetch', 'pin'],
        held: 'verify',
        point: 'before blobs.stat',
        meanwhile: ['unpin', 'purge'],
        alone: { shared: 'original' },
        raced: { cached: 'none', shared: 'none' },
      },
    ])
  })

  describe('in a bucket that exceeds its limit', () => {
    // The cleanup first asks the replicas for their usage, and then announces what it has chosen.
    const cleanup = {
      before: ['fetch', 'evict', 'wait an hour'],
      held: 'clean up the bucket',
      alone: { shared: 'none', archives: 0 },
      raced: { shared: 'original' },
    } as const
    const announcement = 'after bucket.write(changes.json'
    testRaces({ kind, replicas: 2, settings: ['shared.maxSize=1B', 'shared.syncEvery=1ms'] }, [
      {
        ...cleanup,
        promise: 'an item stays if another replica pins it while the cleanup waits for usage reports',
        point: announcement,
        meanwhile: ['pin'],
      },
      {
        ...cleanup,
        promise: 'an item stays if another replica reports a recent use',
        point: announcement,
        meanwhile: ['fetch', 'catch up'],
      },
      {
        ...cleanup,
        promise: 'an item stays if it is pinned after the cleanup has chosen it',
        point: announcement,
        occurrence: 2,
        meanwhile: ['the first replica pins'],
      },
    ])
  })
})

describe('a provider in a fleet', () => {
  testRaces({ kind: 'provider', replicas: 2 }, [
    {
      promise: 'a download does not bring back an item that was purged after its request',
      before: ['fetch', 'evict'],
      held: 'fetch',
      point: 'after incoming.commit',
      meanwhile: ['wait an hour', 'purge'],
      alone: { cached: 'original' },
      raced: { error: 'ITEM_PURGED', cached: 'none', shared: 'none' },
    },
    {
      promise: 'an upload that ends after a purge leaves nothing in the bucket',
      held: 'fetch',
      point: 'before bucket.upload',
      meanwhile: ['purge'],
      alone: { shared: 'original', archives: 1 },
      raced: { cached: 'none', shared: 'none', archives: 0 },
    },
    {
      promise: 'an upload of an archive that an operator has replaced leaves nothing in the bucket',
      held: 'fetch',
      point: 'before bucket.upload',
      meanwhile: ['republish', 'accept'],
      alone: { shared: 'original', archives: 1 },
      raced: { cached: 'none', archives: 0 },
    },
    {
      promise: 'refresh --accept does not bring back a version that another replica has forgotten',
      before: ['fetch'],
      held: 'accept',
      point: 'after origin.release',
      meanwhile: ['forget'],
      alone: { shared: 'original' },
      raced: { cached: 'none', shared: 'none' },
    },
  ])
})

describe('a module in a fleet', () => {
  testRaces({ kind: 'module', replicas: 2 }, [
    {
      promise: 'the first copy wins over changed files whose record is about to be written',
      before: ['republish'],
      held: 'fetch',
      point: 'before bucket.write(modules/',
      meanwhile: ['import'],
      alone: { cached: 'republished', shared: 'republished' },
      raced: { cached: 'original', shared: 'original' },
    },
    {
      promise: 'a download does not begin for an item that was purged after its request',
      held: 'fetch',
      point: 'after origin.locate',
      meanwhile: ['fetch', 'wait an hour', 'purge'],
      alone: { cached: 'original' },
      raced: { error: 'ITEM_PURGED', cached: 'none', shared: 'none' },
    },
    {
      promise: 'a download does not bring back an item that was purged during its upload',
      held: 'fetch',
      point: 'before bucket.upload',
      meanwhile: ['import', 'wait an hour', 'purge'],
      alone: { shared: 'original', archives: 1 },
      raced: { error: 'ITEM_PURGED', cached: 'none', shared: 'none', archives: 0 },
    },
    {
      promise: 'an upload that ends after a purge leaves nothing in the bucket',
      before: ['fetch', 'lose the archives in the bucket'],
      held: 'verify',
      point: 'before bucket.upload',
      meanwhile: ['purge'],
      alone: { shared: 'original', archives: 1 },
      raced: { cached: 'none', shared: 'none', archives: 0 },
    },
    {
      promise: 'refresh --accept does not bring back a version that another replica has forgotten',
      before: ['fetch', 'republish'],
      held: 'accept',
      point: 'after records.put(modules/',
      meanwhile: ['forget'],
      alone: { shared: 'republished' },
      raced: { cached: 'none', shared: 'none' },
    },
    {
      promise: 'an archive that a cleanup deletes before its record is written is uploaded again',
      held: 'fetch',
      point: 'before bucket.write(modules/',
      meanwhile: ['wait an hour', 'clean up the bucket'],
      alone: { shared: 'original' },
      raced: { shared: 'original' },
    },
  ])
})

test('purge --unpinned stops when an import begins', async () => {
  await using world = await InterleavingEnvironment.open({ kind: 'provider' })
  const { mirror, operations } = world.first
  for (const step of ['fetch', 'fetch a twin', 'wait an hour'] as const) await RACE_STEPS[step](world.first, world)
  const upload = new PassThrough()
  let importing: Promise<unknown> | undefined
  const purge = () => RACE_STEPS['purge unused items'](world.first)
  const purging = world.scheduler.interrupt(purge, { point: 'before records.delete' }, async () => {
    importing = operations.import.importArchive(upload, mirror.shutdown, { layout: 'export', audit: silentAudit })
  })
  await expect(purging).rejects.toMatchObject({ code: 'OVERLOADED' })
  expect(mirror.inventory.all()).toHaveLength(1)
  upload.end()
  await Promise.allSettled([importing])
})

test('a slow replica does not delete a version whose number was freed and published again', async () => {
  await using world = await InterleavingEnvironment.open({ kind: 'module', isInHouse: true, replicas: 2 })
  await world.converge()
  await RACE_STEPS.unpublish(world.first, world)
  await RACE_STEPS.sync(world.last)
  await RACE_STEPS['unpublish and forget'](world.first, world)
  world.origin.isDeleted = false
  await world.last.finishUnpublishing()
  expect(world.origin.isDeleted).toBe(false)
})
