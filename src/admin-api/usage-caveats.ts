import type { UsageHistoryCoverage } from './usage.ts'

/**
 * Lists the caveats to read before concluding from the fetch history that an item is unused. Shown by commands and the
 * console.
 */
export function listUsageHistoryCaveats(
  coverage: UsageHistoryCoverage,
  formatTime: (time: string) => string,
): string[] {
  const { since, droppedUntil, listedWithoutFetch: listed, similar, isFleet } = coverage
  const dropped =
    droppedUntil === null
      ? 'no entry was dropped'
      : `callers may have been dropped up to ${formatTime(droppedUntil)}, but it has the last fetch of each version`
  return [
    `the history reaches back to ${formatTime(since)}; ${dropped}`,
    'clients that use their own copy are not recorded, and a crash can lose the latest fetches, or count a download that it interrupted',
    isFleet !== false && 'in a fleet, fetches at other replicas can take a minute to appear',
    listed &&
      `${listed.project ?? listed.caller} requested the version list of ${listed.item} (${formatTime(listed.lastFetchedAt)}) without a recorded fetch, and may have its own copy`,
    similar.length > 0 && `similar names are in use too: ${similar.join(', ')}`,
  ].filter((line) => typeof line === 'string')
}
