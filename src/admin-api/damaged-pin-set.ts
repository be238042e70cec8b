/** The problem and its remedy, for the mirror and the commands. Short enough for an HTTP status line. */
export function describeDamagedPinSet(name: string): string {
  return `the pin set "${name}" is damaged, so nothing is evicted; replace it with "terramirror pin set", or use "terramirror pin delete"`
}
