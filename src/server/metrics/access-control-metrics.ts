import { Counter, Gauge, type Registry } from '@prometheus-io/client'
import type { ErrorCode } from '../../base/errors.ts'
import type { PolicyObserver } from '../cache/observer.ts'
import type { PolicyViolation } from '../policy/policy.ts'

/** Metrics of credentials, policies and the configuration that has them. */
export class AccessControlMetrics implements PolicyObserver {
  readonly #denials: Counter<'code'>
  readonly #violations: Counter<'policy' | 'rule' | 'enforced'>
  readonly #reloaded: Gauge

  constructor(registry: Registry) {
    const registers = [registry]
    this.#denials = new Counter({
      name: 'terramirror_auth_refusals_total',
      help: 'Client requests that were denied because of their credentials or their link, by error code.',
      labelNames: ['code'],
      registers,
    })
    this.#violations = new Counter({
      name: 'terramirror_policy_hidden_total',
      help: 'Requests for items that a policy rule hides, or would hide if it were enforced.',
      labelNames: ['policy', 'rule', 'enforced'],
      registers,
    })
    this.#reloaded = new Gauge({
      name: 'terramirror_config_last_reload_successful',
      help: '0 if the last reload of the configuration failed, so the previous one is still in use; otherwise 1.',
      registers,
    })
    this.#reloaded.set(1)
  }

  /** A client was denied access. */
  denied(code: ErrorCode): void {
    this.#denials.inc({ code })
  }

  policyViolated({ policy, rule, enforced }: PolicyViolation): void {
    this.#violations.inc({ policy, rule, enforced: String(enforced) })
  }

  /** The configuration was read again. */
  reloaded(successful: boolean): void {
    this.#reloaded.set(Number(successful))
  }
}
