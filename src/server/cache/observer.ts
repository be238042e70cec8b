import type { ErrorCode } from '../../base/errors.ts'
import type { PackageAuthentication } from '../../terraform/protocol/authentication.ts'
import type { PolicyViolation } from '../policy/policy.ts'

/**
 * The events that the use cases report, all implemented by the metrics. The methods never throw, and are cheap enough
 * to call for every event.
 */

/** Fetching and verifying. */
export interface DownloadAndVerificationObserver {
  /** One platform of a release was accepted by this rule, or its metadata or archive was rejected with this code. */
  verificationEnded(result: PackageAuthentication['rule'] | ErrorCode): void
  /**
   * An origin offered different bytes for a frozen version, and they were rejected. `kept` is the version's name if
   * clients still get its first copy.
   */
  releaseChanged(kept?: string): void
  /** A download of an archive began (1) or ended (-1). */
  downloading(change: 1 | -1): void
}

/** What policies hide. */
export interface PolicyObserver {
  /** A caller requested something that a policy hides, or would hide. */
  policyViolated(violation: PolicyViolation): void
}

/** Why a file was evicted: it was unused, or an orphan, to which no record refers. */
export type EvictionReason = 'unused' | 'orphan'

/** Making room on the disk. */
export interface CacheEvictionObserver {
  /** An item or an orphan was deleted. `bytes` is the freed disk space, or 0 if another item shares the blob. */
  evicted(eviction: { readonly reason: EvictionReason; readonly bytes: number }): void
  /** A download was rejected with `STORAGE_FULL`, because nothing could be evicted for it. */
  rejectedForSpace(): void
}

export type JobStateForMetrics = 'queued' | 'running' | 'done' | 'failed' | 'cancelled'

/** The progress of jobs. */
export interface JobObserver {
  /**
   * A job changed its state. `from` is missing for a new job, and for each unfinished job of an earlier process.
   */
  jobStateChanged(change: {
    readonly kind: 'warm' | 'verify'
    readonly from?: JobStateForMetrics | undefined
    readonly to: JobStateForMetrics
  }): void
  /** One item of a job has finished. Not called again for items that finished before a restart. */
  jobItemSettled(item: {
    readonly kind: 'warm' | 'verify'
    readonly outcome: 'done' | 'held' | 'notPublished' | 'refused' | 'failed'
  }): void
}

/** The results of verification. */
export interface CacheVerificationObserver {
  /** One stored file was checked; `bytes` is what was read of it. */
  scrubbed(check: { readonly bytes: number; readonly result: 'good' | 'damaged' | 'missing' }): void
  /** A verification of everything has ended at `at` (ms since 1970). The numbers include repaired problems. */
  scrubEnded(end: { readonly at: number; readonly orphans: number; readonly dangling: number }): void
}
