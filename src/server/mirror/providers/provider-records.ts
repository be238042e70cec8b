import type { z } from 'zod'
import type { Log } from '../../../base/log.ts'
import { formatPlatform, type Platform, tryParsePlatform } from '../../../terraform/protocol/platform.ts'
import { type ProviderAddress, parseProviderAddressIfCanonical } from '../../../terraform/protocol/provider-address.ts'
import { parseVersion, type Version } from '../../../terraform/protocol/versions/version.ts'
import type { PackageId, ProviderReleaseId } from '../../cache/item-name.ts'
import { readStoredRecord } from '../../cache/stored-record.ts'
import type { RecordKey, RecordStore } from '../../store/record-store.ts'
import { findPublisherKey } from './parent-signature.ts'
import {
  ProviderArchiveRecord,
  ProviderReleaseRecord,
  ProviderVersionFrozenMarker,
  SignedOnlyTrustRecord,
} from './release-record.ts'

/** Everything that is recorded of one version of a provider. */
export interface ProviderVersionRecords {
  readonly release: ProviderReleaseRecord | undefined
  /** Set once an archive of the version was cached: from then on no known file may change. */
  readonly frozen: ProviderVersionFrozenMarker | undefined
  /** By `OS_ARCH`, without archives of a generation that was replaced. */
  readonly archives: ReadonlyMap<string, ProviderArchiveRecord>
}

/** A version without any record. */
export const EMPTY_VERSION_RECORDS: ProviderVersionRecords = {
  release: undefined,
  frozen: undefined,
  archives: new Map(),
}

/**
 * Reads the records of providers as they are on disk. Every method throws MirrorError `STORAGE_FAILED`.
 *
 * On disk: `providers/HOST/NAMESPACE/TYPE/{trust, versions/VERSION/{release, pin, archives/OS_ARCH}}`.
 */
export class ProviderRecordReader {
  readonly #records: RecordStore
  readonly #log: Log
  readonly #hasParent: boolean

  constructor(records: RecordStore, log: Log, { hasParent = false } = {}) {
    this.#records = records
    this.#log = log
    this.#hasParent = hasParent
  }

  /** Every provider that has a record. */
  async *providers(): AsyncIterable<ProviderAddress> {
    for (const hostname of await this.#records.children(['providers'])) {
      for (const namespace of await this.#records.children(['providers', hostname])) {
        for (const type of await this.#records.children(['providers', hostname, namespace])) {
          const address = parseProviderAddressIfCanonical({ hostname, namespace, type })
          if (address !== undefined) yield address
        }
      }
    }
  }

  /** The versions of a provider that have a record, in no particular order. */
  async versions(address: ProviderAddress): Promise<Version[]> {
    const names = await this.#records.children([...providerKey(address), 'versions'])
    return names.map(parseVersion).filter((version) => version !== undefined)
  }

  /** The platforms for which there is an archive record, readable or not. */
  async platforms(id: ProviderReleaseId): Promise<Platform[]> {
    const names = await this.#records.children([...versionKey(id), 'archives'])
    return names.map(tryParsePlatform).filter((platform) => platform !== undefined)
  }

  async readVersion(id: ProviderReleaseId): Promise<ProviderVersionRecords> {
    const names = await this.#records.children(versionKey(id))
    if (names.length === 0) return EMPTY_VERSION_RECORDS
    const archives = await this.#readArchives(id)
    const release = await this.readRelease(id)
    const frozen = (await this.readFreeze(id)) ?? inferFreezeRecord(archives)
    return { release, frozen, archives: omitSupersededProviderArchives(archives, release) }
  }

  /** Archives of a replaced generation, by `OS_ARCH`: their records still exist, but they are not served any more. */
  async readRetired(id: ProviderReleaseId): Promise<ReadonlyMap<string, ProviderArchiveRecord>> {
    const archives = await this.#readArchives(id)
    const serving = omitSupersededProviderArchives(archives, await this.readRelease(id))
    return new Map([...archives].filter(([platform]) => !serving.has(platform)))
  }

