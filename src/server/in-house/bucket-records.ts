import { LRUCache } from 'lru-cache'
import { z } from 'zod'
import { mapInBatches } from '../../base/concurrency/map-in-batches.ts'
import { formatItemAddress, type ItemAddress } from '../../terraform/protocol/item-address.ts'
import { providerVersionStringSchema, storedSha256Schema } from '../cache/stored-record.ts'
import { type SignedRecordStore, skipInvalidBucketRecord } from '../store/bucket/signed-records.ts'
import type { RecordKey } from '../store/record-store.ts'

/** Purges and eviction never touch this prefix. */
export const IN_HOUSE_BUCKET_PREFIX = 'published'
export const IN_HOUSE_BUCKET_FILES_PREFIX = `${IN_HOUSE_BUCKET_PREFIX}/files/`

const PublishedVersionSchema = z.object({
  format: z.literal(1),
  version: providerVersionStringSchema,
  publishedAt: z.number(),
})

/** The digest is null once the version is unpublished. */
export const InHouseModuleBucketRecord = PublishedVersionSchema.extend({ digest: storedSha256Schema.nullable() })

/** It has no packages once the version is unpublished. */
export const InHouseProviderBucketRecord = PublishedVersionSchema.extend({
  /** The real publication time. All Terramirror releases sign as of `publishedAt`, which is therefore backdated. */
  acceptedAt: z.number().optional(),
  protocols: z.array(z.string()),
  packages: z.array(
    z.object({ platform: z.string(), filename: z.string(), size: z.number(), digest: storedSha256Schema }),
  ),
  /** Base64, like `signature`. */
  sums: z.string().optional(),
  signature: z.string().optional(),
})

export const InHouseVersionBucketRecord = z.union([InHouseModuleBucketRecord, InHouseProviderBucketRecord])
export type InHouseVersionBucketRecord = z.infer<typeof InHouseVersionBucketRecord>

/** Lists signed records, and reads only those that have changed. */
export class CachingBucketRecordLister {
  readonly #records: SignedRecordStore
  /** By name and ETag. */
  readonly #known = new LRUCache<string, { record: object; generation: number }>({
    maxSize: 16_000_000,
    sizeCalculation: ({ record }) => JSON.stringify(record).length,
  })

  constructor(records: SignedRecordStore) {
    this.#records = records
  }

  /**
   * `record` is undefined if it is invalid, which has been logged.
   * @throws MirrorError `BUCKET_*`
   */
  async list<T extends object>(prefix: RecordKey, schema: z.ZodType<T>) {
    const found = mapInBatches(await this.#records.list(prefix), async ({ key, etag }) => {
      const name = [...key, etag].join('/')
      const known = this.#known.get(name)
      // A record that is rolled back gets its earlier ETag again, and only a read rejects it.
      if (known !== undefined && known.generation >= this.#records.recentGeneration(key))
        return { key, record: known.record as T }
      const record = await this.#records.read(key, schema).catch(skipInvalidBucketRecord)
      if (record !== undefined) this.#known.set(name, { record, generation: this.#records.recentGeneration(key) })
      return { key, record }
    })
    return await Array.fromAsync(found)
  }

  /** Like `list`, but without keys and invalid records. */
  async listValid<T extends object>(prefix: RecordKey, schema: z.ZodType<T>): Promise<T[]> {
    return (await this.list(prefix, schema)).map(({ record }) => record).filter((record) => record !== undefined)
  }
}

/** The key prefix of an address's published versions. */
export function publishedVersionsKeyPrefix(item: ItemAddress): string[] {
  return [IN_HOUSE_BUCKET_PREFIX, `${item.kind}s`, ...formatItemAddress(item).toLowerCase().split('/')]
}

/** `ADDRESS VERSION` for the key of a record. */
export function inHouseRecordKeyToItemName(key: RecordKey): string {
  return `${key.slice(2, -1).join('/')} ${key.at(-1)}`
}

/** When a version was really published, in milliseconds since 1970. */
export function getInHousePublicationTime(record: InHouseVersionBucketRecord): number {
  return ('packages' in record ? record.acceptedAt : undefined) ?? record.publishedAt
}

/** The digests of the files that a record references. */
export function getInHouseRecordFileDigests(record: InHouseVersionBucketRecord | undefined) {
  if (record === undefined) return []
  if ('packages' in record) return record.packages.map(({ digest }) => digest)
  return record.digest ? [record.digest] : []
}
