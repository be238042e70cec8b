import type { RevalidationDurations } from '../../base/concurrency/revalidator.ts'
import { isFresh } from '../../base/runtime/age.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'

/** How long cached metadata may be used, and how long the origin may take. Times are in milliseconds. */
export interface FreshnessSettings extends RevalidationDurations {
  /** How long the checksums of a complete, frozen release are cached. By default, every check fetches them. */
  readonly releasesForMs?: number
  /** How long a 404 from the origin is cached. */
  readonly notFoundForMs: number
  /** The timeout of one refresh. Clients give up sooner, but later requests find its result in the cache. */
  readonly refreshForMs: number
}

/** The current times for an origin. Without a host, the times for registries. A reload may change them. */
export type FreshnessSettingsLookup = (hostname?: Hostname) => FreshnessSettings

/** The check is true for `limitMs` after `at`. A top-level function, so that the closure retains only numbers. */
export function createFreshnessCheck(at: number, limitMs: number, now: () => number): () => boolean {
  return () => isFresh(now() - at, limitMs)
}
