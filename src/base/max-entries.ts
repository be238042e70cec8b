/**
 * Options that limit an `LRUCache` to this many entries. Its own option `max` allocates every slot in advance, which
 * takes about a millisecond for each 5,000.
 */
export function maxEntries(count: number): { maxSize: number; sizeCalculation: () => number } {
  return { maxSize: count, sizeCalculation: () => 1 }
}
