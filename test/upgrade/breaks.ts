/** The tag or commit of the last release, with which the working tree is compared. */
export const PREVIOUS_RELEASE = '112f074c'

/** A deliberate change that a script written for the previous release can notice. */
export interface BreakingChange {
  /** The name of the script that notices it. */
  readonly script: string
  /** Matches the lines that a failed run prints below that name. Keep it narrow, or it hides accidental changes. */
  readonly difference: RegExp
  /** What users gain. */
  readonly reason: string
}

/** Each has a step in `docs/upgrade.md`. An entry that matches no difference fails its script. */
export const BREAKING_CHANGES: readonly BreakingChange[] = []
