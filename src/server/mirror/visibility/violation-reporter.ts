import { LRUCache } from 'lru-cache'
import type { Log } from '../../../base/log.ts'
import { maxEntries } from '../../../base/max-entries.ts'
import { isFresh } from '../../../base/runtime/age.ts'
import type { PolicyObserver } from '../../cache/observer.ts'
import { formatPolicyViolation, type PolicyViolation } from '../../policy/policy.ts'

/** Every pipeline requests the same lists, so the same violation is logged only once in this time. */
const REPEAT_AFTER_MS = 3_600_000

/** Reports the items that policies hide, or would hide, in the log and the metrics. */
export class PolicyViolationReporter {
  readonly #parts: { readonly observer: PolicyObserver; readonly now: () => number; readonly log: Log }
  readonly #loggedAt = new LRUCache<string, number>(maxEntries(10_000))
  readonly #requestedAt = new LRUCache<string, number>(maxEntries(10_000))

  constructor(parts: { observer: PolicyObserver; now: () => number; log: Log }) {
    this.#parts = parts
  }

  /** A caller requested `item` itself. */
  requested(item: string, violations: readonly PolicyViolation[]): void {
    for (const violation of violations) this.#parts.observer.policyViolated(violation)
    if (violations.length > 0) this.#requestedAt.set(item, this.#parts.now())
    this.listed(item, violations)
  }

  /** The requested items that violated a policy since startup, each with the time of its last request. */
  listRequested(): Iterable<readonly [string, number]> {
    return this.#requestedAt.entries()
  }

  /** A caller requested a list that has `item`. */
  listed(item: string, violations: readonly PolicyViolation[]): void {
    const { now, log } = this.#parts
    for (const violation of violations) {
      const reason = formatPolicyViolation(violation)
      const key = `${item} ${violation.enforced} ${reason}`
      if (isFresh(now() - (this.#loggedAt.get(key) ?? 0), REPEAT_AFTER_MS)) continue
      this.#loggedAt.set(key, now())
      log.info({ item, reason }, violation.enforced ? 'a policy hides this' : 'a policy would hide this')
    }
  }
}
