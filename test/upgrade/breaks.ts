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
export const BREAKING_CHANGES: readonly BreakingChange[] = [
  {
    script: 'settings',
    difference: /--config env0\.yaml --quiet: exit code 0 → 1$/,
    reason: "A shared issuer's other customers cannot use the mirror.",
  },
  {
    script: 'private-registry-allowPrivateAddresses',
    difference: /\/acme\/private\/aws: exit code 0 → 1$|^origin: POST git acme\/private: requested → none$/,
    reason: "A registry's publishers cannot make the mirror fetch private repositories, unless the operator allows it.",
  },
  {
    script: 'publish-upload',
    difference: /&version=1\.1\.0' .*: exit code 0 → 22$/,
    reason: 'An uploaded working directory does not publish its secrets.',
  },
]
