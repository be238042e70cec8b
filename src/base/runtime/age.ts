/**
 * True if something of this age is younger than `limitMs`. A negative age means that the clock was set back; then it is
 * not young, or it could stay young for years.
 */
export function isYoung(ageMs: number, limitMs: number): boolean {
  return ageMs >= 0 && ageMs < limitMs
}
