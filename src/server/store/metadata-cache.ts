/**
 * Stores data that may be lost: version lists, discovery documents, 404 responses. A cache failure is logged and counts
 * as a miss. Entries do not expire, so callers store the time with the value and decide whether it is fresh.
 */
export interface MetadataCache {
  get(key: string): Promise<unknown>
  set(key: string, value: unknown): Promise<void>
  delete(key: string): Promise<void>
}
