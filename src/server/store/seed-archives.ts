/** The archives that `seedInPlace` has left in the seed's files. */
export interface SeedArchives {
  /**
   * Copies an item's archive into the cache, unless it is there. Opening its blob does so too, but hides the error.
   * @throws MirrorError `CHECKSUM_MISMATCH`, `ARCHIVE_UNSAFE`, `MODULE_INVALID` or `STORAGE_*`, which names the file
   */
  copy(digest: string): Promise<void>
}

/** An archive in a seed file. `bytes` throws instead of ending if they do not have the recorded digest. */
export interface SeedArchive {
  readonly size: number
  readonly bytes: AsyncIterable<Uint8Array>
}
