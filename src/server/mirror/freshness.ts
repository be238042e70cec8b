import type { RevalidationTimes } from '../../base/concurrency/revalidator.ts'
import { isYoung } from '../../base/runtime/age.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'

/** How long cached documents may be used, and how long the origin may take. Times in milliseconds. */
export interface Freshness extends RevalidationTimes {
  /** The checksums of a complete, frozen release are not fetched again. Default: they are, at every check. */
  readonly releasesForMs?: number
  /** A 404 of the origin is remembered. */
  readonly notFoundForMs: number
  /** The longest that one refresh may take. Clients do not wait as long; the next ones find its response. */
  readonly refreshForMs: number
}

/** The current times for an origin, or those of registries without a host. A reload may change them. */
export type FreshnessFor = (hostname?: Hostname) => Freshness

/** True until something from the time `at` is `limitMs` old. A top-level function, so that the result keeps only numbers. */
export function whileYoung(at: number, limitMs: number, now: () => number): () => boolean {
  return () => isYoung(now() - at, limitMs)
}
