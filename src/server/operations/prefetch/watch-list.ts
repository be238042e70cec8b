import { setImmediate } from 'node:timers/promises'
import { formatItemAddress, type ItemAddress, type ItemVersion } from '../../../terraform/protocol/item-address.ts'
import { formatPlatform, type Platform } from '../../../terraform/protocol/platform.ts'
import {
  compareVersions,
  isPrerelease,
  sortVersions,
  type Version,
} from '../../../terraform/protocol/versions/version.ts'
import type { CachedItem } from '../../cache/inventory/cached-item.ts'
import { parseItemName } from '../../cache/item-name.ts'

/** Yield to the event loop after this many items. */
const ITEMS_PER_BATCH = 500

/** A package or module version that clients have downloaded. */
export interface PrefetchVersionInUse {
  readonly id: ItemVersion
  /** In bytes. */
  readonly size: number
}

/** A provider or module in use. */
export interface PrefetchWatchEntry {
  readonly item: ItemAddress
  /** The newest used version of each series. */
  readonly used: readonly PrefetchVersionInUse[]
}

/** A version that an origin lists and a policy allows. */
export interface PrefetchCandidateVersion {
  readonly version: Version
  /** Empty for modules, and if the origin does not say. */
  readonly platforms: readonly Platform[]
  /** No one may install it yet, because of its minimum age. */
  readonly isWaiting: boolean
}

/** Groups used items by their provider or module, and keeps their order. */
export async function buildPrefetchWatchList(items: readonly CachedItem[]): Promise<PrefetchWatchEntry[]> {
  const watched = new Map<string, { item: ItemAddress; newest: Map<string, PrefetchVersionInUse> }>()
  for (const [index, { name, size }] of items.entries()) {
    if (index % ITEMS_PER_BATCH === 0) await setImmediate()
    const id = parseItemName(name)
    if (id === undefined) continue
    const { version: _, platform: __, ...item } = id
    const entry = watched.get(formatItemAddress(item)) ?? { item, newest: new Map<string, PrefetchVersionInUse>() }
    watched.set(formatItemAddress(item), entry)
    const other = entry.newest.get(seriesOf(id))
    if (other === undefined || isNewerInSameSeries(id, other.id)) entry.newest.set(seriesOf(id), { id, size })
  }
  return Array.from(watched.values(), ({ item, newest }) => ({ item, used: [...newest.values()] }))
}

/**
 * Returns the newest release of the same major version, and the newest overall. Versions that can be installed today
 * come before those that wait for their minimum age. Pre-releases are excluded.
 */
export function findUpgradesToPrefetch(used: ItemVersion, listed: readonly PrefetchCandidateVersion[]): ItemVersion[] {
  const newer = listed.filter(
    (each) =>
      !isPrerelease(each.version) && compareVersions(each.version, used.version) > 0 && hasPlatformOf(used, each),
  )
  const upgrades = [newer.filter(({ isWaiting }) => !isWaiting), newer].flatMap((choices) => {
    const sorted = sortVersions(choices.map(({ version }) => version))
    return [sorted.findLast((each) => majorOf(each) === majorOf(used.version)), sorted.at(-1)]
  })
  return [...new Set(upgrades)].flatMap((version) => (version === undefined ? [] : { ...used, version }))
}

function hasPlatformOf(id: ItemVersion, { platforms }: PrefetchCandidateVersion): boolean {
  return (
    id.platform === undefined ||
    platforms.length === 0 ||
    platforms.map(formatPlatform).includes(formatPlatform(id.platform))
  )
}

export function isNewerInSameSeries(id: ItemVersion, other: ItemVersion): boolean {
  return seriesOf(id) === seriesOf(other) && compareVersions(id.version, other.version) > 0
}

/** A series is one major version of a module, or of a provider for one platform. */
function seriesOf(id: ItemVersion): string {
  const platform = id.platform === undefined ? '' : formatPlatform(id.platform)
  return `${formatItemAddress(id)} ${majorOf(id.version)} ${platform}`
}

function majorOf(version: Version): string {
  return version.slice(0, version.indexOf('.'))
}
