/**
 * Stores small JSON documents durably under a path of names. Independent of Terraform.
 * One conformance suite tests every implementation.
 */

/**
 * A path of names, e.g. `['providers', 'registry.terraform.io', 'hashicorp', 'aws', '5.100.0', 'release']`.
 * A name has 1 to 180 characters, without NUL.
 */
export type RecordKey = readonly string[]

export interface RecordStore {
  /**
   * Undefined if the record is missing. A record that is not JSON is logged, quarantined, and counts as missing.
   * With `keepsDamaged`, it stays in place instead, so that `children` still names it.
   * @throws MirrorError `STORAGE_FAILED`
   */
  get(key: RecordKey, options?: { readonly keepsDamaged?: boolean }): Promise<unknown>
  /**
   * Writes or replaces a document atomically and durably. After a crash, either the old or the new document is
   * complete.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  put(key: RecordKey, document: unknown): Promise<void>
  /**
   * Deletes a document, if it exists.
   * @throws MirrorError `STORAGE_FAILED`
   */
  delete(key: RecordKey): Promise<void>
  /** The sorted names directly below a path that lead to a record, at `[...prefix, name]` or deeper. */
  children(prefix: RecordKey): Promise<string[]>
}
