import type { Removal } from '../../admin-api/publish.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { ITEM_KINDS, type ItemVersion } from '../../terraform/protocol/item-address.ts'
import { blobName } from '../store/bucket/bucket-blobs.ts'
import type { SharedStore } from '../store/bucket/shared-store.ts'
import { skipInvalid } from '../store/bucket/signed-records.ts'
import { recordFile } from '../store/disk/record-path.ts'
import {
  addressKey,
  digestsOf,
  FILES,
  nameOfKey,
  PREFIX,
  PublishedRecord,
  RecordLister,
  timeOf,
} from './bucket-records.ts'
import type { ReleaseRemover, RemovalScope } from './releases.ts'
import { parseTombstoneName, Tombstone, type TombstoneStore } from './tombstones.ts'

/** A newer file may belong to a version that is still being published. */
const ORPHAN_AGE_MS = 3_600_000

/** Deletes published versions from the bucket. Every method throws MirrorError `BUCKET_*`. */
export class BucketRemoval implements ReleaseRemover {
  readonly #store: SharedStore
  readonly #lister: RecordLister

  constructor(store: SharedStore, lister = new RecordLister(store.records)) {
    this.#store = store
    this.#lister = lister
  }

  async find(item: ItemVersion) {
    const digests = digestsOf(await this.#store.records.read(keyOf(item), PublishedRecord).catch(skipInvalid))
    return { places: digests.map((digest) => formatLocation(FILES + digest)), digests }
  }

  /** The record is emptied rather than deleted, so that no replica, however old, can create it again. */
  async remove(item: ItemVersion, { before, digests }: RemovalScope): Promise<Removal> {
    const { bucket, records, deletions } = this.#store
    const empty = (current: PublishedRecord | undefined): PublishedRecord | undefined => {
      // Only an operator's command reserves a number, or a slow replica could undo `--forget`.
      const isDue = current ? timeOf(current) <= before && digestsOf(current).length > 0 : before === Infinity
      if (!isDue) return undefined
      const record = { format: 1, version: item.version, publishedAt: current?.publishedAt ?? 0 } as const
      return item.kind === 'module' ? { ...record, digest: null } : { ...record, protocols: [], packages: [] }
    }
    await records.update(keyOf(item), PublishedRecord, empty, { repair: true })
    const result: Removal = { removed: [], remaining: [] }
    const stored: string[] = []
    for (const digest of digests) if (await bucket.stat(FILES + digest)) stored.push(digest)
    const findUnowned = async (): Promise<string[]> => {
      const all = await this.#listRecords()
      return stored.flatMap((digest) => {
        const owners = all.filter(({ record }) => digestsOf(record).some((each) => each === digest))
        if (owners.length === 0) return FILES + digest
        const reason = `it is also the content of ${owners.map(({ key }) => nameOfKey(key)).join(', ')}; unpublish that too`
        result.remaining.push({ place: formatLocation(FILES + digest), reason })
        return []
      })
    }
    const names = stored.map((digest) => FILES + digest)
    result.removed.push(...(await deletions.delete(names, findUnowned)).map(formatLocation))
    if (digests.length > 0 && (await bucket.stat(recordFile(keyOf(item))))?.isVersioned) {
      const reason =
        'the bucket has versioning, so it keeps deleted objects; delete the noncurrent versions of these names with your S3 tools'
      for (const digest of digests) {
        result.remaining.push({ place: formatLocation(`${FILES}${digest} and ${blobName(digest)}`), reason })
      }
    }
    return result
  }

  /**
   * Deletes unreferenced files, such as those of a failed `publish`, and returns their number. Does nothing if a record
   * is invalid.
   */
  async deleteOrphans(): Promise<number> {
    const { bucket, deletions } = this.#store
    const isOld = (file: { modifiedAt: number } | undefined) => file && bucket.now() - file.modifiedAt > ORPHAN_AGE_MS
    const findOrphans = async (names: readonly string[]): Promise<string[]> => {
      const all = await this.#listRecords()
      if (all.some(({ record }) => record === undefined)) return []
      const needed = new Set(all.flatMap(({ record }) => digestsOf(record).map((digest) => FILES + digest)))
      const orphans: string[] = []
      // A file may have been uploaded again since the listing.
      for (const name of names) if (!needed.has(name) && isOld(await bucket.stat(name))) orphans.push(name)
      return orphans
    }
    const files = await Array.fromAsync(bucket.list(FILES))
    const orphans = await findOrphans(files.filter(isOld).map(({ name }) => name))
    return (await deletions.delete(orphans, () => findOrphans(orphans))).length
  }

  /** Deleting a tombstone also deletes the emptied record, which frees the version number. */
  createTombstoneStore(hostname: Hostname): TombstoneStore {
    const { records } = this.#store
    const prefix = [PREFIX, 'tombstones']
    const segmentsOf = ({ item }: Tombstone) => item.split(/[/ ]/)
    return {
      list: () => this.#lister.listValid([...prefix, hostname], Tombstone),
      async put(tombstone) {
        await records.update([...prefix, ...segmentsOf(tombstone)], Tombstone, () => tombstone, { repair: true })
      },
      async delete(tombstone) {
        await records.delete(keyOf(parseTombstoneName(tombstone.item)))
        await records.delete([...prefix, ...segmentsOf(tombstone)])
      },
    }
  }

  /** Lists the records of all origins, because versions with equal bytes share one file. */
  async #listRecords() {
    return (
      await Promise.all(ITEM_KINDS.map((kind) => this.#lister.list([PREFIX, `${kind}s`], PublishedRecord)))
    ).flat()
  }
}

function formatLocation(name: string): string {
  return `${name} in the bucket`
}

function keyOf(item: ItemVersion): string[] {
  return [...addressKey(item), item.version]
}
