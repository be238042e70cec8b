/** What the admin API reports to the metrics, which implement this. Methods never throw. */
export interface AdminObserver {
  /** A request was answered; `route` is the template, never the path itself. */
  adminAnswered(answer: { readonly route: string; readonly status: number; readonly seconds: number }): void
  /** A request came without a token, or with a wrong or expired one. */
  tokenRefused(reason: 'missing' | 'wrong' | 'expired'): void
  /** A change was made that the audit log could not take. */
  auditFailed(): void
}
