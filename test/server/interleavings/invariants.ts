import { isDeepStrictEqual } from 'node:util'
import { silentLog } from '../../../src/base/log.ts'
import { SharedModuleRecord, sharedModuleKeyPrefix } from '../../../src/server/fleet/module-sync.ts'
import { fleetProviderReleaseKey, SharedReleaseRecord } from '../../../src/server/fleet/shared-release.ts'
import { ModuleRecord } from '../../../src/server/mirror/modules/module-record.ts'
import { getModuleRecordKey } from '../../../src/server/mirror/modules/module-store.ts'
import { ProviderRecordReader } from '../../../src/server/mirror/providers/provider-records.ts'
import { getVerificationFileDigests } from '../../../src/server/mirror/providers/release-record.ts'
import { formatItemAddress } from '../../../src/terraform/protocol/item-address.ts'
import { SAME_CONTENT_VERSION, VERSION_UNDER_TEST } from './origin.ts'
import type { InMemoryReplica } from './replica.ts'
import { getTestItemVersion, ITEM_NAME_BY_KIND } from './steps.ts'
import type { InterleavingEnvironment } from './world.ts'

const log = silentLog()

/** Records that `invariant` is broken, unless `holds` is truthy. */
export type InvariantCheck = (holds: unknown, invariant: string) => void

/** The digests of a replica's items by name, read from its disk. Checks that their records are complete. */
export async function checkDiskInvariants(
  { disk }: InMemoryReplica,
  world: InterleavingEnvironment,
  check: InvariantCheck,
): Promise<Map<string, string>> {
  const items = new Map<string, string>()
  for (const id of [getTestItemVersion(world), getTestItemVersion(world, SAME_CONTENT_VERSION)]) {
    const name = `${formatItemAddress(id)} ${id.version}`
    if (id.kind === 'module') {
      const record = ModuleRecord.optional().parse(await disk.records.get(getModuleRecordKey(id)))
      if (record !== undefined) items.set(name, record.state.digest)
      continue
    }
    const { release, archives } = await new ProviderRecordReader(disk.records, log).readVersion(id)
    for (const [platform, { digest }] of archives) {
      items.set(`${name} ${platform}`, digest)
      check(release?.platforms[platform]?.digest === digest, "every archive has its release's digest")
    }
    for (const digest of release ? getVerificationFileDigests(release) : []) {
      check(await disk.blobs.stat(digest), 'every release has its checksums')
    }
  }
  for (const digest of items.values()) check(await disk.blobs.stat(digest), 'every archive record has its blob')
  check(!disk.hadRecordWithoutBlob, 'a blob is stored before its record')
  return items
}

export async function checkMemoryMatchesDisk(
  replica: InMemoryReplica,
  world: InterleavingEnvironment,
  check: InvariantCheck,
): Promise<void> {
  const { disk, mirror } = replica
  const listed = new Map(mirror.inventory.all().map(({ name, digest }) => [name, digest]))
  check(
    isDeepStrictEqual(listed, await checkDiskInvariants(replica, world, check)),
    'the inventory agrees with the disk',
  )
  const id = getTestItemVersion(world)
  if (id.kind === 'module') {
    const isSame = isDeepStrictEqual(await mirror.moduleStore.find(id), await disk.records.get(getModuleRecordKey(id)))
    return check(isSame, 'memory agrees with the disk')
  }
  const stored = await new ProviderRecordReader(disk.records, log).readVersion(id)
  check(isDeepStrictEqual(await mirror.providerStore.find(id), stored), 'memory agrees with the disk')
  const isListed = (await mirror.providerStore.installableVersions(id.address)).includes(id.version)
  check(isListed === stored.archives.size > 0, 'the list of cached versions agrees with the disk')
  for (const digest of stored.release ? getVerificationFileDigests(stored.release) : []) {
    check(mirror.inventory.isReferenced(digest), 'the inventory protects the checksums of every release')
  }
}

/** Checksums are small and shared, so only the periodic sweep deletes them. */
export async function checkNoOrphanBlobs(
  replica: InMemoryReplica,
  world: InterleavingEnvironment,
  check: InvariantCheck,
): Promise<void> {
  const { blobs } = replica.disk
  const needed = new Set((await checkDiskInvariants(replica, world, check)).values())
  for await (const { digest } of blobs.list()) {
    const isChecksums = (await blobs.read(digest))?.includes('.zip\n')
    check(needed.has(digest) || isChecksums, 'no archive is left without a record')
  }
}

export async function checkBucketInvariants(
  replica: InMemoryReplica,
  world: InterleavingEnvironment,
  check: InvariantCheck,
): Promise<void> {
  const { fleetStore, pins } = replica.mirror
  if (fleetStore === undefined) return
  const name = ITEM_NAME_BY_KIND[world.setup.kind]
  const own = (await checkDiskInvariants(replica, world, check)).get(name)
  const { digest, isStored, isForgotten } = await readSharedItem(fleetStore, getTestItemVersion(world))
  if (digest && isStored) check(await fleetStore.blobs.has(digest), 'every record in the bucket has its blob')
  // A pin that comes too late for `purge --forget` keeps this copy, but must not freeze the version for all again.
  if (own === undefined || (isForgotten && pins.isPinned(name))) return
  check(own === digest, 'a replica has only what the fleet has')
}

export async function checkUploadedToBucket(
  { mirror: { fleetStore } }: InMemoryReplica,
  world: InterleavingEnvironment,
  check: InvariantCheck,
): Promise<void> {
  const { digest, isStored } = (fleetStore && (await readSharedItem(fleetStore, getTestItemVersion(world)))) ?? {}
  check(!digest || isStored, 'what a replica has fetched reaches the bucket')
}

/** No digest if the bucket has no record of the item, or if it was purged. */
export async function readSharedItem(
  { records }: NonNullable<InMemoryReplica['mirror']['fleetStore']>,
  id: ReturnType<typeof getTestItemVersion>,
) {
  if (id.kind === 'module') {
    const shared = await records.read([...sharedModuleKeyPrefix(id.address), VERSION_UNDER_TEST], SharedModuleRecord)
    const digest = shared?.purged ? undefined : shared?.record?.state.digest
    return { digest, isStored: true, isForgotten: shared?.record === null }
  }
  const shared = await records.read(fleetProviderReleaseKey(id), SharedReleaseRecord)
  const { state = 'purged' } = shared?.archives.linux_amd64 ?? {}
  const digest = state === 'purged' ? undefined : shared?.release?.platforms.linux_amd64?.digest
  return { digest, isStored: state === 'stored', isForgotten: shared?.release === null }
}
