import type { ErrorCode } from '../../base/errors.ts'
import type { Authentication } from '../../terraform/protocol/authentication.ts'
import type { Objection } from '../policy/policy.ts'

/*
 * What the use cases report. The metrics implement all of it. Methods never throw, and are cheap enough to be called for every
 * single event.
 */

/** Fetching and verifying. */
export interface MirrorObserver {
  /** One platform of a release was accepted by a rule, or it or its archive was rejected for a reason. */
  judged(verdict: Authentication['rule'] | ErrorCode): void
  /** An origin offered other bytes for a frozen version; they were rejected. `kept` names it if clients get its first copy. */
  releaseChanged(kept?: string): void
  /** A download of an archive began (1) or ended (-1). */
  downloading(change: 1 | -1): void
}

/** What policies hide. */
export interface PolicyObserver {
  /** A caller requested something that a policy hides, or would hide. */
  objected(objection: Objection): void
}

/** Why a file was evicted: it was unused, or an orphan, to which no record refers. */
export type EvictionReason = 'unused' | 'orphan'

/** Making room on the disk. */
export interface SpaceObserver {
  /** One item, or one orphan, was deleted; `bytes` are the disk blocks that it freed, 0 if another item shares its blob. */
  evicted(eviction: { readonly reason: EvictionReason; readonly bytes: number }): void
  /** A download was rejected with `STORAGE_FULL`, because nothing could be evicted for it. */
  spaceRefused(): void
}

export type ObservedJobState = 'queued' | 'running' | 'done' | 'failed' | 'cancelled'

/** The progress of jobs. */
export interface JobObserver {
  /**
   * A job changed its state. `from` is missing for a new job, and for each unfinished job of an earlier process.
   */
  jobMoved(move: {
    readonly kind: 'warm' | 'verify'
    readonly from?: ObservedJobState | undefined
    readonly to: ObservedJobState
  }): void
  /** One item of a job has its outcome. Not called again for items that had theirs before a restart. */
  jobItemSettled(item: {
    readonly kind: 'warm' | 'verify'
    readonly outcome: 'done' | 'held' | 'notPublished' | 'refused' | 'failed'
  }): void
}

/** The results of verification. */
export interface ScrubObserver {
  /** One stored file was checked; `bytes` is what was read of it. */
  scrubbed(check: { readonly bytes: number; readonly result: 'good' | 'damaged' | 'missing' }): void
  /** A verification of everything has ended at `at` (ms since 1970). The numbers include repaired problems. */
  scrubEnded(end: { readonly at: number; readonly orphans: number; readonly dangling: number }): void
}
