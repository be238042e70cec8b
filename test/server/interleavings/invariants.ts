import { isDeepStrictEqual } from 'node:util'
import { silentLog } from '../../../src/base/log.ts'
import { modulesKey, SharedModule } from '../../../src/server/fleet/module-sync.ts'
import { SharedRelease, sharedReleaseKey } from '../../../src/server/fleet/shared-release.ts'
import { recordKey } from '../../../src/server/mirror/modules/cached-modules.ts'
import { ModuleRecord } from '../../../src/server/mirror/modules/module-record.ts'
import { ProviderRecords } from '../../../src/server/mirror/providers/provider-records.ts'
import { evidenceOf } from '../../../src/server/mirror/providers/release-record.ts'
import { formatItemAddress } from '../../../src/terraform/protocol/item-address.ts'
import { TWIN, VERSION } from './origin.ts'
import type { Replica } from './replica.ts'
import { ITEMS, versionOf } from './steps.ts'
import type { World } from './world.ts'

const log = silentLog()

/** Records that `invariant` is broken, unless `holds` is truthy. */
export type Check = (holds: unknown, invariant: string) => void

/** The digests of a replica's items by name, read from its disk. Checks that their records are complete. */
export async function checkDisk({ disk }: Replica, world: World, check: Check): Promise<Map<string, string>> {
  const items = new Map<string, string>()
  for (const id of [versionOf(world), versionOf(world, TWIN)]) {
    const name = `${formatItemAddress(id)} ${id.version}`
    if (id.kind === 'module') {
      const record = ModuleRecord.optional().parse(await disk.records.get(recordKey(id)))
      if (record !== undefined) items.set(name, record.state.digest)
      continue
    }
    const { release, archives } = await new ProviderRecords(disk.records, log).readVersion(id)
    for (const [platform, { digest }] of archives) {
      items.set(`${name} ${platform}`, digest)
      check(release?.platforms[platform]?.digest === digest, "every archive has its release's digest")
    }
    for (const digest of release ? evidenceOf(release) : []) {
      check(await disk.blobs.stat(digest), 'every release has its checksums')
    }
  }
  for (const digest of items.values()) check(await disk.blobs.stat(digest), 'every archive record has its blob')
  check(!disk.hadRecordWithoutBlob, 'a blob is stored before its record')
  return items
}

export async function checkMemory(replica: Replica, world: World, check: Check): Promise<void> {
  const { disk, mirror } = replica
  const listed = new Map(mirror.inventory.all().map(({ name, digest }) => [name, digest]))
  check(isDeepStrictEqual(listed, await checkDisk(replica, world, check)), 'the inventory agrees with the disk')
  const id = versionOf(world)
  if (id.kind === 'module') {
    const isSame = isDeepStrictEqual(await mirror.moduleStore.find(id), await disk.records.get(recordKey(id)))
    return check(isSame, 'memory agrees with the disk')
  }
  const stored = await new ProviderRecords(disk.records, log).readVersion(id)
  check(isDeepStrictEqual(await mirror.providerStore.find(id), stored), 'memory agrees with the disk')
  const isListed = (await mirror.providerStore.installableVersions(id.address)).includes(id.version)
  check(isListed === stored.archives.size > 0, 'the list of cached versions agrees with the disk')
  for (const digest of stored.release ? evidenceOf(stored.release) : []) {
    check(mirror.inventory.isReferenced(digest), 'the inventory protects the checksums of every release')
  }
}

/** Checksums are small and shared, so only the periodic sweep deletes them. */
export async function checkNoOrphans(replica: Replica, world: World, check: Check): Promise<void> {
  const { blobs } = replica.disk
  const needed = new Set((await checkDisk(replica, world, check)).values())
  for await (const { digest } of blobs.list()) {
    const isChecksums = (await blobs.read(digest))?.includes('.zip\n')
    check(needed.has(digest) || isChecksums, 'no archive is left without a record')
  }
}

export async function checkBucket(replica: Replica, world: World, check: Check): Promise<void> {
  const { sharedStore, pins } = replica.mirror
  if (sharedStore === undefined) return
  const name = ITEMS[world.setup.kind]
  const own = (await checkDisk(replica, world, check)).get(name)
  const { digest, isStored, isForgotten } = await readShared(sharedStore, versionOf(world))
  if (digest && isStored) check(await sharedStore.blobs.has(digest), 'every record in the bucket has its blob')
  // A pin that comes too late for `purge --forget` keeps this copy, but must not freeze the version for all again.
  if (own === undefined || (isForgotten && pins.isPinned(name))) return
  check(own === digest, 'a replica has only what the fleet has')
}

export async function checkUploaded({ mirror: { sharedStore } }: Replica, world: World, check: Check): Promise<void> {
  const { digest, isStored } = (sharedStore && (await readShared(sharedStore, versionOf(world)))) ?? {}
  check(!digest || isStored, 'what a replica has fetched reaches the bucket')
}

/** No digest if the bucket has no record of the item, or if it was purged. */
async function readShared(
  { records }: NonNullable<Replica['mirror']['sharedStore']>,
  id: ReturnType<typeof versionOf>,
) {
  if (id.kind === 'module') {
    const shared = await records.read([...modulesKey(id.address), VERSION], SharedModule)
    const digest = shared?.purged ? undefined : shared?.record?.state.digest
    return { digest, isStored: true, isForgotten: shared?.record === null }
  }
  const shared = await records.read(sharedReleaseKey(id), SharedRelease)
  const { state = 'purged' } = shared?.archives.linux_amd64 ?? {}
  const digest = state === 'purged' ? undefined : shared?.release?.platforms.linux_amd64?.digest
  return { digest, isStored: state === 'stored', isForgotten: shared?.release === null }
}
