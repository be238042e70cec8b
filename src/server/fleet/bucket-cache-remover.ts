import { z } from 'zod'
import type { UnpublishRemoval } from '../../admin-api/publish.ts'
import {
  dispatchByItemKind,
  formatItemAddress,
  type ItemVersion,
  parseFullItemAddress,
} from '../../terraform/protocol/item-address.ts'
import { parseSha256OrThrow, type Sha256 } from '../../terraform/protocol/package-hash.ts'
import { blobObjectName } from '../store/bucket/bucket-blobs.ts'
import type { BucketCleanup } from './bucket-cleanup.ts'
import type { FleetAdaptersByItemKind, FleetParts } from './fleet-parts.ts'
import { getBucketRecordBlobDigests } from './record-summary.ts'

const ForgottenRecordSchema = z.union([z.object({ record: z.null() }), z.object({ release: z.null() })])

export interface BucketCacheRemoverParts extends Pick<FleetParts, 'store'> {
  readonly kinds: FleetAdaptersByItemKind
  readonly cleanup: Pick<BucketCleanup, 'deleteBlobs'>
}

/**
 * Finds and removes all cached copies of a version in the bucket, in any spelling, pinned or not. Methods throw
 * MirrorError `BUCKET_*`.
 */
export class BucketCacheRemover {
  readonly #parts: BucketCacheRemoverParts

  constructor(parts: BucketCacheRemoverParts) {
    this.#parts = parts
  }

  /** The digests of the version's archives. */
  async findDigests(item: ItemVersion): Promise<Sha256[]> {
    return (await this.#findRecords(item)).flatMap(({ digests }) => digests.map((digest) => parseSha256OrThrow(digest)))
  }

  /** Purges the version like `purge --forget`. Running fetches start over. */
  async forget(item: ItemVersion): Promise<void> {
    const { store, kinds } = this.#parts
    await store.changes.withAnnouncement(kinds[item.kind].topic, [`${formatItemAddress(item)} ${item.version}`], () =>
      dispatchByItemKind(kinds, item).purge(item.version, {
        forget: true,
        overrulesPins: true,
        selectItem: () => true,
      }),
    )
  }

  /** Forgets the version in every spelling, and deletes its archives. */
  async remove(item: ItemVersion, digests: readonly Sha256[]): Promise<UnpublishRemoval> {
    const { store, cleanup } = this.#parts
    const stored = new Set<string>()
    for (const { address, digests: recorded } of await this.#findRecords(item)) {
      for (const digest of recorded) stored.add(digest)
      await this.forget({ ...parseFullItemAddress(address), version: item.version })
    }
    for (const digest of digests) if (await store.blobs.has(digest)) stored.add(digest)
    const result: UnpublishRemoval = { removed: [], remaining: [] }
    if (stored.size === 0) return result
    const { deleted, index } = await cleanup.deleteBlobs(stored)
    for (const digest of stored) {
      const place = `${blobObjectName(digest)} in the bucket`
      const owners = index.items.ownersOf(parseSha256OrThrow(digest)).map(({ name }) => name)
      const reason = `it is also the content of ${owners.join(', ') || 'another version'}; unpublish or purge that too`
      if (deleted.has(digest)) result.removed.push(place)
      else result.remaining.push({ place, reason })
    }
    return result
  }

  async #findRecords(item: ItemVersion): Promise<{ address: string; digests: string[] }[]> {
    const { store, kinds } = this.#parts
    const kind = kinds[item.kind]
    const wanted = formatItemAddress(item).toLowerCase()
    const found = []
    for await (const { key } of store.records.scan([kind.root, item.address.hostname])) {
      const address = key.slice(1, -1).join('/')
      if (key.at(-1) !== item.version || address.toLowerCase() !== wanted) continue
      const state = await store.records.inspect(key)
      if (state === undefined || ForgottenRecordSchema.safeParse(state.content).success) continue
      const summary = kind.summarize(state.content, { key, writtenAt: state.generation })
      found.push({ address, digests: summary === undefined ? [] : getBucketRecordBlobDigests(summary) })
    }
    return found
  }
}
