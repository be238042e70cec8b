/**
 * Returns the key of the `origins` setting that a host belongs to: its exact name, or else the longest matching
 * pattern. Patterns such as `*.corp.example` match only the default port.
 */
export function matchConfiguredOrigin(keys: Iterable<string>, hostname: string): string | undefined {
  let longest: string | undefined
  for (const key of keys) {
    if (key === hostname) return key
    const matches = key.startsWith('*.') && hostname.endsWith(key.slice(1))
    if (matches && key.length > (longest?.length ?? 0)) longest = key
  }
  return longest
}
