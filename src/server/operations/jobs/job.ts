/** The outcome of one item. `held`: it was cached before. */
export type JobOutcome = 'done' | 'held' | 'notPublished' | 'refused' | 'failed'

/** One item of a job. */
export interface JobItem {
  /** As `registry.terraform.io/hashicorp/aws 5.100.0 linux_amd64`, or a module's `registry.terraform.io/a/b/c 1.0.0`. */
  readonly item: string
  /** Null until it is decided. */
  readonly outcome: JobOutcome | null
  /** Why it was not successful, with an error code if there is one; or why a policy hides it. */
  readonly reason?: string
  readonly code?: string
  /** Processed so far. */
  readonly bytes: number
  readonly totalBytes?: number
}

/** The result for one item. `bytes` is its size, if known. */
export interface JobResult {
  readonly outcome: JobOutcome
  readonly reason?: string
  readonly code?: string
  readonly bytes?: number
}

/** Something that `init` needs, and that a warm job did not provide. */
export interface NotCovered {
  /** A path in the request, or in a module: `registry.terraform.io/a/b/c 1.0.0 //main.tf`. */
  readonly file: string
  readonly line?: number
  readonly reason: string
  /** What to do. */
  readonly remedy: string
  /** The item of the job that failed, if there is one. */
  readonly item?: string
}

/** What a warm job found in configurations. The lists may be shorter than their counts. */
export interface JobCoverage {
  readonly roots: readonly { readonly path: string; readonly clients: readonly ('terraform' | 'tofu')[] }[]
  readonly rootCount: number
  readonly notCovered: readonly NotCovered[]
  readonly notCoveredCount: number
  /** How many of the failed items only optional roots and files need. */
  readonly optionalFailures: number
}

/** The kinds of jobs. */
export type JobKindName = 'warm' | 'verify'

/** `done` means that every item has an outcome, which may be a failure. The last three states are final. */
export type JobState = 'queued' | 'running' | 'done' | 'failed' | 'cancelled'

/** Work in the background that survives restarts. Times are RFC 3339 text. */
export interface Job {
  readonly id: string
  readonly kind: JobKindName
  readonly state: JobState
  /** Why the whole job failed. */
  readonly reason?: string
  readonly createdAt: string
  readonly startedAt?: string
  readonly finishedAt?: string
  /** `total` and `totalBytes` may grow while the job runs. `totalBytes` is null while no size is known. */
  readonly progress: {
    readonly done: number
    readonly total: number
    readonly bytes: number
    readonly totalBytes: number | null
  }
  /** The number of items by outcome, zeros included. */
  readonly outcomes: Readonly<Record<JobOutcome, number>>
  /** Set when a warm job has handled all its items. */
  readonly coverage?: JobCoverage
}

/** A change of a job or of one item. The last event has the job in its final state. */
export type JobEvent =
  | { readonly event: 'job'; readonly data: Job }
  | { readonly event: 'item'; readonly data: JobItem }

/** True in a state that a job never leaves. */
export function isFinal(state: JobState): boolean {
  return state === 'done' || state === 'failed' || state === 'cancelled'
}
