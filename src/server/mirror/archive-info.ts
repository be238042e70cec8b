/** The maximum number of attempts to open an archive, which is fetched again if it was evicted in between. */
export const MAX_OPEN_ATTEMPTS = 3

/** What is known of an archive without opening it. */
export interface ArchiveInfo {
  readonly digest: string
  /** In bytes; undefined while it is not cached. */
  readonly size: number | undefined
}
