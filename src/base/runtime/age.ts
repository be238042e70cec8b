/**
 * True if `ageMs` is below `limitMs`. A negative age means that the clock was set back. It counts as stale, or the
 * value could stay fresh for years.
 */
export function isFresh(ageMs: number, limitMs: number): boolean {
  return ageMs >= 0 && ageMs < limitMs
}
