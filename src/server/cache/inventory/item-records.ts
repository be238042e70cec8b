import type { z } from 'zod'
import type { ItemKind, ItemVersion } from '../../../terraform/protocol/item-address.ts'
import type { Sha256 } from '../../../terraform/protocol/package-hash.ts'
import type { RecordKey } from '../../store/record-store.ts'
import type { CachedItem } from './cached-item.ts'

/** The recorded contents of one provider or module version. */
export interface VersionInventoryContents {
  readonly items: readonly CachedItem[]
  /** Blobs that a release needs apart from its archives. */
  readonly verificationFiles: Iterable<Sha256>
}

export type CachedFilePurpose =
  | { readonly kind: 'item'; readonly item: CachedItem; readonly id: ItemVersion }
  /** SHA256SUMS, signatures and keys of a release. */
  | { readonly kind: 'evidence'; readonly id: ItemVersion }

/** A blob that a record refers to. */
export interface CachedFile {
  readonly digest: Sha256
  readonly use: CachedFilePurpose
  /** False for outdated files, which are kept if present but not reported if missing. */
  readonly isRequired: boolean
}

/** All files of one version of a provider or module. */
export interface CachedFilesOfVersion {
  /** For example, `registry.terraform.io/hashicorp/aws 5.100.0`. */
  readonly name: string
  /**
   * The files that are recorded when this is called.
   * @throws MirrorError `STORAGE_FAILED`
   */
  files(): Promise<CachedFile[]>
}

/** Exclusive write access to a version, until it is disposed of. `ItemRemover` handles pins and blobs. */
export interface VersionWriteLock extends Disposable {
  readonly items: readonly CachedItem[]
  /** Deletes the record of an item, if there is one. If the item is fetched again, it must be the same. */
  deleteItem(name: string): Promise<void>
  /** Call it when no item is left. With `forget`, the files may change. True if there was anything to forget. */
  clear(options: { forget: boolean }): Promise<boolean>
}

/**
 * The records of one kind of item, as used by the inventory, eviction, purging and verification. The records are the
 * source of truth, and the inventory is a copy.
 */
export interface ItemRecordStore {
  readonly kind: ItemKind
  /**
   * Everything that is recorded, version by version, in no particular order.
   * @throws MirrorError `STORAGE_FAILED`
   */
  recorded(): AsyncIterable<VersionInventoryContents>
  /**
   * One item as it is recorded now.
   * @throws MirrorError `STORAGE_FAILED`
   */
  readItem(name: string): Promise<CachedItem | undefined>
  /**
   * Waits for exclusive write access to a version.
   * @throws MirrorError `STORAGE_FAILED`
   */
  lock(id: ItemVersion): Promise<VersionWriteLock>
  /**
   * Every blob that a record refers to, for items whose name starts with `prefix`.
   * @throws MirrorError `STORAGE_FAILED`
   */
  files(prefix: string): AsyncIterable<CachedFilesOfVersion>
}

/** How verification checks the records of one kind. */
export interface ItemRecordSchemas {
  /** The schema of each record by its key, in which `*` stands for any name, and `PLATFORM` or `VERSION` for one. */
  readonly schemas: Readonly<Record<string, z.ZodType>>
  /** The schemas of records that are computed from an archive and named after its digest, by their directory. */
  readonly derivedSchemas: Readonly<Record<string, z.ZodType>>
  /** What must be fetched again to restore the record with this key. */
  ownerOf(key: RecordKey): ItemVersion | undefined
}