  readRelease(id: ProviderReleaseId): Promise<ProviderReleaseRecord | undefined> {
    return this.#read(getReleaseRecordKey(id), ProviderReleaseRecord)
  }

  readFreeze(id: ProviderReleaseId): Promise<ProviderVersionFrozenMarker | undefined> {
    return this.#read(getProviderFreezeRecordKey(id), ProviderVersionFrozenMarker)
  }

  readArchive(id: PackageId): Promise<ProviderArchiveRecord | undefined> {
    return this.#read(getArchiveRecordKey(id), ProviderArchiveRecord)
  }

  /** Set once the publisher has signed a release of this provider. */
  async readTrust(address: ProviderAddress): Promise<SignedOnlyTrustRecord | undefined> {
    return (
      (await this.#read(getSignedOnlyTrustRecordKey(address), SignedOnlyTrustRecord)) ??
      (await this.#findSignedRelease(address))
    )
  }

  async #readArchives(id: ProviderReleaseId): Promise<Map<string, ProviderArchiveRecord>> {
    const archives = new Map<string, ProviderArchiveRecord>()
    for (const platform of await this.platforms(id)) {
      const archive = await this.readArchive({ ...id, platform })
      if (archive !== undefined) archives.set(formatPlatform(platform), archive)
    }
    return archives
  }

  /** Rebuilds a damaged trust record from a signed release, which is always written after that record. */
  async #findSignedRelease(address: ProviderAddress): Promise<SignedOnlyTrustRecord | undefined> {
    for (const version of await this.versions(address)) {
      const release = await this.readRelease({ address, version })
      if (release === undefined) continue
      const key = findPublisherKey(release, this.#hasParent)
      if (key === undefined) continue
      const { keyId, fingerprint } = key
      return { format: 1, signedSince: release.firstSeenAt, version: release.version, keyId, fingerprint }
    }
    return undefined
  }

  #read<T>(key: RecordKey, schema: z.ZodType<T>): Promise<T | undefined> {
    return readStoredRecord({ records: this.#records, log: this.#log }, key, schema)
  }
}

/**
 * The archives that may be served with a release. Writing the release record activates a new generation. From then on,
 * older archives with different bytes are ignored, even if a crash leaves their records behind.
 */
export function omitSupersededProviderArchives(
  archives: ReadonlyMap<string, ProviderArchiveRecord>,
  release: ProviderReleaseRecord | undefined,
): ReadonlyMap<string, ProviderArchiveRecord> {
  const isRetired = (platform: string, { generation, digest }: ProviderArchiveRecord): boolean =>
    release !== undefined && generation < release.generation && release.platforms[platform]?.digest !== digest
  return new Map([...archives].filter(([platform, archive]) => !isRetired(platform, archive)))
}

/** Rebuilds a damaged freeze record from an archive, which is always written after that record. */
function inferFreezeRecord(
  archives: ReadonlyMap<string, ProviderArchiveRecord>,
): ProviderVersionFrozenMarker | undefined {
  for (const { generation, cachedAt } of archives.values()) return { format: 1, generation, pinnedAt: cachedAt }
  return undefined
}

function providerKey({ hostname, namespace, type }: ProviderAddress): RecordKey {
  return ['providers', hostname, namespace, type]
}

export function getSignedOnlyTrustRecordKey(address: ProviderAddress): RecordKey {
  return [...providerKey(address), 'trust']
}

function versionKey({ address, version }: ProviderReleaseId): RecordKey {
  return [...providerKey(address), 'versions', version]
}

export function getReleaseRecordKey(id: ProviderReleaseId): RecordKey {
  return [...versionKey(id), 'release']
}

/** The record is called `pin` on disk. That name predates operators' pins, which are unrelated. */
export function getProviderFreezeRecordKey(id: ProviderReleaseId): RecordKey {
  return [...versionKey(id), 'pin']
}

export function getArchiveRecordKey(id: PackageId): RecordKey {
  return [...versionKey(id), 'archives', formatPlatform(id.platform)]
}
