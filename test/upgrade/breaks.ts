/** The tag or commit of the last release, with which the working tree is compared. */
export const PREVIOUS_RELEASE = 'e9f2cbdb'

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
    difference: /--config open\.yaml --quiet: exit code 0 → 1$/,
    reason: 'A mirror gives private items to its whole network only if its operator says so.',
  },
  {
    script: 'settings',
    difference: /--config no-policy\.yaml --quiet: exit code 0 → 1$/,
    reason: "A forgotten policy no longer gives a token every team's items.",
  },
  {
    script: 'settings',
    difference: /--config (?:google|buildkite)\.yaml --quiet: exit code 0 → 1$/,
    reason: "A shared issuer's other customers cannot use the mirror.",
  },
  {
    script: 'settings',
    difference: /--door host: exit code 0 → 2$/,
    reason: 'The option has one name, --protocol.',
  },
  {
    script: 'credentials',
    difference: /Bearer tmr_revoked': exit code 0 → 22$/,
    reason: 'A client learns that its token was revoked, instead of continuing as an anonymous one.',
  },
  {
    script: 'credentials',
    difference: /\/acme\/private\/aws: exit code 0 → 1$|^origin: POST git acme\/private: requested → none$/,
    reason: 'A registry on the Internet cannot make the mirror fetch private repositories.',
  },
  {
    script: 'reverse-proxy',
    difference: /X-Forwarded-For: 192\.0\.2\.1': exit code 0 → 22$/,
    reason: 'A reverse proxy does not open private items to its network by accident.',
  },
  {
    script: 'http-api',
    difference: /^api warm -d \.terraform\.lock\.hcl .* no longer prints "code":"CONFIGURATION_FILE_INVALID"$/,
    reason: 'The error code blames the request, not a lock file that the mirror never got.',
  },
  {
    script: 'http-api',
    difference: /\.sig .* no longer prints "code":"INVALID_ADDRESS"$/,
    reason: 'The error code says that the signature is missing.',
  },
  {
    script: 'maintenance',
    difference: /: admin jobs list \| awk .* no longer prints SUBJECT$/,
    reason: 'Each column of the table has a title.',
  },
  {
    script: 'install',
    difference: /> mise\.toml; terramirror install --dir bin: exit code 0 → 1$/,
    reason: 'A file of mise is read as mise reads it, so both choose the same version.',
  },
  {
    script: 'install',
    difference: /^echo min-required > \.terraform-version; admin warm .*: exit code 1 → 0$/,
    reason: 'A version file that names no release does not fail a warm whose configuration is covered.',
  },
  {
    script: 'warm-selections',
    difference: /^admin warm \.\/live: exit code 0 → 1$/,
    reason: 'A warm succeeds only if nothing is missing.',
  },
  {
    script: 'air-gap-incomplete',
    difference:
      /^admin (?:import providers|export \S+ --pins infra): exit code 0 → 1$|^api 'export.*: exit code 0 → 22$/,
    reason: 'A transfer succeeds only if nothing is missing.',
  },
  {
    script: 'air-gap-incomplete',
    difference: /--pin infra # fails: exit code 2 → 1$/,
    reason: 'A script can tell an item that could not be fetched from a usage error.',
  },
  {
    script: 'reports',
    difference: /grep -F \/1\.1\.0\/: exit code 0 → 1$/,
    reason: 'A banned version does not reach the air gap.',
  },
  {
    script: 'publish-module',
    difference: /--dry-run: exit code 0 → 2$/,
    reason: 'A stray edit does not become part of a version for good.',
  },
]
