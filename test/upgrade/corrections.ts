/** The release that the working tree is compared with. */
export const PREVIOUS_RELEASE = '16425a6'

/** `npm run test:large` compares the working tree with these releases. */
export const OLDER_RELEASES = ['2db78cd', 'd831bb7', '9136ed8', 'c39a593', 'f8ed328', '6e22341', '529c307']

/** A wrong result of a release that a later one has corrected. An upgrade note alone does not justify an entry. */
export interface KnownBugFix {
  readonly release: string
  /** Matches `SCRIPT: DIFFERENCE`. */
  readonly difference: RegExp
  readonly reason: string
}

export const KNOWN_BUG_FIXES: readonly KnownBugFix[] = [
  {
    release: 'f97ebda',
    difference: /: file \.terraform\/providers\/.*: 100(?:444|555) (\w+) → 100(?:644|755) \1$/,
    reason: 'Prepared providers were read-only, so a plain init could not reinstall them.',
  },
  {
    release: 'f97ebda',
    difference: /^list-published: .*\.lastUsedAt: string → null or string$/,
    reason: 'It left out published versions that nobody had used. For an unused item, lastUsedAt has always been null.',
  },
  {
    release: '2db78cd',
    difference: /^exec-git-path-reset: .*: bypasses the mirror → none$/,
    reason: 'Git modules bypassed the mirror if a script reset the PATH.',
  },
  {
    release: '2db78cd',
    difference: /^exec-cache-volume: .*: (?:exit code 1 → 0$|none → (?!bypasses))/,
    reason: 'It rejected a cache volume that had worked before, and so installed nothing.',
  },
  {
    release: '2db78cd',
    difference: /^publish-built-program: .*network\/bin.*(?:exit code 1 → 0$|none → )/,
    reason: 'It published a version without a program that the module runs.',
  },
  {
    release: '2db78cd',
    difference: /^publish-unused-submodule: .*exit code 2 → 0$/,
    reason: 'It rejected a working module because of a submodule that nothing uses.',
  },
  {
    release: '2db78cd',
    difference: /^list-published: .*(?:\.cachedAt: null.* → string|while read.*exit code 1 → 0)$/,
    reason: 'It listed rows without a date, and other commands rejected those rows.',
  },
  {
    release: '2db78cd',
    difference: /^warm-(?:version-range|terragrunt-parent): .*--strict.*exit code 1 → 0$/,
    reason: 'It failed although everything that init needs was cached.',
  },
  ...['f97ebda', '2db78cd', 'd831bb7', '9136ed8', 'c39a593', 'f8ed328', '6e22341'].map((release) => ({
    release,
    difference: /\.lastUsedAt: null → (?:null or )?string$/,
    reason: 'A warmed provider or repository counted as unused, so the job could evict it.',
  })),
]
