/** `warning`: works, but should be improved. `skipped`: could not or should not be checked. */
export type Verdict = 'ok' | 'warning' | 'problem' | 'skipped'

/** One line of a check's result. It never contains a secret. */
export interface Finding {
  /** What was checked, e.g. `data folder`, `origin registry.acme.example`. */
  readonly check: string
  readonly verdict: Verdict
  /** What is right, or what is wrong and why. */
  readonly text: string
  /** What to do about it; given with every warning and problem. */
  readonly remedy?: string
}

export interface FindingsAbout {
  ok(text: string): Finding
  skipped(text: string): Finding
  /** The check is skipped because the current user cannot access `path`, but `user` can. */
  inaccessible(path: string, user: string): Finding
  warning(text: string, remedy: string): Finding
  problem(text: string, remedy: string): Finding
}

export function findingsAbout(check: string): FindingsAbout {
  return {
    ok: (text) => ({ check, verdict: 'ok', text }),
    skipped: (text) => ({ check, verdict: 'skipped', text }),
    inaccessible: (path, user) => ({ check, verdict: 'skipped', text: `cannot access ${path}; run as ${user}` }),
    warning: (text, remedy) => ({ check, verdict: 'warning', text, remedy }),
    problem: (text, remedy) => ({ check, verdict: 'problem', text, remedy }),
  }
}
