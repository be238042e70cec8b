/**
 * Request header that names the instances of Terramirror that a request has passed, nearest last. An instance that
 * finds itself in the list stops: mirrors must not be chained in a loop.
 */
export const HOPS_HEADER = 'Terramirror-Hops'

const maxHops = 16
const hopPattern = /^[A-Za-z0-9-]{1,64}$/

/** Returns at most 16 instance names, and skips invalid ones. */
export function parseHopsHeader(header: string | undefined): readonly string[] {
  if (header === undefined) return []
  // A list of maxHops names is never longer than this; the rest of a longer header is ignored unread.
  const names = header.slice(0, maxHops * 66).split(',')
  return names
    .map((name) => name.trim())
    .filter((name) => hopPattern.test(name))
    .slice(0, maxHops)
}

/** The header that this instance sends upstream: the hops so far, then `instanceId`. */
export function formatHopsHeader(hops: readonly string[], instanceId: string): string {
  return [...hops, instanceId].join(', ')
}
